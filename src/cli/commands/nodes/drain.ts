// Defines `davit node drain`, which moves a node's tasks to other nodes and waits until the node is empty. Idle
// data means the unused volumes and the backups on the node.

import { buildCommand } from "@stricli/core";
import type { NodeView } from "#contract/nodes/nodes.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { DavitError, type ErrorDetail } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { Consent, YES_FLAG } from "../../base/consent.ts";
import { type CliContext, printInfo, printResult } from "../../base/context.ts";
import { parseDuration } from "../../base/durations.ts";
import { booleanFlag, parsedFlag } from "../../base/flags.ts";
import { waitForOperation } from "../../base/poll.ts";
import { completeNodeNames, NODE_REF } from "../../base/refs.ts";
import {
  findIdleData,
  findServicesWithFolders,
  findVolumesOnlyOnNode,
  namesOf,
  printAffectedData,
  watchConfiguration,
} from "../../operations/nodes/bound-volumes.ts";
import {
  coordinatorRoleOf,
  describeCoordinator,
  MAX_LISTED_TASKS,
  renderRemainingTasks,
  waitReasonOf,
} from "../../operations/nodes/drain-status.ts";
import { findNodeDangers } from "../../operations/nodes/find-dangers.ts";
import {
  checkMoves,
  describeRefusal,
  isMoveRefusal,
  type PlannedMove,
  planMoves,
  printMovePlan,
} from "../../operations/nodes/move-plan.ts";
import { readStandby } from "../../operations/standby/settle.ts";
import { waitForTransfer } from "../../operations/volumes/wait-for-transfer.ts";
import { DEFAULT_TIMEOUT_MS, TRANSFER_TIMEOUT_FLAG, WAIT_FLAGS } from "../../operations/wait/wait.ts";

type Flags = {
  readonly detach: boolean;
  readonly timeout?: number;
  readonly deadline?: number;
  readonly yes: boolean;
  readonly moveVolumes: boolean;
  readonly to?: string;
  readonly dryRun: boolean;
};

export const nodeDrain = buildCommand<Flags, [string], CliContext>({
  docs: {
    brief: "move a node's tasks to other nodes, and wait until it is empty",
    fullDescription:
      "Each replacement starts before the old task stops. update_config.parallelism limits how many tasks of a service move at once. If a service would stop because no other node can run it, a terminal asks, and a script needs --yes. Such tasks are stopped immediately. With --deadline they keep running until the deadline, when all remaining tasks are stopped. Services with local data on the node stop until you run davit node activate NODE. With --move-volumes their data is first moved to other nodes, one volume at a time; if some of it stays, the command fails. The command first shows where each volume will go, and a terminal asks. The volumes of a stack go to one node, if one can take them all. A coordinator, backups, writable host folders and volumes that no service uses stay on the node, and the command names them.",
  },
  parameters: {
    positional: NODE_REF,
    flags: {
      detach: WAIT_FLAGS.detach,
      timeout: {
        ...TRANSFER_TIMEOUT_FLAG,
        brief: "how long to wait (default: 5m, and without limit for the data of --move-volumes)",
      },
      deadline: parsedFlag("TIME", parseDuration, "stop all tasks that are left after this time"),
      moveVolumes: booleanFlag("first move the node's volumes to other nodes, so that their services can follow"),
      to: {
        ...parsedFlag("NODE", String, "move the volumes to this node; tasks without data go wherever they fit"),
        proposeCompletions: completeNodeNames,
      },
      dryRun: booleanFlag("only show what would move, stop or stay"),
      yes: YES_FLAG,
    },
    aliases: { y: "yes" },
  },
  func: drain,
});

async function drain(this: CliContext, flags: Flags, ref: string): Promise<void> {
  const { deadline, dryRun } = flags;
  const movesVolumes = flags.moveVolumes || flags.to !== undefined;
  const client = await this.client();
  // An empty change fails for a token that may move volumes, but may not drain the node afterwards.
  const before =
    movesVolumes && !dryRun
      ? await client("PATCH /v1/nodes/{ref}", { ref, body: {} })
      : await client("GET /v1/nodes/{ref}", { ref });
  const to = flags.to === undefined ? undefined : await findTarget(this, before, flags.to);
  const plan = movesVolumes ? await planMoves(this, before, to) : undefined;
  await printAffectedData(this, before);
  const coordinatorNote = describeCoordinator(before.name, await readStandby(this), to);
  if (coordinatorNote !== undefined) printInfo(this, coordinatorNote);
  printMovePlan(this, before.name, plan ?? []);
  const consent = new Consent(this, flags);
  const moved = plan?.flatMap(({ volume, obstacle }) => (obstacle === undefined ? volume.name : []));
  const dangers = await findNodeDangers(client, before, moved && { moved: moved.join() });
  if (moved === undefined || moved.length === 0) await consent.require(dangers);
  else await consent.confirm(`Each service stops while its last changes are copied. Drain ${before.name}?`, dangers);
  if (dryRun) return printResult(this, `dry run: ${before.name} was not drained, and nothing was changed`);
  if (plan !== undefined && !(await moveVolumes(this, consent, before, { ...flags, to }, plan))) return;
  const isConfigurationMoving = await watchConfiguration(this, before);
  const deadlineField = deadline === undefined ? {} : { drainDeadlineMs: deadline };
  const node = await consent
    .send((options) =>
      client("PATCH /v1/nodes/{ref}", { ref, body: { availability: "drain", ...deadlineField } }, options),
    )
    .catch((error: unknown) => Promise.reject(movesVolumes ? afterMoves(error, before) : error));
  if (flags.detach) printResult(this, `${node.name} is draining`);
  else if (!(await waitUntilDrained(this, node, flags.timeout ?? DEFAULT_TIMEOUT_MS, isConfigurationMoving))) return;
  if (movesVolumes) await requireNoRemainingData(this, node);
}

/** Returns the name of the node that --to means. Throws unless that node can take tasks. */
async function findTarget(context: CliContext, from: NodeView, ref: string): Promise<string> {
  const client = await context.client();
  const { id, name, availability, presence } = await client("GET /v1/nodes/{ref}", { ref });
  const prefix = `cannot drain ${from.name} to ${name}`;
  if (id === from.id)
    throw new DavitError("invalid_input", `${prefix}: that is the same node`, { hint: "name another node with --to" });
  if (presence !== "ready")
    throw new DavitError("unavailable", `${prefix}: ${name} does not answer`, { hint: "see `davit node ls`" });
  if (availability !== "active")
    throw new DavitError("conflict", `${prefix}: ${name} takes no tasks`, {
      hint: `run \`davit node activate ${name}\` first`,
    });
  return name;
}

/** Throws `conflict` if services still have their only current data on the node. */
async function requireNoRemainingData(context: CliContext, node: NodeView): Promise<void> {
  const names = (await findVolumesOnlyOnNode(context, node)).map(({ name }) => name);
  if (names.length === 0) return;
  throw new DavitError("conflict", `the data of ${names.join(", ")} did not move, and is still only on ${node.name}`, {
    hint: `do not retire the host yet. Remove the cause that is printed above, then run \`davit volume move ${names[0]} NODE\``,
  });
}

/**
 * Moves the node's volumes one at a time, so that only a few services are stopped at the same time. Returns false if
 * the user stops waiting. A volume with an obstacle is tried too, because an earlier move may have removed that.
 */
async function moveVolumes(
  context: CliContext,
  consent: Consent,
  node: NodeView,
  { timeout, to }: Pick<Flags, "timeout"> & { readonly to: string | undefined },
  shownPlan: readonly PlannedMove[],
): Promise<boolean> {
  const client = await context.client();
  const attempted = new Set<string>();
  let plan = shownPlan;
  const plannedFor = ({ id }: VolumeView): PlannedMove | undefined => plan.find(({ volume }) => volume.id === id);
  for (;;) {
    const next = (await findVolumesOnlyOnNode(context, node)).find(({ name }) => !attempted.has(name));
    if (next === undefined) return true;
    // Each move was checked alone, so the earlier ones may have used up the room.
    const target = to === undefined && attempted.size > 0 ? plannedFor(next)?.to : undefined;
    const [check] = target === undefined ? [] : await checkMoves(client, [next], target);
    if (check?.obstacle !== undefined) {
      printInfo(context, `the plan changes: ${check.obstacle}`);
      plan = await planMoves(context, node, undefined);
      printMovePlan(context, node.name, plan);
    }
    const body = optionalField("node", to ?? plannedFor(next)?.to);
    try {
      const volume = await consent.send((options) =>
        client("POST /v1/volumes/{ref}/move", { ref: next.id, body }, options),
      );
      if (!(await waitForTransfer(context, volume, { detach: false, timeout }))) return false;
    } catch (error) {
      if (!isMoveRefusal(error)) throw error;
      if (describeRefusal(error) !== plannedFor(next)?.obstacle) printInfo(context, describeRefusal(error));
    }
    attempted.add(next.name);
  }
}

/** A move has failed unforeseen. The usual refusal would say that nothing was changed, but other volumes may have moved. */
function afterMoves(error: unknown, { name }: NodeView): unknown {
  if (!(error instanceof DavitError) || error.code !== "conflict") return error;
  return new DavitError("conflict", `${name} was not drained, because some data did not move`, {
    details: error.dangers.map(({ message }) => ({ message })),
    hint: "remove the cause that is printed above, or run the command again with --yes to stop these services",
  });
}

/**
 * Waits until all tasks have left the node, and prints the result. Returns false if the user stops waiting. Throws
 * `timeout`.
 */
async function waitUntilDrained(
  context: CliContext,
  node: NodeView,
  timeoutMs: number,
  isConfigurationMoving: () => Promise<boolean>,
): Promise<boolean> {
  const client = await context.client();
  const seenTaskNames = new Set<string>();
  const lastState = await waitForOperation(context, {
    read: async () => {
      const remaining = (await client("GET /v1/nodes/{ref}/tasks", { ref: node.id })).filter(blocksDrain);
      for (const task of remaining) seenTaskNames.add(task.name);
      if (remaining.length > 0) await requireDraining(context, node);
      return {
        remaining,
        reasons: await findWaitReasons(context, remaining),
        isDrained:
          remaining.length === 0 ? !(await isConfigurationMoving()) : await isBlockedByEngine(context, node, remaining),
      };
    },
    isDone: ({ isDrained }) => isDrained,
    describe: ({ remaining, reasons }) =>
      [
        renderRemainingTasks(node.name, remaining),
        ...reasons.map(({ where, message }) => `  ${where}: ${message}`),
      ].join("\n"),
    timeoutMs,
    operation: "the drain",
    progressCommand: `\`davit ps --node ${node.name}\``,
  });
  if (lastState === undefined) return false;
  const { remaining: remainingTasks, reasons, isDrained } = lastState;
  if (!isDrained)
    throw new DavitError("timeout", `drain ${renderRemainingTasks(node.name, remainingTasks)}`, {
      details: reasons,
      hint: `the drain continues in the background: \`davit ps --node ${node.name}\` shows what is left; \`davit node activate ${node.name}\` ends it. A task stays until its replacement is healthy, unless you add --deadline`,
    });
  reportUnschedulableTasks(
    context,
    (await client("GET /v1/tasks")).filter(({ name }) => seenTaskNames.has(name)),
  );
  await printOutcome(context, node, remainingTasks);
  return true;
}

/** Says that the node is empty, or what it still has. */
async function printOutcome(context: CliContext, node: NodeView, remainingTasks: readonly TaskView[]): Promise<void> {
  const remainingData = (await findVolumesOnlyOnNode(context, node)).map(({ name }) => name);
  const { withBackups, unused } = await findIdleData(context, node);
  const tied = await findServicesWithFolders(context, node);
  const role = coordinatorRoleOf(node.name, await readStandby(context));
  const idleData = [
    ...(role === undefined ? [] : [`the ${role} coordinator`]),
    ...(tied.length === 0 ? [] : [`the folders of ${tied.join(", ")}`]),
    ...(unused.length === 0 ? [] : [`the data of ${namesOf(unused)}`]),
    ...(withBackups.length === 0 ? [] : [`the backups of ${namesOf(withBackups)}`]),
  ];
  const exception = idleData.length === 0 ? "" : `, but it still has ${idleData.join(" and ")}`;
  const isEmpty = remainingData.length + idleData.length === 0;
  const result = isEmpty ? `${node.name} is empty` : `${node.name} has no tasks left${exception}`;
  printResult(context, remainingTasks.length === 0 ? result : renderUnstoppedTasks(node.name, remainingTasks));
  if (remainingData.length > 0)
    printInfo(
      context,
      `the data of ${remainingData.join(", ")} is still on ${node.name}. Before you retire the host, move the data: \`davit volume move ${remainingData[0]} NODE\``,
    );
}

/** Throws `conflict` if another command has cancelled the drain. */
async function requireDraining(context: CliContext, { id, name }: NodeView): Promise<void> {
  const client = await context.client();
  const { availability } = await client("GET /v1/nodes/{ref}", { ref: id });
  if (availability === "drain") return;
  const change = availability === "active" ? "activated" : "paused";
  throw new DavitError("conflict", `the drain has ended: ${name} was ${change} in the meantime`, {
    hint: `to drain it after all, run \`davit node drain ${name}\` again`,
  });
}

/**
 * Returns true if all these tasks should stop, but the node cannot stop them because its Docker engine does not respond
 * (`engineTrouble` is set).
 */
async function isBlockedByEngine(
  context: CliContext,
  { id }: NodeView,
  remainingTasks: readonly TaskView[],
): Promise<boolean> {
  if (remainingTasks.some(({ desired }) => desired === "running")) return false;
  const client = await context.client();
  return (await client("GET /v1/nodes/{ref}", { ref: id })).engineTrouble !== undefined;
}

function renderUnstoppedTasks(name: string, remainingTasks: readonly TaskView[]): string {
  const names = remainingTasks.map((task) => task.name).join(", ");
  return `${name} is drained, but Docker does not answer there. These tasks may keep running until Docker answers again: ${names}`;
}

/** Prints the drained tasks that no other node can run, with the reason. */
function reportUnschedulableTasks(context: CliContext, tasks: readonly TaskView[]): void {
  for (const task of tasks)
    if (task.node === undefined && task.reason !== "")
      printInfo(context, `no other node can run ${task.name}: ${task.reason}`);
}

async function findWaitReasons(context: CliContext, remaining: readonly TaskView[]): Promise<readonly ErrorDetail[]> {
  const client = await context.client();
  const listed = remaining.slice(0, MAX_LISTED_TASKS);
  const serviceIds = new Set(listed.map(({ serviceId }) => serviceId));
  // A service that was just removed has no list any more.
  const lists = [...serviceIds].map((ref) => client("GET /v1/services/{ref}/tasks", { ref }).catch(() => []));
  const siblings = (await Promise.all(lists)).flat();
  return listed.flatMap((task) => {
    const message = waitReasonOf(task, siblings);
    return message === undefined ? [] : { where: task.name, message };
  });
}

/**
 * Whether the task still blocks the drain. A task that has ended does not, because it is in the node's task list only
 * as history. Nor does a task in the state `complete`, because such a task never moves.
 */
function blocksDrain(task: TaskView): boolean {
  if (task.state === "complete") return false;
  return task.desired === "running" || ["accepted", "preparing", "ready", "starting", "running"].includes(task.state);
}
