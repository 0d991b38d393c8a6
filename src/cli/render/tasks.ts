// Renders the table of tasks for all `ps` commands.

import { formatAge, shortId, shortImage } from "#client/units.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { withBrackets } from "#core/base/ip-address.ts";
import { type CliContext, printResult } from "../base/context.ts";
import { sanitize } from "../base/sanitize.ts";
import { type Colorize, createColorizer, noColor, type Tone } from "./color.ts";
import { type Cell, renderTable, tableWidth, truncatedInPipe } from "./table.ts";

/** Maximum width of the REASON column in a pipe. `--json` shows longer reasons in full. */
const MAX_REASON_WIDTH = 100;

/**
 * Prints the table of tasks. A task that should run is listed with its own host ports and with its service's published
 * ports, which are open on every node.
 */
export async function printTasks(context: CliContext, tasks: readonly TaskView[]): Promise<void> {
  if (tasks.length === 0) return printResult(context, "there are no tasks");
  const client = await context.client();
  const portsById = new Map((await client("GET /v1/services")).map(({ id, publishedPorts }) => [id, publishedPorts]));
  const rows = tasks.map((task) => {
    const publishedPorts = task.desired === "running" ? (portsById.get(task.serviceId) ?? []) : [];
    return { ...task, hostPorts: [...task.hostPorts, ...publishedPorts] };
  });
  printResult(
    context,
    renderTasks(rows, context.nowMs(), createColorizer(context.hasColor.stdout), tableWidth(context)),
  );
}

export function renderTasks(
  tasks: readonly TaskView[],
  nowMs: number,
  paint: Colorize = noColor,
  width?: number,
): string {
  const rows = tasks.map((task) => [
    shortId(task.id),
    task.name,
    imageCell(shortImage(task.image)),
    task.node ?? "-",
    task.stackAsleep ? paint("quiet", "asleep") : paint(toneOf(task), formatTaskState(task)),
    task.stackAsleep ? "-" : formatAge(task.stateAt, nowMs),
    task.hostPorts.map(formatHostPort).join(" "),
    truncatedInPipe(sanitize(task.reason), MAX_REASON_WIDTH),
  ]);
  // Only its ID tells a task from the one that it replaces.
  const hasUniqueNames = new Set(tasks.map(({ name }) => name)).size === tasks.length;
  const dispensable = hasUniqueNames ? ["ID", "SINCE", "IMAGE"] : ["SINCE", "ID", "IMAGE"];
  return renderTable(
    ["ID", "NAME", "IMAGE", "NODE", "STATE", "SINCE", "HOST PORTS", "REASON"],
    rows,
    width,
    dispensable,
  );
}

/** A narrow terminal does without the registry and the folders, so that a healthy task has one line. */
function imageCell(image: string): Cell {
  return { pipe: image, terminal: image, narrow: image.slice(image.lastIndexOf("/") + 1) };
}

export function formatHostPort({ hostIp, published, target, protocol }: TaskView["hostPorts"][number]): string {
  return `${hostIp === undefined ? "" : `${withBrackets(hostIp)}:`}${published}→${target}${protocol === "udp" ? "/udp" : ""}`;
}

/**
 * Formats a task's state, such as "running (healthy)" or "failed, attempt 3". The state reads "unknown (was running)"
 * while the task's node is lost or is not responding.
 */
export function formatTaskState(task: TaskView): string {
  if (task.unseenSince !== undefined || task.nodeSilent === true) return `unknown (was ${task.state})`;
  const health =
    task.state !== "running" || task.healthy === undefined ? "" : task.healthy ? " (healthy)" : " (unhealthy)";
  const attempt = task.attempt > 1 ? `, attempt ${task.attempt}` : "";
  return `${task.state}${health}${attempt}`;
}

/** Whether the task's latest attempt has ended with a failure. */
export function hasAttemptFailed({ state }: TaskView): boolean {
  return state === "failed" || state === "rejected";
}

/** Returns the colour for a task: good if healthy, busy if changing, quiet if ended, bad if failed or unhealthy. */
export function toneOf(task: TaskView): Tone {
  if (hasAttemptFailed(task) || task.healthy === false) return "bad";
  if (task.unseenSince !== undefined || task.nodeSilent === true) return "busy";
  if (task.desired !== "running" || task.state === "shutdown" || task.state === "complete") return "quiet";
  return task.state === "running" ? "good" : "busy";
}
