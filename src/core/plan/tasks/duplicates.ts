// Decides which task to keep when a slot (one replica of a service) has several tasks. That happens after a lost node
// came back, while a task moves to another node, or during an update. Pure.

import { isOverdue } from "../../facts/services/tasks.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import { type EvaluatedTask, isHealthyOrCompleted, type ServiceSnapshot } from "../view/service-snapshot.ts";
import { drainUntilMs, isDrainDeadlinePassed, reasonToMove, requestedMove } from "./moves.ts";
import type { PlanBuilder } from "./plan-builder.ts";
import { isReadyToStart } from "./prepared.ts";

/** A replacement that has been healthy for this long is kept when the original task comes back. */
const REPLACEMENT_STABLE_MS = 60_000;

/**
 * Stops a task on a lost node after its replacement has been healthy for a minute. The replacement must have the same
 * or a newer version.
 */
export function stopLostDuplicates(
  builder: PlanBuilder,
  lostTasks: readonly EvaluatedTask[],
  reachableTasks: readonly EvaluatedTask[],
): void {
  const { view } = builder;
  for (const task of lostTasks) {
    const successor = reachableTasks.find(
      (other) => (other.isCurrent || !task.isCurrent) && isStablyHealthy(view, other),
    );
    if (successor !== undefined)
      builder.stopGracefully(
        task,
        `replaced by a task on ${view.nodeName(successor.record.nodeId)} that has been ready for a minute`,
      );
  }
}

/**
 * Whether a task has been healthy for a minute. The start time comes from the agent's wall clock, but is never earlier
 * than the assignment time on the coordinator's clock.
 */
function isStablyHealthy(view: ClusterView, { record, status, isHealthy }: EvaluatedTask): boolean {
  if (!isHealthy) return false;
  const sinceMs = Math.max(status?.stateAtMs ?? view.nowMs, record.assignedAtMs ?? 0);
  return view.isDue(Math.min(sinceMs, view.nowMs) + REPLACEMENT_STABLE_MS);
}

/**
 * Stops the surplus tasks of a slot. A healthy or completed task of the current version is kept. A task that must move
 * is stopped once its replacement is healthy or completed. If the tasks are all current or all outdated, the original
 * is preferred to its replacement. `versionForMove` returns the version for the replacement of a moving task, which is
 * an older version while a rollout is paused.
 */
export function resolveDuplicates(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  reachableTasks: readonly EvaluatedTask[],
  versionForMove: (task: EvaluatedTask) => number,
): void {
  const { view } = builder;
  const currentTasks = reachableTasks.filter(({ isCurrent }) => isCurrent);
  const healthyOrCompletedTasks = currentTasks.filter(isHealthyOrCompleted);
  const preferredTask =
    healthyOrCompletedTasks.find((task) => reasonToMove(view, task) === undefined) ?? healthyOrCompletedTasks[0];
  const olderVersion =
    preferredTask === undefined ? undefined : olderVersionForMove(view, snapshot, preferredTask, versionForMove);
  // Tasks of older versions must be stopped here, or they could wait for each other forever.
  const isSuperseded = (task: EvaluatedTask): boolean =>
    preferredTask !== undefined && !currentTasks.includes(task) && task.record.specVersion !== olderVersion;
  for (const task of reachableTasks)
    if (isSuperseded(task))
      builder.stopGracefully(task, `updated to version ${preferredTask?.record.specVersion}`, "update");
  const remainingTasks = reachableTasks.filter((task) => !isSuperseded(task));
  const movingPair = findMovingPair(view, remainingTasks);
  if (movingPair !== undefined) {
    resolveForcedMove(builder, snapshot, movingPair);
    return;
  }
  const healthyOlderTask = remainingTasks.find((task) => task.record.specVersion === olderVersion && task.isHealthy);
  if (healthyOlderTask !== undefined && preferredTask !== undefined) {
    builder.stopGracefully(preferredTask, reasonToMove(view, preferredTask) ?? "the previous task works");
    return;
  }
  const duplicateTasks =
    currentTasks.length > 1 ? currentTasks : remainingTasks.filter((task) => !currentTasks.includes(task));
  const [pair] = replacementPairs(duplicateTasks);
  if (pair !== undefined) {
    if (isRequestedMove(snapshot, pair)) resolveRequestedMove(builder, pair);
    else resolveAfterNodeReturn(builder, pair);
  } else if (duplicateTasks.length > 1) keepOldestHealthy(builder, duplicateTasks);
}

/**
 * Returns the version for a moving task's replacement. Returns undefined if that version has the same task template as
 * the service's current version.
 */
function olderVersionForMove(
  view: ClusterView,
  { version, versionOf }: ServiceSnapshot,
  task: EvaluatedTask,
  versionForMove: (task: EvaluatedTask) => number,
): number | undefined {
  if (reasonToMove(view, task) === undefined) return undefined;
  const replacementVersion = versionForMove(task);
  return versionOf(replacementVersion)?.templateHash === version.templateHash ? undefined : replacementVersion;
}

type ReplacementPair = { readonly original: EvaluatedTask; readonly replacement: EvaluatedTask };

/**
 * Pairs replacements with their originals, newest first. A chain of replacements is resolved from its end, one pair at
 * a time.
 */
function replacementPairs(tasks: readonly EvaluatedTask[]): readonly ReplacementPair[] {
  return tasks.toReversed().flatMap((replacement) => {
    const original = tasks.find((task) => task.record.id === replacement.record.replaces);
    return original === undefined ? [] : [{ original, replacement }];
  });
}

/**
 * Returns a task that must move, with its replacement. If that replacement was itself replaced and has ended, the next
 * newer task that may stay on its node takes its place. `tasks` are ordered oldest first.
 */
function findMovingPair(view: ClusterView, tasks: readonly EvaluatedTask[]): ReplacementPair | undefined {
  const mustMove = (task: EvaluatedTask): boolean => reasonToMove(view, task) !== undefined;
  const directPair = replacementPairs(tasks).find(({ original }) => mustMove(original));
  const original = tasks.find(mustMove);
  if (directPair !== undefined || original === undefined) return directPair;
  const replacement = tasks.slice(tasks.indexOf(original)).find((task) => !mustMove(task));
  return replacement && { original, replacement };
}

/**
 * Stops a task that must move, as soon as its replacement works or is prepared (created but not started). If the node
 * is being drained without a deadline, the task is stopped even if no other node can run it. The replacement then waits
 * and reports why.
 */
function resolveForcedMove(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  { original, replacement }: ReplacementPair,
): void {
  const { view } = builder;
  // The original can keep running while its drain has a deadline, or while its host is shutting down.
  const mayWait = drainUntilMs(view, original) !== undefined || original.isOnShuttingDownNode;
  const { nodeId, waitReason } = replacement.record;
  const isWaiting = nodeId === undefined && waitReason !== undefined && !builder.isPlacedInThisPlan(replacement);
  const isUnplaceable = isWaiting && !view.isAnyNodeUnresponsiveFor(replacement);
  const reason = reasonToMove(view, original) ?? "its replacement is healthy";
  if (isReadyToStart(replacement)) return builder.stopForReplacement(snapshot, original, reason);
  const mayStop = isHealthyOrCompleted(replacement) || (isUnplaceable && !mayWait);
  if (mayStop || isDrainDeadlinePassed(view, original)) builder.stopGracefully(original, reason);
}

function isRequestedMove({ service }: ServiceSnapshot, { original, replacement }: ReplacementPair): boolean {
  const { nodeId } = replacement.record;
  return nodeId !== undefined && requestedMove(service, original.record.id)?.nodeId === nodeId;
}

/** Finishes a requested move: the replacement takes over as soon as it is healthy. */
function resolveRequestedMove(builder: PlanBuilder, { original, replacement }: ReplacementPair): void {
  const nodeName = builder.view.nodeName(replacement.record.nodeId);
  if (replacement.isHealthy) builder.stopGracefully(original, `rebalanced to ${nodeName}`, "rebalance");
  else if (replacement.hasFailed || isOverdue(replacement.status))
    builder.stopGracefully(replacement, `it does not work on ${nodeName}`);
  else if (replacement.isCompleted)
    builder.stopGracefully(replacement, "it has completed, and the previous task still runs");
  else if (original.isCompleted) builder.stopGracefully(replacement, "the previous task has completed");
}

/**
 * Chooses between a task and its replacement after a lost node came back. The original task is kept, unless the
 * replacement has been healthy for a minute.
 */
function resolveAfterNodeReturn(builder: PlanBuilder, { original, replacement }: ReplacementPair): void {
  const nodeName = builder.view.nodeName(original.record.nodeId);
  if (isStablyHealthy(builder.view, replacement))
    builder.stopGracefully(original, "its replacement has been ready for a minute");
  else if (original.isHealthy) builder.stopGracefully(replacement, `the original is back on ${nodeName}`);
  else if (original.isCompleted) builder.stopGracefully(replacement, `the original on ${nodeName} has completed`);
  // A second task on the same node is useless. If it were kept, the slot would get one more task each time the node is
  // lost.
  else if (replacement.record.nodeId === original.record.nodeId && !isHealthyOrCompleted(replacement))
    builder.stopGracefully(replacement, `the original is back on ${nodeName}`);
}

function keepOldestHealthy(builder: PlanBuilder, duplicateTasks: readonly EvaluatedTask[]): void {
  const keptTask = duplicateTasks.find(({ isHealthy }) => isHealthy);
  const nodeId = keptTask?.record.nodeId;
  // The status of a task on a silent node may be outdated. After a restore of the coordinator, it is from the backup.
  if (nodeId === undefined || !builder.view.isNodeReady(nodeId)) return;
  for (const task of duplicateTasks)
    if (task !== keptTask) builder.stopGracefully(task, "one task too many in its slot");
}
