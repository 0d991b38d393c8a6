// Decides which task to keep when a slot has several: after a node came back, during a move, or during an update. Pure.

import type { ClusterView } from "./cluster-view.ts";
import { drainUntilMs, isDrainOver, reasonToMove, requestedMove } from "./moves.ts";
import type { PlanBuilder } from "./plan-builder.ts";
import { isPrepared } from "./prepared.ts";
import { type EvaluatedTask, isWorking, type ServiceSnapshot } from "./service-snapshot.ts";

/** A replacement that has been healthy for this long is kept when the original task comes back. */
const REPLACEMENT_STAYS_MS = 60_000;

/** Stops a task on a lost node once its replacement, of the same or a newer version, has been healthy for a minute. */
export function retireLost(
  builder: PlanBuilder,
  lost: readonly EvaluatedTask[],
  present: readonly EvaluatedTask[],
): void {
  const { view } = builder;
  for (const task of lost) {
    const successor = present.find((other) => (other.isCurrent || !task.isCurrent) && isReadyForLong(view, other));
    if (successor !== undefined)
      builder.end(task, `replaced by a task on ${view.nodeName(successor.record.nodeId)}, ready for a minute`);
  }
}

/**
 * Whether a task has been healthy for a minute. The start time comes from the agent's wall clock, but is never earlier
 * than the assignment time on the coordinator's clock.
 */
function isReadyForLong(view: ClusterView, { record, status, isHealthy }: EvaluatedTask): boolean {
  if (!isHealthy) return false;
  const sinceMs = Math.max(status?.stateAtMs ?? view.nowMs, record.assignedAtMs ?? 0);
  return view.isDue(Math.min(sinceMs, view.nowMs) + REPLACEMENT_STAYS_MS);
}

/**
 * Stops the surplus tasks of a slot. A working task of the current version wins. A task that must move stops when its
 * replacement works. Among equal tasks the original is kept. `versionForMove` returns the version for the replacement
 * of a task that must move; while a rollout is paused, that is an older version.
 */
export function resolveDuplicates(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  present: readonly EvaluatedTask[],
  moveTo: (task: EvaluatedTask) => number,
): void {
  const { view } = builder;
  const current = present.filter(({ isCurrent }) => isCurrent);
  const working = current.filter(isWorking);
  const winner = working.find((task) => reasonToMove(view, task) === undefined) ?? working[0];
  const older = winner === undefined ? undefined : olderToMoveTo(view, snapshot, winner, moveTo);
  // Tasks of older versions must be stopped here, or they could wait for each other forever.
  const beaten = (task: EvaluatedTask): boolean =>
    winner !== undefined && !current.includes(task) && task.record.specVersion !== older;
  for (const task of present) if (beaten(task)) builder.end(task, `updated to version ${winner?.record.specVersion}`);
  const left = present.filter((task) => !beaten(task));
  const moving = pairs(left).find(({ original }) => reasonToMove(view, original) !== undefined);
  if (moving !== undefined) {
    giveWay(builder, snapshot, moving);
    return;
  }
  const stays = left.find((task) => task.record.specVersion === older && task.isHealthy);
  if (stays !== undefined && winner !== undefined) {
    builder.end(winner, reasonToMove(view, winner) ?? "the previous task works");
    return;
  }
  const equals = current.length > 1 ? current : left.filter((task) => !current.includes(task));
  const [pair] = pairs(equals);
  if (pair !== undefined) {
    if (isRequested(snapshot, pair)) settleMove(builder, pair);
    else settleReturn(builder, pair);
  } else if (equals.length > 1) keepOldestHealthy(builder, equals);
}

/**
 * Returns the version for a moving task's replacement if it has another template than the service's current version.
 */
function olderToMoveTo(
  view: ClusterView,
  { version, versionOf }: ServiceSnapshot,
  task: EvaluatedTask,
  moveTo: (task: EvaluatedTask) => number,
): number | undefined {
  if (reasonToMove(view, task) === undefined) return undefined;
  const next = moveTo(task);
  return versionOf(next)?.templateHash === version.templateHash ? undefined : next;
}

type Pair = { readonly original: EvaluatedTask; readonly replacement: EvaluatedTask };

/**
 * Pairs replacements with their originals, newest first. A chain of replacements is resolved from its end, one pair at
 * a time.
 */
function pairs(tasks: readonly EvaluatedTask[]): readonly Pair[] {
  return tasks.toReversed().flatMap((replacement) => {
    const original = tasks.find((task) => task.record.id === replacement.record.replaces);
    return original === undefined ? [] : [{ original, replacement }];
  });
}

/**
 * Stops a task that must move once its replacement works, or is prepared and waits for the stop. A draining node is
 * emptied even if no other node can run the task; the replacement then waits and reports why.
 */
function giveWay(builder: PlanBuilder, snapshot: ServiceSnapshot, { original, replacement }: Pair): void {
  const { view } = builder;
  const mayWait = drainUntilMs(view, original) !== undefined || original.isOnLeavingNode;
  const { nodeId, waiting } = replacement.record;
  const isWaiting = nodeId === undefined && waiting !== undefined && !builder.isPlacedNow(replacement);
  const isUnplaceable = isWaiting && !view.isAnyNodeSilent();
  const why = reasonToMove(view, original) ?? "its replacement is healthy";
  if (isPrepared(replacement)) return builder.handOver(snapshot, original, why);
  const mayGo = isWorking(replacement) || (isUnplaceable && !mayWait);
  if (mayGo || isDrainOver(view, original)) builder.end(original, why);
}

function isRequested({ service }: ServiceSnapshot, { original, replacement }: Pair): boolean {
  const { nodeId } = replacement.record;
  return nodeId !== undefined && requestedMove(service, original.record.id)?.nodeId === nodeId;
}

/** Finishes a requested move: the replacement takes over as soon as it is healthy. */
function settleMove(builder: PlanBuilder, { original, replacement }: Pair): void {
  const where = builder.view.nodeName(replacement.record.nodeId);
  if (replacement.isHealthy) builder.end(original, `rebalanced to ${where}`);
  else if (replacement.hasFailed) builder.end(replacement, `it does not work on ${where}`);
  else if (replacement.isCompleted) builder.end(replacement, "it has completed, and the previous task still runs");
  else if (original.isCompleted) builder.end(replacement, "the previous task has completed");
}

/**
 * Resolves a pair after a lost node came back. The original task is kept, unless the replacement has been healthy for a
 * minute.
 */
function settleReturn(builder: PlanBuilder, { original, replacement }: Pair): void {
  const where = builder.view.nodeName(original.record.nodeId);
  if (isReadyForLong(builder.view, replacement)) builder.end(original, "its replacement has been ready for a minute");
  else if (original.isHealthy) builder.end(replacement, `the original is back on ${where}`);
  else if (original.isCompleted) builder.end(replacement, `the original on ${where} has completed`);
}

function keepOldestHealthy(builder: PlanBuilder, equals: readonly EvaluatedTask[]): void {
  const keeper = equals.find(({ isHealthy }) => isHealthy);
  if (keeper === undefined) return;
  for (const task of equals) if (task !== keeper) builder.end(task, "one task too many in its slot");
}
