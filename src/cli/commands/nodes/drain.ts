// Defines `davit node drain`, which moves a node's tasks to other nodes and waits until the node is empty. Idle
// data means the unused volumes and the backups on the node.

import { buildCommand } from "@stricli/core";
import type { NodeView } from "#contract/nodes/nodes.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { type Danger, DavitError } from "#core/base/errors.ts";
import { Consent, YES_FLAG } from "../../base/consent.ts";
import { type CliContext, printInfo, printResult } from "../../base/context.ts";
import { parseDuration } from "../../base/durations.ts";
import { booleanFlag, parsedFlag } from "../../base/flags.ts";
import { waitForOperation } from "../../base/poll.ts";
import { NODE_REF } from "../../base/refs.ts";
import {
  findIdleData,
  findServicesWithFolders,
  findVolumesOnlyOnNode,
  namesOf,
  printAffectedData,
  watchConfiguration,
} from "../../operations/nodes/bound-volumes.ts";
import { findNodeDangers } from "../../operations/nodes/find-dangers.ts";
import { describeRefusal, findMoveObstacles, isMoveRefusal } from "../../operations/nodes/obstacles.ts";
import { waitForTransfer } from "../../operations/volumes/wait-for-transfer.ts";
import { DEFAULT_TIMEOUT_MS, TRANSFER_TIMEOUT_FLAG, WAIT_FLAGS } from "../../operations/wait/wait.ts";

const MAX_LISTED_TASKS = 8;

type Flags = {
  readonly detach: boolean;
  readonly timeout?: number;
  readonly deadline?: number;
  readonly yes: boolean;
  readonly moveVolumes: boolean;
};

/** Why volumes cannot move, by their names. */
type Obstacles = ReadonlyMap<string, string>;

export const nodeDrain = buildCommand<Flags, [string], CliContext>({
  docs: {
    brief: "move a node's tasks to other nodes, and wait until it is empty",
    fullDescription:
      "Each replacement starts before the old task stops. update_config.parallelism limits how many tasks of a service move at once. If a service would stop because no other node can run it, a terminal asks, and a script needs --yes. Such tasks are stopped immediately. With --deadline they keep running until the deadline, when all remaining tasks are stopped. Services with local data on the node stop until you run davit node activate NODE. With --move-volumes their data is first moved to other nodes, one volume at a time; if some of it stays, the command fails. Backups, writable host folders and volumes that no service uses stay on the node, and the command names them.",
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
      yes: YES_FLAG,
    },
    aliases: { y: "yes" },
  },
  func: drain,
});

async function drain(this: CliContext, flags: Flags, ref: string): Promise<void> {
  const { deadline } = flags;
  const client = await this.client();
  // An empty change fails for a token that may move volumes, but may not drain the node afterwards.
  const before = flags.moveVolumes
    ? await client("PATCH /v1/nodes/{ref}", { ref, body: {} })
    : await client("GET /v1/nodes/{ref}", { ref });
  const obstacles = flags.moveVolumes ? await findMoveObstacles(this, before) : undefined;
  await printAffectedData(this, before);
  for (const text of new Set(obstacles?.values())) printInfo(this, text);
  const consent = new Consent(this, flags);
  await consent.require(await findDangers(this, before, obstacles));
  if (obstacles !== undefined && !(await moveVolumes(this, consent, before, flags, obstacles))) return;
  const isConfigurationMoving = await watchConfiguration(this, before);
  const deadlineField = deadline === undefined ? {} : { drainDeadlineMs: deadline };
  const node = await consent
    .send((options) =>
      client("PATCH /v1/nodes/{ref}", { ref, body: { availability: "drain", ...deadlineField } }, options),
    )
    .catch((error: unknown) => Promise.reject(flags.moveVolumes ? afterMoves(error, before) : error));
  if (flags.detach) printResult(this, `${node.name} is draining`);
  else if (!(await waitUntilDrained(this, node, flags.timeout ?? DEFAULT_TIMEOUT_MS, isConfigurationMoving))) return;
  if (flags.moveVolumes) await requireNoRemainingData(this, node);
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
  { timeout }: Flags,
  obstacles: Obstacles,
): Promise<boolean> {
  const client = await context.client();
  const attempted = new Set<string>();
  for (;;) {
    const next = (await findVolumesOnlyOnNode(context, node)).find(({ name }) => !attempted.has(name));
    if (next === undefined) return true;
    const { id, name } = next;
    try {
      const volume = await consent.send((options) =>
        client("POST /v1/volumes/{ref}/move", { ref: id, body: {} }, options),
      );
      if (!(await waitForTransfer(context, volume, { detach: false, timeout }))) return false;
    } catch (error) {
      if (!isMoveRefusal(error)) throw error;
      if (describeRefusal(error) !== obstacles.get(name)) printInfo(context, describeRefusal(error));
    }
    attempted.add(name);
  }
}

/** `obstacles` is given if the volumes are to move first. */
async function findDangers(
  context: CliContext,
  node: NodeView,
  obstacles: Obstacles | undefined,
): Promise<readonly Danger[]> {
  const client = await context.client();
  const volumes = obstacles === undefined ? [] : await findVolumesOnlyOnNode(context, node);
  const moved = volumes.flatMap(({ name }) => (obstacles?.has(name) === true ? [] : name)).join();
  return await findNodeDangers(client, node, obstacles && { moved });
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
        isDrained:
          remaining.length === 0 ? !(await isConfigurationMoving()) : await isBlockedByEngine(context, node, remaining),
      };
    },
    isDone: ({ isDrained }) => isDrained,
    describe: ({ remaining }) => renderRemainingTasks(node.name, remaining),
    timeoutMs,
    operation: "the drain",
    progressCommand: `\`davit ps --node ${node.name}\``,
  });
  if (lastState === undefined) return false;
  const { remaining: remainingTasks, isDrained } = lastState;
  if (!isDrained)
    throw new DavitError("timeout", `drain ${renderRemainingTasks(node.name, remainingTasks)}`, {
      details: remainingTasks
        .filter((task) => task.reason !== "")
        .map((task) => ({ where: task.name, message: task.reason })),
      hint: `the drain continues in the background: \`davit ps --node ${node.name}\` shows what is left; \`davit node activate ${node.name}\` ends it. A task stays until its replacement is healthy, unless you add --deadline`,
    });
  reportUnschedulableTasks(
    context,
    (await client("GET /v1/tasks")).filter(({ name }) => seenTaskNames.has(name)),
  );
  const remainingData = (await findVolumesOnlyOnNode(context, node)).map(({ name }) => name);
  const { withBackups, unused } = await findIdleData(context, node);
  const tied = await findServicesWithFolders(context, node);
  const idleData = [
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
  return true;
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

function renderRemainingTasks(name: string, remainingTasks: readonly TaskView[]): string {
  if (remainingTasks.length === 0) return `${name}: its services are starting on other nodes with their files`;
  const names = remainingTasks.slice(0, MAX_LISTED_TASKS).map((task) => task.name);
  const ellipsis = remainingTasks.length > MAX_LISTED_TASKS ? ", …" : "";
  return `${name}: ${remainingTasks.length} ${remainingTasks.length === 1 ? "task" : "tasks"} left: ${names.join(", ")}${ellipsis}`;
}

/**
 * Whether the task still blocks the drain. A task that has ended does not, because it is in the node's task list only
 * as history. Nor does a task in the state `complete`, because such a task never moves.
 */
function blocksDrain(task: TaskView): boolean {
  if (task.state === "complete") return false;
  return task.desired === "running" || ["accepted", "preparing", "ready", "starting", "running"].includes(task.state);
}
