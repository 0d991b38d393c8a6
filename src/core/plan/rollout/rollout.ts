// Plans a service's rollout from one version to another: the canary or blue-green trial, the batches and the monitor
// period. One record holds the rollout's state, so the rollout continues after a coordinator restart. Pure.

import { isPaused, resolvedPolicyOf } from "../../facts/services/rollouts.ts";
import { desiredReplicas } from "../../model/scale.ts";
import type { Rollout, RolloutState, UpdateStatus } from "../../model/services/rollout.ts";
import { ALL_HEALTHY, describeMonitoring, NONE_WANTED } from "../../model/services/routine-progress.ts";
import { SKIPPED_PORT_WAIT_MS } from "../../model/services/service-spec.ts";
import type { UpdatePolicy } from "../../model/services/update-policy.ts";
import { runningMigrationReason } from "../tasks/migrations.ts";
import type { PlanBuilder } from "../tasks/plan-builder.ts";
import { requiredPortsField } from "../tasks/required-ports.ts";
import { isHealthyOrCompleted, type ServiceSnapshot, type Slot } from "../view/service-snapshot.ts";
import { planBatch, makeRoomForNewTasks, slotProgress } from "./batch.ts";
import { offlineNodesWithOldTasks, withOutdatedEdgeNodes } from "./by-site.ts";
import { excuseAttempts, restartMonitoring } from "./excused-attempts.ts";
import {
  isProgressDeadlineExceeded,
  handleTaskFailures,
  handleUnservedPorts,
  failOnProgressDeadline,
  recordProgress,
} from "./failures.ts";
import { frontsField, planFronts } from "./fronts.ts";
import { applyPauseOrResume, startRollout } from "./start-and-pause.ts";
import { isCurrentRollout, type TaskSets, type SlotProgress, waitsForOldTasks } from "./task-sets.ts";
import { planAfterBlueGreenSwitch, planTrial } from "./trial.ts";

const REACHED_LATE = "the update reached edge nodes after they came back";
/** For the report that a task has survived. A task that was added during the monitor time has its own, later end. */
const MAX_WAIT_FOR_AGENTS_MS = 30_000;

/**
 * Plans the next steps of a rollout. `taskSets` holds the tasks of both versions while they run side by side. In the
 * state "trial", new tasks run beside the old ones until they are promoted. The state "switched" follows the blue-green
 * switch, and "watching" is the monitor period.
 */
export function planRollout(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  slots: readonly Slot[],
  taskSets: TaskSets | undefined,
): void {
  const { rollout, service, version } = snapshot;
  if (rollout === undefined || !isCurrentRollout(snapshot)) {
    const { requiredPorts: _ports, fronts: _fronts, ...started } = startRollout(snapshot, builder.view.nowMs);
    const checks = { ...requiredPortsField(builder.view, snapshot), ...frontsField(builder.view, snapshot, started) };
    builder.saveRollout({ ...started, ...checks }, service.changeReason);
    return;
  }
  if (applyPauseOrResume(builder, snapshot, rollout)) return;
  const configuredPolicy = resolvedPolicyOf(version.spec, rollout, slots.length);
  const slotCount = rollout.state === "trial" && taskSets !== undefined ? taskSets.newSlots.length : slots.length;
  if (excuseAttempts(builder, snapshot, rollout)) return;
  if (handleTaskFailures(builder, snapshot, rollout, configuredPolicy, slotCount)) return;
  if (!isPaused(rollout) && planFronts(builder, snapshot, rollout, configuredPolicy)) return;
  if (taskSets !== undefined) {
    if (rollout.state === "trial" && mustWait(builder, snapshot, rollout)) return;
    if (rollout.state === "trial") planTrial(builder, snapshot, rollout, configuredPolicy, taskSets);
    else if (rollout.state === "switched") planAfterBlueGreenSwitch(builder, snapshot, rollout, configuredPolicy);
    return;
  }
  const progress = slotProgress(rollout, slots);
  const policy = areAllOldTasksBroken(snapshot, progress) ? { ...configuredPolicy, parallelism: 0 } : configuredPolicy;
  switch (rollout.state) {
    case "updating":
    case "rolling_back":
      if (mustWait(builder, snapshot, rollout)) return;
      advanceRollout(builder, snapshot, rollout, policy, progress);
      return;
    case "watching":
      if (restartMonitoring(builder, rollout, progress)) return;
      if (!updateRemainingSlots(builder, snapshot, policy, progress))
        finishMonitoring(builder, snapshot, rollout, policy);
      return;
    case "completed":
    case "rolled_back":
      if (updateRemainingSlots(builder, snapshot, policy, progress)) return;
      refreshMessage(builder, snapshot, rollout);
      markStableOnceTried(builder, snapshot, rollout, policy);
      return;
    default:
      return;
  }
}

/**
 * Whether the rollout waits for a dependency, or for a migration's earlier run. If so, marks the rollout as blocked,
 * which stops its timers, and saves the reason as the rollout's message.
 */
function mustWait(builder: PlanBuilder, snapshot: ServiceSnapshot, rollout: Rollout): boolean {
  const reason = builder.view.unmetDependency(snapshot) ?? runningMigrationReason(builder.view, snapshot);
  const message = reason ?? snapshot.service.changeReason;
  if (rollout.message !== message && (reason !== undefined || rollout.isBlocked === true)) {
    const { isBlocked: _, ...rest } = rollout;
    const progress = { done: 0, total: 0, ...rollout.progress, atMs: builder.view.nowMs };
    const record: Rollout =
      reason === undefined ? { ...rest, message, progress } : { ...rollout, message, isBlocked: true };
    builder.saveRollout(record, message);
    // The next planner pass continues with the new record.
    return true;
  }
  return reason !== undefined;
}

/**
 * Updates slots whose nodes were unreachable during the rollout. When such a node comes back, it still has an old task.
 * Returns true if a step was added.
 */
function updateRemainingSlots(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  policy: UpdatePolicy,
  progress: SlotProgress,
): boolean {
  const stepCountBefore = builder.steps.length;
  if (!makeRoomForNewTasks(builder, snapshot, policy, progress)) planBatch(builder, snapshot, policy, progress);
  return builder.steps.length > stepCountBefore;
}

/** Keeps the list of edge nodes in a finished rollout's message up to date. */
function refreshMessage(builder: PlanBuilder, { tasks }: ServiceSnapshot, { finalMessage, ...rollout }: Rollout): void {
  if (finalMessage === undefined) return;
  const message = withOutdatedEdgeNodes(builder.view, tasks, finalMessage);
  if (message === rollout.message) return;
  const finalField = message === finalMessage ? {} : { finalMessage };
  builder.steps.push({ kind: "progress", rollout: { ...rollout, message, ...finalField } });
}

/**
 * A rollout completes without trying its version if all of its nodes are offline. The version then becomes stable when
 * its tasks are healthy, have not been restarted, and are older than the monitor period.
 */
function markStableOnceTried(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  rollout: Rollout,
  policy: UpdatePolicy,
): void {
  const { service, tasks, versionOf } = snapshot;
  const { isUntried, toVersion } = rollout;
  if (isUntried !== true || versionOf(toVersion)?.stable !== false) return;
  const newTasks = tasks.filter(({ isActive, isCurrent }) => isActive && isCurrent);
  if (newTasks.length === 0 || !newTasks.every((task) => isHealthyOrCompleted(task) && task.status?.attempt === 1))
    return;
  // The time of the assignment is used, because the clock of a device may be wrong.
  const assignedAtMs = Math.max(...newTasks.map(({ record }) => record.assignedAtMs ?? 0));
  if (builder.view.isDue(assignedAtMs + monitorPeriodMs(snapshot, rollout, policy)))
    builder.steps.push({ kind: "markStable", service, version: toVersion });
}

function advanceRollout(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  rollout: Rollout,
  policy: UpdatePolicy,
  progress: SlotProgress,
): void {
  const { done, failed, outdated, preparing, updating } = progress;
  const remainingSlots = [...updating, ...preparing, ...outdated];
  if (remainingSlots.length === 0) {
    if (handleUnservedPorts(builder, snapshot, rollout, policy)) return;
    // A first deployment finishes only when all tasks are healthy, however long that takes.
    if (failed.length === 0 || rollout.fromVersion !== undefined)
      completeOrStartMonitoring(builder, snapshot, rollout, policy, progress);
    return;
  }
  const total = done.length + failed.length + remainingSlots.length;
  if (rollout.fromVersion !== undefined && recordProgress(builder, rollout, done.length + failed.length, total)) return;
  if (makeRoomForNewTasks(builder, snapshot, policy, progress)) return;
  const stepCountBefore = builder.steps.length;
  if (outdated.length + preparing.length > 0) {
    const isDue = isBatchDue(builder, rollout, policy, progress);
    if (planBatch(builder, snapshot, policy, progress, isDue) && rollout.batchDoneAtMs !== undefined) {
      const { batchDoneAtMs: _batchDoneAtMs, ...next } = rollout;
      builder.saveRollout(next, "the next batch starts");
    }
  }
  if (builder.steps.length === stepCountBefore && isProgressDeadlineExceeded(builder.view, rollout, policy))
    failOnProgressDeadline(builder, snapshot, rollout, policy, remainingSlots);
}

/**
 * Whether all old tasks are broken and none of them belongs to a stable version. All tasks are then replaced at once.
 */
function areAllOldTasksBroken({ versionOf }: ServiceSnapshot, progress: SlotProgress): boolean {
  if (progress.failed.some(({ active }) => active.some(({ isCurrent, isHealthy }) => !isCurrent && isHealthy)))
    return false;
  const slots = [...progress.outdated, ...progress.preparing, ...progress.updating];
  const oldTasks = slots.flatMap(({ active }) => active.filter(({ isCurrent }) => !isCurrent));
  return (
    oldTasks.length > 0 &&
    oldTasks.every((task) => !isHealthyOrCompleted(task) && versionOf(task.record.specVersion)?.stable !== true)
  );
}

/**
 * Whether the next batch may start. Without a delay, the next slot starts as soon as one is done. With a delay, the
 * wait begins when the whole batch is done, and the planner is scheduled to run again when the wait ends.
 */
function isBatchDue(builder: PlanBuilder, rollout: Rollout, policy: UpdatePolicy, progress: SlotProgress): boolean {
  const { view } = builder;
  if (policy.delayMs === 0) return true;
  if (progress.updating.length > 0) return false;
  if (rollout.batchDoneAtMs !== undefined) return view.isDue(rollout.batchDoneAtMs + policy.delayMs);
  if (progress.done.length + progress.failed.length === 0) return true;
  view.planAgainAt(view.nowMs + policy.delayMs);
  builder.saveRollout(
    { ...rollout, batchDoneAtMs: view.nowMs },
    `a batch is done; the next starts in ${policy.delayMs / 1_000} s`,
  );
  return false;
}

/**
 * Completes a rollout whose slots are all updated, or starts its monitor period and schedules the planner to run when
 * that period ends.
 */
function completeOrStartMonitoring(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  rollout: Rollout,
  policy: UpdatePolicy,
  { failed, done }: SlotProgress,
): void {
  const { service } = snapshot;
  const { nowMs } = builder.view;
  const failureText = failed.length === 0 ? "" : describeUnhealthy(failed.length, failed.length + done.length);
  const finishedRollout = failureText === "" ? rollout : { ...rollout, unhealthyCount: failed.length };
  if (rollout.state === "rolling_back") {
    const isManual = service.isRollback && service.isAutoRollback !== true;
    const cause = isManual ? " by request" : `: ${service.changeReason}`;
    const message = `rolled back to version ${rollout.toVersion}${cause}`;
    complete(
      builder,
      snapshot,
      finishedRollout,
      "rolled_back",
      failureText === "" ? message : `${message}; ${failureText}`,
    );
    return;
  }
  if (failureText !== "") {
    complete(builder, snapshot, finishedRollout, "completed", failureText);
    return;
  }
  const monitorMs = monitorPeriodMs(snapshot, rollout, policy);
  const result = service.mode.kind === "replicated" && desiredReplicas(service) === 0 ? NONE_WANTED : ALL_HEALTHY;
  if (monitorMs === 0 && rollout.fronts === undefined) {
    complete(builder, snapshot, rollout, "completed", result);
    return;
  }
  const monitorText = `${result}; ${describeMonitoring(monitorMs)}`;
  const isAnyOffline = offlineNodesWithOldTasks(builder.view, snapshot.tasks).length > 0;
  const message = isAnyOffline ? withOutdatedEdgeNodes(builder.view, snapshot.tasks, monitorText) : monitorText;
  builder.view.planAgainAt(nowMs + monitorMs);
  builder.saveRollout({ ...rollout, state: "watching", convergedAtMs: nowMs, message }, message);
}

/** The wait that a worker has skipped would also have found an early crash, so it is monitored that much longer. */
function monitorPeriodMs({ tasks, version }: ServiceSnapshot, rollout: Rollout, policy: UpdatePolicy): number {
  const hasSkippedWait = tasks.some(
    ({ isHealthy, record, status }) =>
      isHealthy && record.createdAtMs >= rollout.startedAtMs && status?.hasSkippedPortWait === true,
  );
  return (version.stable ? 0 : policy.monitorMs) + (hasSkippedWait ? SKIPPED_PORT_WAIT_MS : 0);
}

/** Formats a message such as "1 of 3 tasks is not healthy". */
export function describeUnhealthy(count: number, total: number): string {
  return `${count} of ${total} tasks ${count === 1 ? "is" : "are"} not healthy`;
}

function finishMonitoring(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  rollout: Rollout,
  policy: UpdatePolicy,
): void {
  const { view } = builder;
  const endMs = (rollout.convergedAtMs ?? rollout.startedAtMs) + monitorPeriodMs(snapshot, rollout, policy);
  if (!view.isDue(endMs)) return;
  const unconfirmed = snapshot.tasks.filter(
    (task) => task.isCurrent && task.isHealthy && task.status?.isMonitored === true,
  );
  if (unconfirmed.some((task) => view.awaitsFirstReport(task))) return;
  if (unconfirmed.some((task) => view.isResponding(task)) && !view.isDue(endMs + MAX_WAIT_FOR_AGENTS_MS)) return;
  // A command waits for the old tasks to stop, and a crash in that time must fail its update.
  if (waitsForOldTasks(view, snapshot, rollout) || rollout.fronts !== undefined) return;
  complete(builder, snapshot, rollout, "completed", "the new version is stable");
}

/**
 * Completes the rollout. The version becomes stable if it had no failures except those that a user dismissed by
 * resuming, and if one of its tasks works. The version of a first deployment becomes stable in any case. A version that waits for offline edge nodes
 * and has run nowhere else does not.
 */
function complete(
  builder: PlanBuilder,
  { service, versionOf, tasks }: ServiceSnapshot,
  { fronts: _fronts, ...rollout }: Rollout,
  state: RolloutState,
  result: string,
): void {
  const { nowMs } = builder.view;
  const offlineNames = offlineNodesWithOldTasks(builder.view, tasks);
  const hasWorkingTask = tasks.some((task) => task.isCurrent && isHealthyOrCompleted(task));
  const isUntried = offlineNames.length > 0 && !hasWorkingTask;
  const message = offlineNames.length === 0 ? result : withOutdatedEdgeNodes(builder.view, tasks, result);
  const finalField = message === result ? {} : { finalMessage: isUntried ? REACHED_LATE : result };
  const convergedAtMs = rollout.convergedAtMs ?? nowMs;
  const completed = { ...rollout, state, message, ...finalField, convergedAtMs, completedAtMs: nowMs };
  builder.saveRollout(isUntried ? { ...completed, isUntried } : completed, message);
  // A task that was failing before this rollout began is counted only in `unhealthyCount`.
  const failureCount = Math.max(rollout.failedTaskIds.length, rollout.unhealthyCount ?? 0);
  const areFailuresDismissed = failureCount === 0 || (failureCount <= (rollout.ignoredFailures ?? 0) && hasWorkingTask);
  const shouldMarkStable = areFailuresDismissed || rollout.fromVersion === undefined;
  if (shouldMarkStable && !isUntried && versionOf(rollout.toVersion)?.stable === false)
    builder.steps.push({ kind: "markStable", service, version: rollout.toVersion });
}

/**
 * Returns the rollout's state in the format of Docker Swarm's UpdateStatus. Returns undefined until a service is
 * updated for the first time.
 */
export function updateStatusOf(rollout: Rollout | undefined): UpdateStatus | undefined {
  if (rollout?.fromVersion === undefined) return undefined;
  return {
    state: UPDATE_STATUS_BY_STATE[rollout.state],
    startedAtMs: rollout.startedAtMs,
    message: rollout.message,
    ...(rollout.completedAtMs === undefined ? {} : { completedAtMs: rollout.completedAtMs }),
  };
}

const UPDATE_STATUS_BY_STATE: Readonly<Record<RolloutState, UpdateStatus["state"]>> = {
  trial: "updating",
  switched: "updating",
  updating: "updating",
  watching: "updating",
  paused: "paused",
  completed: "completed",
  rolling_back: "rollback_started",
  rollback_paused: "rollback_paused",
  rolled_back: "rollback_completed",
  superseded: "completed",
};
