// Defines the `davit rollout` commands: list rollouts, control a running one, and show the history of a stack or a service.

import { buildCommand } from "@stricli/core";
import { describeAuthor, describeOutcome, describeRollback, describeVersions } from "#client/deployments.ts";
import { formatAge, shortImage } from "#client/units.ts";
import type { RolloutView, VersionHistoryView } from "#contract/services/rollouts.ts";
import type { DeploymentView } from "#contract/services/stacks.ts";
import { DavitError } from "#core/base/errors.ts";
import { joinDifferences } from "#core/commands/services/describe-change.ts";
import { Consent, YES_FLAG, type YesFlag } from "../../base/consent.ts";
import { type CliContext, type Commands, JSON_FLAG, printInfo, printResult, printJson } from "../../base/context.ts";
import { printEmptyList, STACK_FLAG } from "../../base/stack-filter.ts";
import { PROJECT_ALIASES, PROJECT_FLAGS, type ProjectFlags, requireProject } from "../../operations/project/project.ts";
import { singleServiceArgument } from "../../operations/project/short-names.ts";
import { withExpectedVersion, WAIT_FLAGS, type WaitFlags, waitUnlessDetached } from "../../operations/wait/wait.ts";
import { type Cell, renderTable, tableWidth, truncate, truncatedInPipe } from "../../render/table.ts";

type LsFlags = { readonly stack?: string; readonly json: boolean };

/** davit rollout ls */
const rolloutLs = buildCommand<LsFlags, [], CliContext>({
  docs: { brief: "list the latest rollout of each service, with running rollouts first" },
  parameters: {
    flags: {
      stack: STACK_FLAG,
      json: JSON_FLAG,
    },
  },
  async func({ stack, json }) {
    const client = await this.client();
    const rollouts = await client("GET /v1/rollouts", stack === undefined ? {} : { stack });
    if (json) return printJson(this, rollouts);
    if (rollouts.length === 0)
      return await printEmptyList(
        this,
        stack,
        "rollouts: none of its services has changed since it was first deployed",
        "there are no rollouts: no service has changed since it was first deployed",
      );
    printResult(this, renderRollouts(rollouts, this.nowMs(), tableWidth(this)));
  },
});

/** Renders the table of rollouts. `progress.of` is the total against which `progress.done` is counted. */
export function renderRollouts(rollouts: readonly RolloutView[], nowMs: number, width?: number): string {
  const rows = rollouts.map((rollout) => [
    rollout.service,
    `v${rollout.fromVersion} → v${rollout.toVersion}`,
    rollout.strategy,
    rollout.state.replaceAll("_", " "),
    rollout.progress === undefined ? "" : `${rollout.progress.done}/${rollout.progress.of}`,
    `${formatAge(rollout.startedAt, nowMs)} ago`,
    truncatedInPipe(describeNextStep(rollout, nowMs), 110),
  ]);
  return renderTable(["SERVICE", "CHANGE", "STRATEGY", "STATE", "DONE", "STARTED", "MESSAGE"], rows, width);
}

/**
 * Returns the rollout's message. Appends the time until the next step, or the command that continues the rollout.
 * `keptUntil` is the time until which the old tasks are kept for a rollback.
 */
function describeNextStep(rollout: RolloutView, nowMs: number): string {
  const { message, service, waitsForPromotion, promotesAt, keptUntil } = rollout;
  if (waitsForPromotion) return `${message}: \`davit rollout promote ${service}\``;
  if (promotesAt !== undefined) return `${message}; in ${formatTimeUntil(promotesAt, nowMs)}`;
  return keptUntil === undefined ? message : `${message}; for ${formatTimeUntil(keptUntil, nowMs)} more`;
}

function formatTimeUntil(timestamp: string, nowMs: number): string {
  return formatAge(new Date(nowMs).toISOString(), Date.parse(timestamp));
}

const positional = singleServiceArgument("change", "SERVICE", "name, ID or start of the ID");

/** davit rollout pause SERVICE */
const rolloutPause = buildCommand<Readonly<Record<never, never>>, [string], CliContext>({
  docs: {
    brief: "pause a rollout: finish the tasks that are being updated, then wait; its timeouts are suspended",
  },
  parameters: { positional },
  async func(_flags, ref) {
    const client = await this.client();
    const { name } = await client("POST /v1/rollouts/{ref}/pause", { ref });
    printResult(this, `paused the rollout of ${name}; \`davit rollout resume ${name}\` continues it`);
  },
});

const rolloutResume = buildCommand<WaitFlags, [string], CliContext>({
  docs: { brief: "continue a paused rollout; its earlier failures no longer count" },
  parameters: { positional, flags: WAIT_FLAGS },
  async func(flags, ref) {
    const client = await this.client();
    const service = await client("POST /v1/rollouts/{ref}/resume", { ref });
    printResult(this, `resumed the rollout of ${service.name}`);
    // If the rollout is an automatic rollback, its end is a success of this command.
    await waitUnlessDetached(this, [{ ...withExpectedVersion(service), acceptedVersion: service.version }], flags);
  },
});

const rolloutAbort = buildCommand<WaitFlags & YesFlag, [string], CliContext>({
  docs: { brief: "cancel a rollout and return to the previous version" },
  parameters: { positional, flags: { ...WAIT_FLAGS, yes: YES_FLAG }, aliases: { y: "yes" } },
  async func(flags, ref) {
    const client = await this.client();
    const service = await new Consent(this, flags).send((options) =>
      client("POST /v1/rollouts/{ref}/abort", { ref }, options),
    );
    printResult(this, `${service.name} returns to version ${service.version}`);
    for (const warning of service.warnings ?? []) printInfo(this, `warning: ${warning}`);
    await waitUnlessDetached(this, [withExpectedVersion(service)], flags);
  },
});

const rolloutPromote = buildCommand<WaitFlags, [string], CliContext>({
  docs: {
    brief:
      "move a canary or blue-green rollout to its next step; after the switch, run it again to remove the old tasks",
  },
  parameters: { positional, flags: WAIT_FLAGS },
  async func(flags, ref) {
    const client = await this.client();
    const service = await client("POST /v1/rollouts/{ref}/promote", { ref });
    printResult(this, `promoted version ${service.version} of ${service.name}`);
    await waitUnlessDetached(this, [withExpectedVersion(service)], flags);
  },
});

const [HISTORY_ARGUMENT] = singleServiceArgument("read", "SERVICE", "name, ID or start of the ID").parameters;

/** davit rollout history [SERVICE] */
const rolloutHistory = buildCommand<ProjectFlags & { readonly json: boolean }, [string?], CliContext>({
  docs: {
    brief: "list the deployments of this folder's stack, or the versions of a service",
    fullDescription:
      "Shows who deployed what, and how it ended. Among deployments, '<' marks the one to which davit rollback returns. Among versions, '*' marks those that are running.",
  },
  parameters: {
    aliases: PROJECT_ALIASES,
    positional: { kind: "tuple", parameters: [{ ...HISTORY_ARGUMENT, optional: true }] },
    flags: { ...PROJECT_FLAGS, json: JSON_FLAG },
  },
  async func({ json, ...flags }, ref) {
    const client = await this.client();
    if (ref === undefined) {
      const name = await requireProject(this, flags);
      const deployments = await client("GET /v1/stacks/{name}/deployments", { name });
      if (json) return printJson(this, deployments);
      printResult(this, renderDeployments(name, deployments, this.nowMs(), tableWidth(this)));
      if (deployments.some(({ isRollbackTarget }) => isRollbackTarget))
        printInfo(this, "<: `davit rollback` returns here");
      return;
    }
    if (flags.projectName !== undefined || (flags.file ?? []).length > 0)
      throw new DavitError("invalid_input", "--project-name and --file choose a stack, and do not apply to a service", {
        hint: "leave out the service, or write its full name without the flag",
      });
    const { versions } = await client("GET /v1/rollouts/{ref}", { ref });
    if (json) return printJson(this, versions);
    printResult(this, renderHistory(versions, this.nowMs(), tableWidth(this)));
  },
});

function renderDeployments(
  stack: string,
  deployments: readonly DeploymentView[],
  nowMs: number,
  width?: number,
): string {
  const hasCommits = deployments.some(({ source }) => source !== undefined);
  const rows = deployments.map((deployment) => {
    const changes = [
      describeRollback(deployment),
      ...deployment.services.flatMap((one) =>
        one.change === "unchanged" ? [] : `${one.name} ${describeVersions(one)}`,
      ),
      ...deployment.removed.map(({ name }) => `${name} removed`),
    ].filter((text) => text !== "");
    return [
      `${deployment.number}${deployment.isRollbackTarget ? " <" : ""}`,
      `${formatAge(deployment.createdAt, nowMs)} ago`,
      describeAuthor(deployment),
      ...(hasCommits ? [describeSource(deployment)] : []),
      ...[describeOutcome(deployment), changes.join(", ")].map((text) =>
        text.replaceAll(new RegExp(`(?<=^| )${stack}_`, "g"), ""),
      ),
    ];
  });
  return renderTable(
    ["DEPLOYMENT", "CREATED", "BY", ...(hasCommits ? ["COMMIT"] : []), "RESULT", "CHANGES"],
    rows,
    width,
  );
}

export function renderHistory(versions: readonly VersionHistoryView[], nowMs: number, width?: number): string {
  // The asterisk marks the versions that have running tasks. If there are none, it marks the current version.
  const hasRunningTasks = versions.some(({ running = 0 }) => running > 0);
  const isMarked = ({ running = 0, isCurrent }: VersionHistoryView): boolean =>
    hasRunningTasks ? running > 0 : isCurrent;
  const hasCommits = versions.some(({ source }) => source !== undefined);
  const rows = versions.map((version) => [
    `${isMarked(version) ? "*" : " "} ${version.version}`,
    `${formatAge(version.createdAt, nowMs)} ago`,
    describeAuthor(version),
    ...(hasCommits ? [describeSource(version)] : []),
    version.stable ? "stable" : "",
    outcomeOf(version),
    truncatedInPipe(describeChanges(version), 60),
    version.lacks === undefined ? messageCell(version) : `cannot return: its ${version.lacks} was removed`,
  ]);
  return renderTable(
    ["VERSION", "CREATED", "BY", ...(hasCommits ? ["COMMIT"] : []), "STABLE", "RESULT", "CHANGES", "MESSAGE"],
    rows,
    width,
  );
}

/** The message of a rollout that has just begun names the changes, which have their own column. */
function messageCell(version: VersionHistoryView): Cell {
  const message = version.outcome?.message ?? "";
  return { pipe: truncate(message, 100), terminal: message === describeChanges(version) ? "" : message };
}

/**
 * Returns the text for the RESULT column. In the API, `rolled_back` is the state of the version that a rollback
 * returned to, so it is shown as "restored".
 */
function outcomeOf({ outcome, wasRolledBack }: VersionHistoryView): string {
  if (outcome?.state === "rolled_back") return "restored";
  if (outcome?.state === "rolling_back") return "restoring";
  if (wasRolledBack === true) return "rolled back";
  return outcome?.state.replaceAll("_", " ") ?? "";
}

function describeSource({ source }: Pick<DeploymentView, "source">): string {
  if (source === undefined) return "";
  return `${source.commit.slice(0, 7)}${source.hasLocalChanges ? " (modified)" : ""} ${truncate(source.author, 24)}`;
}

function describeChanges({ comparedTo, changes, image }: VersionHistoryView): string {
  if (comparedTo === undefined) return `image ${shortImage(image)}`;
  return changes.length === 0 ? `none since version ${comparedTo}` : joinDifferences(changes);
}

export const ROLLOUT_COMMANDS: Commands = {
  ls: rolloutLs,
  pause: rolloutPause,
  resume: rolloutResume,
  abort: rolloutAbort,
  promote: rolloutPromote,
  history: rolloutHistory,
};
