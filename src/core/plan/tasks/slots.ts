// Keeps one healthy task in each slot (the place of one replica of a service). It fills empty slots, replaces tasks on
// lost nodes, and moves tasks that must leave their node. Rollouts are planned separately, after this work is done.
// Pure.

import { backoffMs } from "../../base/backoff.ts";
import type { NodeId } from "../../base/ids.ts";
import {
  runsBothVersions,
  isPausedByFailure,
  isRejected,
  phaseOf,
  formatRoundedDuration,
} from "../../facts/services/rollouts.ts";
import { needsStopFirst } from "../../facts/services/stop-first.ts";
import { safeReplacementDelayMs } from "../../facts/services/tasks.ts";
import { handOverReason } from "../../facts/volumes/image-volumes.ts";
import { volumeNames } from "../../facts/volumes/per-replica-volumes.ts";
import type { Rollout } from "../../model/services/rollout.ts";
import type { TaskTemplate } from "../../model/services/service-spec.ts";
import { chosenOrderOf } from "../../model/services/update-policy.ts";
import { type ClusterView, ENGINE_RESTART_MS } from "../view/cluster-view.ts";
import { hasData } from "../view/has-data.ts";
import type { EvaluatedTask, ServiceSnapshot, Slot } from "../view/service-snapshot.ts";
import type { Wait } from "../view/wait.ts";
import { reasonToRetryElsewhere } from "./create-failures.ts";
import { resolveDuplicates, stopLostDuplicates } from "./duplicates.ts";
import { nodesSharingOutage, reasonToStayOnEdgeNode } from "./lost-edge-tasks.ts";
import { awaitsNextDeployment } from "./migrations.ts";
import { drainUntilMs, isDrainDeadlinePassed, type MoveBudget, reasonToMove, requestedMove } from "./moves.ts";
import type { NewTask, PlanBuilder } from "./plan-builder.ts";
import { mayBePrepared, startWhenUnblocked } from "./prepared.ts";

/** The minimum delay before a failed task is replaced. */
const REFILL_DELAY_MS = 1_000;

/** Plans the next steps of one slot. */
export function planSlot(builder: PlanBuilder, snapshot: ServiceSnapshot, slot: Slot, budget: MoveBudget): void {
  const unstoppedTasks = slot.active.filter(
    (task) => !stopIfNodeDead(builder, task) && !stopIfEngineDownAndDraining(builder, task),
  );
  const tasksWithExpiredLease = unstoppedTasks.filter((task) => stopIfLeaseExpired(builder, snapshot, task));
  const remainingTasks = unstoppedTasks.filter((task) => !tasksWithExpiredLease.includes(task));
  const lostTasks = remainingTasks.filter(
    (task) => task.isOnLostNode && !task.isCompleted && !awaitsNextDeployment(task),
  );
  const reachableTasks = remainingTasks.filter((task) => !lostTasks.includes(task));
  const replaceableTasks = lostTasks.filter((task) => !waitsForLostNode(builder, snapshot, task));
  if (replaceableTasks.length < lostTasks.length && reachableTasks.length === 0) return;

  if (reachableTasks.length === 0) {
    // A task whose container engine is down was just stopped. The next plan fills the slot, and can then record that
    // task as the predecessor.
    if (slot.active.some((task) => task.isDownDuringEngineOutage && !unstoppedTasks.includes(task))) return;
    if (staysOnEdgeNode(builder, snapshot, replaceableTasks.at(-1))) return;
    const predecessor =
      replaceableTasks.at(-1) ?? tasksWithExpiredLease.at(-1) ?? slot.terminating.find((task) => task.isOnLostNode);
    if (predecessor === undefined || !builder.view.failoverSuspended) refill(builder, snapshot, slot, predecessor);
    return;
  }
  for (const task of reachableTasks) {
    if (task.record.nodeId === undefined) placeOrWait(builder, snapshot, slot, task);
    else if (task.hasExhaustedRetries) builder.stopGracefully(task, "it has no attempts left");
    else if (task.record.isPrepareOnly === true)
      startWhenUnblocked(
        builder,
        snapshot,
        slot,
        task,
        builder.view.failoverSuspended
          ? lostTasks
          : lostTasks.filter((lostTask) => !replaceableTasks.includes(lostTask)),
      );
  }
  stopLostDuplicates(builder, replaceableTasks, reachableTasks);
  const [onlyTask] = reachableTasks;
  const waitReason =
    reachableTasks.length === 1 && onlyTask !== undefined ? planMove(builder, snapshot, slot, onlyTask, budget) : "";
  for (const task of reachableTasks)
    if (task.record.nodeId !== undefined && task.record.isPrepareOnly !== true)
      builder.setWaitReason(task, { reason: waitReason });
  if (reachableTasks.length > 1)
    resolveDuplicates(builder, snapshot, reachableTasks, (task) => versionFor(builder.view, snapshot, task));
}

/** Stops a task whose node was removed or confirmed dead. Returns true if it did. */
function stopIfNodeDead(builder: PlanBuilder, task: EvaluatedTask): boolean {
  if (!task.isOnDeadNode) return false;
  const node = builder.view.node(task.record.nodeId);
  builder.stopGracefully(task, node === undefined ? "its node was removed" : `${node.name} is confirmed dead`);
  return true;
}

/**
 * Stops a task whose container engine is down on a draining node. The task serves no requests, so the drain need not
 * wait for a replacement or for the engine. Returns true if it stopped the task.
 */
function stopIfEngineDownAndDraining(builder: PlanBuilder, task: EvaluatedTask): boolean {
  const node = task.isDownDuringEngineOutage ? builder.view.node(task.record.nodeId) : undefined;
  if (node?.availability !== "drain") return false;
  builder.stopGracefully(task, `${node.name} is draining`);
  return true;
}

/**
 * Stops a task whose lease has expired. This applies only to tasks that must never run in two places at the same time.
 * The node must have been lost for so long that the container has certainly stopped. Only then is a replacement
 * created. Returns true if the task was stopped.
 */
function stopIfLeaseExpired(builder: PlanBuilder, { version }: ServiceSnapshot, task: EvaluatedTask): boolean {
  const { view } = builder;
  const { template } = task;
  const { nodeId, boundNodeId } = task.record;
  if (template?.onLeaseLost !== "stop" || nodeId === undefined || boundNodeId !== undefined) return false;
  if (!task.isOnLostNode || task.isCompleted) return false;
  const afterMs = Math.max(safeReplacementDelayMs(template) ?? 0, version.spec.replaceAfterMs ?? 0);
  if (view.failoverSuspended || !view.isUnresponsiveFor(nodeId, afterMs)) {
    builder.setWaitReason(task, { reason: describeFailoverDelay(view, nodeId, afterMs) });
    return false;
  }
  builder.stopGracefully(task, `${view.nodeName(nodeId)} is lost, and the task's lease has expired`, "lease_expired");
  return true;
}

/**
 * Whether a task waits for its lost node instead of being replaced, for example because its data is there or it is
 * bound to that node. A task never starts elsewhere with an empty volume.
 */
function waitsForLostNode(builder: PlanBuilder, { service, version }: ServiceSnapshot, task: EvaluatedTask): boolean {
  const { record, template } = task;
  if (record.boundNodeId !== undefined || template?.onLeaseLost === "stop") return true;
  if (template === undefined) return false;
  const reason =
    builder.view.unavailableDataReason({ serviceId: service.id, template, mode: service.mode, slot: record.slot }) ??
    (task.isDownDuringEngineOutage
      ? engineWaitReason(builder.view, version.spec.replaceAfterMs, task)
      : failoverDelayReason(builder.view, version.spec.replaceAfterMs, record.nodeId));
  if (reason === undefined && task.isDownDuringEngineOutage) builder.setWaitReason(task, { reason: "" });
  if (reason === undefined) return false;
  builder.setWaitReason(task, { reason });
  return true;
}

/** Whether a task stays on its lost edge node. Updates the task's wait reason. */
function staysOnEdgeNode(builder: PlanBuilder, snapshot: ServiceSnapshot, task: EvaluatedTask | undefined): boolean {
  if (task === undefined || !builder.view.isOfflineEdgeNode(task.record.nodeId)) return false;
  const reason = reasonToStayOnEdgeNode(builder.view, snapshot, task, versionFor(builder.view, snapshot, task));
  builder.setWaitReason(task, { reason: reason ?? "" });
  return reason !== undefined;
}

/** Returns the reason why a task is not replaced yet, if its service has a failover delay. */
function failoverDelayReason(view: ClusterView, replaceAfterMs?: number, nodeId?: NodeId): string | undefined {
  if (replaceAfterMs === undefined || nodeId === undefined || view.isUnresponsiveFor(nodeId, replaceAfterMs))
    return undefined;
  return describeFailoverDelay(view, nodeId, replaceAfterMs);
}

/**
 * Returns the reason why a task whose container engine is down is not replaced yet: the engine may only be restarting,
 * or the service has a failover delay.
 */
function engineWaitReason(
  view: ClusterView,
  replaceAfterMs: number | undefined,
  task: EvaluatedTask,
): string | undefined {
  if (view.hasEngineBeenDownTooLong(task.record.nodeId, replaceAfterMs)) return undefined;
  const delay = formatRoundedDuration(Math.max(replaceAfterMs ?? 0, ENGINE_RESTART_MS));
  return `${view.lostReason(task)}; the task is replaced if that lasts for ${delay}`;
}

function describeFailoverDelay(view: ClusterView, nodeId: NodeId, afterMs: number): string {
  const delay = formatRoundedDuration(Math.ceil(afterMs / 1_000) * 1_000);
  return `${view.nodeName(nodeId)} is lost; the task is replaced ${delay} after the node's last heartbeat`;
}

/** Fills an empty slot, with a growing delay after failures. */
function refill(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  { slot, boundNodeId, terminating, ended }: Slot,
  lostTask: EvaluatedTask | undefined,
): void {
  const { view } = builder;
  const lastEndedTask = ended.at(-1);
  const predecessor = lostTask ?? lastEndedTask;
  const lastTask = lostTask ?? terminating.at(-1) ?? lastEndedTask;
  const version = startsWithUpdate(view, snapshot, lastTask)
    ? snapshot.service.version
    : versionToRefill(view, snapshot, predecessor);
  if (version === undefined) return;
  const failures = recentFailures(ended, version);
  if (lostTask === undefined && lastEndedTask !== undefined && failures.length > 0) {
    const { endedAtMs, createdAtMs } = lastEndedTask.record;
    const initialDelayMs = Math.max(lastEndedTask.template?.restart.delayMs ?? 0, REFILL_DELAY_MS);
    if (!view.isDue((endedAtMs ?? createdAtMs) + backoffMs(initialDelayMs, failures.length))) return;
  }
  builder.createTask(snapshot, {
    slot,
    version,
    reason: refillReason(view, snapshot, lostTask, lastEndedTask),
    cause: lostTask && (lostTask.isDownDuringEngineOutage ? "engine_down" : "node_lost"),
    nodesToAvoid: nodesOf(failures).union(nodesSharingOutage(view, lostTask)),
    replaces: predecessor?.record.id,
    boundNodeId,
    waitReason:
      reasonToWait(view, terminating, snapshot.versionOf(version)?.spec.template) ??
      view.dependencyWaitReason(snapshot, version) ??
      supersededWaitReason(snapshot, version),
  });
}

/**
 * Whether a stopped service that uses data starts during an update. Its user may have changed the data for the new
 * version. Any other service starts its old version first, which serves if the update fails.
 */
function startsWithUpdate(
  view: ClusterView,
  { rollout, taskSet, version }: ServiceSnapshot,
  lastTask: EvaluatedTask | undefined,
): boolean {
  const isUpdating = rollout !== undefined && taskSet === undefined && !isPausedByFailure(rollout);
  if (!isUpdating || lastTask?.record.stopCause !== "service_stopped") return false;
  return hasData(view, lastTask) || view.canReachOtherData(version);
}

/** A migration never falls back to an old version, which would change the data again. Its slot may stay empty. */
function versionToRefill(
  view: ClusterView,
  snapshot: ServiceSnapshot,
  predecessor: EvaluatedTask | undefined,
): number | undefined {
  const { service, rollout, taskSet } = snapshot;
  const version = versionFor(view, snapshot, predecessor);
  if (version === service.version) return version;
  if (service.completedVersions?.includes(version) !== true && !view.mustComplete(service)) return version;
  return taskSet !== undefined || (rollout !== undefined && isPausedByFailure(rollout)) ? undefined : service.version;
}

function refillReason(
  view: ClusterView,
  { taskSet }: ServiceSnapshot,
  lostTask: EvaluatedTask | undefined,
  lastEndedTask: EvaluatedTask | undefined,
): string {
  if (lostTask !== undefined) return `replaces ${view.taskName(lostTask.record)}: ${view.lostReason(lostTask)}`;
  if (lastEndedTask === undefined && taskSet?.isNewVersion === true) return "on trial next to the old task";
  return lastEndedTask === undefined
    ? "its slot is empty"
    : `replaces the previous task: ${lastEndedTask.record.desiredReason}`;
}

/**
 * Returns a wait reason if a new task must not overlap with one that is still terminating, for example because both
 * would write to one volume.
 */
export function reasonToWait(
  view: ClusterView,
  terminating: readonly EvaluatedTask[],
  template: TaskTemplate | undefined,
): Wait | undefined {
  const [first] = terminating;
  return first === undefined || template === undefined || !needsStopFirst(template)
    ? undefined
    : view.stopWaitReason(first.record);
}

/**
 * Returns the version for a new task that is not created by a rollout. A slot that the rollout has not reached keeps
 * its version, and a failed version gets no new tasks unless it may have changed the data. While two versions run side
 * by side, `taskSet` says whether the new or the old tasks are being planned.
 */
function versionFor(view: ClusterView, snapshot: ServiceSnapshot, predecessor: EvaluatedTask | undefined): number {
  const { service, rollout, taskSet, versionOf } = snapshot;
  if (rollout === undefined || rollout.toVersion !== service.version || taskSet?.isNewVersion === true)
    return service.version;
  const previousVersion = inheritedVersion(snapshot, predecessor);
  const isStored = (version: number | undefined): version is number =>
    version !== undefined && versionOf(version) !== undefined;
  if (taskSet !== undefined) {
    // The predecessor may belong to an earlier version with the same template as the new version. It then does not
    // count as an old task.
    if (isStored(previousVersion) && versionOf(previousVersion)?.templateHash !== snapshot.version.templateHash)
      return previousVersion;
    return isStored(rollout.fromVersion) ? rollout.fromVersion : service.version;
  }
  if (isPausedByFailure(rollout) && rollout.state === "paused") {
    const needsLastGoodVersion = previousVersion === undefined || previousVersion === rollout.toVersion;
    if (needsLastGoodVersion && rollout.isDataNewer) return service.version;
    const version = needsLastGoodVersion ? view.fallbackVersion(service, rollout)?.version : previousVersion;
    return isStored(version) ? version : service.version;
  }
  if (phaseOf(rollout) !== "updating") return service.version;
  if (!isStored(previousVersion)) return versionWhileBlocked(view, snapshot, rollout) ?? service.version;
  return mountsFormerVolume(snapshot, predecessor) ? service.version : previousVersion;
}

/**
 * While an update waits for a dependency, returns the old version that serves in the meantime. It fills the slots of
 * new replicas, and those of a service that was idle.
 */
function versionWhileBlocked(view: ClusterView, snapshot: ServiceSnapshot, rollout: Rollout): number | undefined {
  if (view.unmetDependency(snapshot) === undefined) return undefined;
  const oldVersion = view.fallbackVersion(snapshot.service, rollout);
  if (oldVersion?.stable !== true) return undefined;
  // A newer version that is not stable yet may already have changed the data.
  if (snapshot.tasks.some(({ isHealthy, record }) => isHealthy && record.specVersion > oldVersion.version))
    return undefined;
  const volumes = volumeNames(snapshot.version.spec.template, 1);
  return volumeNames(oldVersion.spec.template, 1).every((name) => volumes.includes(name))
    ? oldVersion.version
    : undefined;
}

/** Returns the version of a slot's previous task, unless a user has rejected it. */
function inheritedVersion(
  { service, versionOf }: ServiceSnapshot,
  task: EvaluatedTask | undefined,
): number | undefined {
  const version = task && versionOf(task.record.specVersion);
  return version === undefined || isRejected(service, version) ? undefined : version.version;
}

/**
 * Whether the task mounts a volume that the service's current version has left. Its slot does not get another task of its
 * version, because that data can be outdated, as after a restore of the coordinator.
 */
function mountsFormerVolume({ version }: ServiceSnapshot, task: EvaluatedTask | undefined): boolean {
  if (task === undefined) return false;
  const names = volumeNames(version.spec.template, task.record.slot);
  return task.record.volumes.some((name) => !names.includes(name));
}

/** Returns the most recent consecutive failed tasks of this version. */
function recentFailures(ended: readonly EvaluatedTask[], version: number): readonly EvaluatedTask[] {
  const isFailure = ({ record, status }: EvaluatedTask): boolean => {
    if (record.specVersion !== version) return false;
    // A task that used up all its attempts counts as failed, even if it exited successfully.
    return status?.state === "failed" || status?.state === "rejected" || status?.state === "complete";
  };
  const lastNonFailureIndex = ended.findLastIndex((task) => !isFailure(task));
  return ended.slice(lastNonFailureIndex + 1);
}

function nodesOf(tasks: readonly EvaluatedTask[]): ReadonlySet<NodeId> {
  return new Set(tasks.flatMap(({ record }) => record.nodeId ?? []));
}

/** Places a waiting task, unless it must wait for another task or a dependency. */
function placeOrWait(builder: PlanBuilder, snapshot: ServiceSnapshot, slot: Slot, task: EvaluatedTask): void {
  const { view } = builder;
  const { record, template } = task;
  const predecessor = slot.terminating.find((blockingTask) => blockingTask.record.id === record.replaces);
  const predecessorWait =
    predecessor === undefined
      ? reasonToWait(view, slot.terminating, template)
      : view.stopWaitReason(predecessor.record);
  const waitReason =
    predecessorWait ??
    view.dependencyWaitReason(snapshot, record.specVersion) ??
    supersededWaitReason(snapshot, record.specVersion);
  if (waitReason !== undefined) return builder.setWaitReason(task, waitReason);
  const blockingTask = findConflictingWriter(slot, task) ?? findOutdatedBlocker(view, snapshot, slot, task);
  if (blockingTask !== undefined)
    builder.setWaitReason(task, view.waitForBlockingTask(snapshot.service, record, blockingTask.record));
  else builder.placeWaitingTask(snapshot, task, nodesOf(recentFailures(slot.ended, record.specVersion)));
}

/** A template that was superseded before it ever started must not start. Its tasks wait until the rollout replaces them. */
function supersededWaitReason({ version, versionOf, tasks }: ServiceSnapshot, number: number): Wait | undefined {
  const own = versionOf(number);
  if (own === undefined || own.stable || own.templateHash === version.templateHash) return undefined;
  const hasStarted = tasks.some(
    ({ record }) => record.nodeId !== undefined && versionOf(record.specVersion)?.templateHash === own.templateHash,
  );
  return hasStarted ? undefined : { reason: `waiting to be replaced by version ${version.version}`, waitsFor: "task" };
}

/**
 * Returns another task of the slot that writes to the same volume and is not terminating yet. The rollout resolves this
 * conflict.
 */
function findConflictingWriter(slot: Slot, task: EvaluatedTask): EvaluatedTask | undefined {
  if (task.template === undefined || !needsStopFirst(task.template)) return undefined;
  return slot.active.find((other) => other !== task && other.record.nodeId !== undefined && !other.isOnLostNode);
}

/**
 * Returns the slot's outdated task if a stop-first update has not stopped it yet. This happens when the new task fitted
 * on no node. The rollout stops the outdated task once there is room. A task that must move anyway does not count.
 */
function findOutdatedBlocker(
  view: ClusterView,
  { service, rollout, version }: ServiceSnapshot,
  slot: Slot,
  task: EvaluatedTask,
): EvaluatedTask | undefined {
  if (rollout === undefined || isPausedByFailure(rollout) || runsBothVersions(rollout) || !task.isCurrent)
    return undefined;
  const startsFirst = chosenOrderOf(version.spec, service.isRollback) === "start-first";
  return slot.active.find(
    (other) =>
      other.record.nodeId !== undefined &&
      !other.isCurrent &&
      !other.isOnLostNode &&
      (!startsFirst || handOverReason(version.spec, other) !== undefined) &&
      reasonToMove(view, other) === undefined,
  );
}

/**
 * Starts moving a task that must leave its node or that a user asked to move. Returns the reason why it cannot move
 * yet, or an empty string.
 */
function planMove(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  slot: Slot,
  task: EvaluatedTask,
  budget: MoveBudget,
): string {
  const { view } = builder;
  // A completed task is not run again elsewhere.
  if (task.isCompleted || (task.isOnShuttingDownNode && awaitsNextDeployment(task))) return "";
  const reason = reasonToMove(view, task);
  if (reason === undefined) {
    const earlierFailures = recentFailures(slot.ended, task.record.specVersion);
    const failureReason = reasonToRetryElsewhere(view, snapshot, task, earlierFailures.length);
    if (failureReason === undefined) startRequestedMove(builder, snapshot, slot, task, budget);
    else builder.stopGracefully(task, failureReason);
    return "";
  }
  if (view.volumeLockReason(task.record) !== undefined) {
    builder.stopForReplacement(snapshot, task, reason);
    return "";
  }
  const version = versionFor(builder.view, snapshot, task);
  const wouldFit = (): boolean => view.wouldFit(snapshot.service, version, { slot: slot.slot, replacedTask: task });
  if (task.isOnShuttingDownNode) {
    // The node's host is shutting down, and waits only briefly. Tasks that can run elsewhere move immediately. The
    // others stop, and start again with the host.
    if (slot.boundNodeId === undefined && wouldFit()) replace(builder, snapshot, slot, task, version, reason);
    return "";
  }
  if (slot.boundNodeId !== undefined || isDrainDeadlinePassed(view, task)) {
    builder.stopGracefully(task, reason);
    return "";
  }
  if (view.followsAutomaticMove(task.record)) return `${reason}; its files are copied to another node first`;
  if (isStopFirst(snapshot, version) && drainUntilMs(view, task) !== undefined && !wouldFit())
    return `${reason}; no other node is eligible, so the task stays until the drain deadline`;
  if (!budget.tryConsume(task)) return `${reason}; it ${budget.waitReason}`;
  replace(builder, snapshot, slot, task, version, reason);
  return "";
}

function isStopFirst({ versionOf }: ServiceSnapshot, version: number): boolean {
  const template = versionOf(version)?.spec.template;
  return template !== undefined && needsStopFirst(template);
}

/**
 * Creates the replacement of a task. The old task keeps running in the meantime. If the two must not overlap, the old
 * task runs at most until the replacement is prepared (created but not started).
 */
function replace(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  { slot }: Slot,
  task: EvaluatedTask,
  version: number,
  reason: string,
): void {
  const { view } = builder;
  const cause = view.node(task.record.nodeId)?.availability === "drain" ? "drain" : undefined;
  const input: NewTask = { slot, version, reason, cause, replaces: task.record.id };
  if (!isStopFirst(snapshot, version)) return builder.createTask(snapshot, input);
  const placement = mayPrepareVersion(snapshot, version)
    ? view.simulatePlacement(snapshot.service, version, { slot, replacedTask: task })
    : undefined;
  if (placement !== undefined && mayBePrepared(snapshot.versionOf(version)?.spec.template, task))
    return builder.prepareReplacement(snapshot, input, placement, task.record);
  builder.createTask(snapshot, { ...input, waitReason: view.stopWaitReason(task.record) });
  builder.stopForReplacement(snapshot, task, reason);
}

/**
 * Whether tasks of this version may be prepared. Prepared tasks of an outdated or failed version would be stopped
 * before they start.
 */
function mayPrepareVersion({ rollout, version: currentVersion, versionOf }: ServiceSnapshot, version: number): boolean {
  return (
    versionOf(version)?.templateHash === currentVersion.templateHash &&
    !(rollout !== undefined && isPausedByFailure(rollout))
  );
}

/**
 * Starts a move that a rebalance planned, to the planned node only. If that node is no longer eligible, the task stays.
 */
function startRequestedMove(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  { slot }: Slot,
  task: EvaluatedTask,
  budget: MoveBudget,
): void {
  const { service } = snapshot;
  const { id, nodeId, specVersion } = task.record;
  const move = requestedMove(service, id);
  if (move === undefined || !budget.allows(move) || !task.isHealthy) return;
  // Another move may still make room.
  if (!builder.view.wouldFit(service, specVersion, { slot, boundNodeId: move.nodeId }) || !budget.tryConsume(task))
    return;
  const reason = `rebalanced from ${builder.view.nodeName(nodeId)}`;
  builder.createTask(snapshot, {
    slot,
    version: specVersion,
    reason,
    cause: "rebalance",
    replaces: id,
    targetNode: move.nodeId,
  });
}
