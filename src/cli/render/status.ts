// Formats the cluster's problems and the table of controllers (the coordinator's background work) for `davit status`.
// Pure.

import { formatAge } from "#client/units.ts";
import type { ControllerStatus } from "#contract/monitoring/controllers.ts";
import type { ClusterProblem, StatusView } from "#contract/monitoring/status.ts";
import { hostDataLabel } from "#core/backups/host-data-label.ts";
import { toSingleLine } from "../base/sanitize.ts";
import type { Colorize } from "./color.ts";
import { renderTable } from "./table.ts";

/** More names would not fit on a line or two of a terminal. */
const MAX_NAMES = 8;

function listNames(names: readonly string[]): string {
  const more = names.length > MAX_NAMES ? ` and ${names.length - MAX_NAMES} more (--json names all)` : "";
  return `${names.slice(0, MAX_NAMES).join(", ")}${more}`;
}

/** Names the stacks that sleep. Empty if there are none. */
export function renderAsleep({ asleepStacks = [] }: StatusView): string {
  return asleepStacks.length === 0 ? "" : toSingleLine(`asleep: ${listNames(asleepStacks)}`);
}

/** Says when the cluster was backed up, and names the data without a backup. Empty if there is nothing to say. */
export function renderBackups(
  { volumesWithoutBackup = [], hostDataWithoutBackup = [], backup, stack }: StatusView,
  nowMs: number,
): string {
  const names = [...volumesWithoutBackup, ...hostDataWithoutBackup.map(hostDataLabel)];
  const advice =
    backup === undefined
      ? `${stack === undefined ? "" : "an admin can "}back up everything: \`davit backup --to REPOSITORY\``
      : "`davit backup` saves what is new. Add what was left out with `davit backup --include NAME`";
  return [
    ...(backup?.lastAt === undefined
      ? []
      : [`backed up ${formatAge(backup.lastAt, nowMs)} ago, to ${backup.repository}`]),
    ...(names.length === 0 ? [] : [`data without a backup: ${listNames(names)}`]),
  ]
    .map(toSingleLine)
    .concat(names.length === 0 ? [] : `  ${advice}`)
    .join("\n");
}

export function renderProblems({ problems, stack }: StatusView, colorize: Colorize): string {
  const scope = stack === undefined ? "" : ` in stack ${stack}`;
  if (problems.length === 0) return colorize("good", `no problems${scope}`);
  const heading = `${problems.length} ${problems.length === 1 ? "problem" : "problems"}${scope}`;
  return [heading, ...problems.map((problem) => renderProblem(problem, colorize))].join("\n\n");
}

function renderProblem(problem: ClusterProblem, colorize: Colorize): string {
  const { severity, subject, summary, reason, remedy, causedByNode } = problem;
  const label = colorize(severity === "error" ? "bad" : "busy", `${severity}:`);
  return [
    `${label} ${toSingleLine(`${subject.kind} ${subject.name} ${summary}`)}`,
    ...(reason === "" ? [] : [`  reason: ${toSingleLine(reason)}`]),
    ...(causedByNode === undefined ? [] : [`  caused by: node ${toSingleLine(causedByNode.name)}`]),
    `  remedy: ${toSingleLine(remedy)}`,
  ].join("\n");
}

export function renderControllers(
  controllers: readonly ControllerStatus[],
  nowMs: number,
  colorize: Colorize,
  width?: number,
): string {
  const rows = controllers.map((controller) => [
    controller.name,
    controller.state,
    controller.lastRun === undefined ? "-" : formatAge(controller.lastRun.at, nowMs),
    formatLastResult(controller, colorize),
  ]);
  return renderTable(["CONTROLLER", "STATE", "LAST RUN", "RESULT"], rows, width);
}

function formatLastResult({ lastRun, failures }: ControllerStatus, colorize: Colorize): string {
  if (lastRun === undefined) return "-";
  if (lastRun.ok) return colorize("good", "ok");
  const failed = colorize("bad", failures > 1 ? `failed ${failures} times` : "failed");
  return lastRun.error === undefined ? failed : `${failed}: ${toSingleLine(lastRun.error)}`;
}
