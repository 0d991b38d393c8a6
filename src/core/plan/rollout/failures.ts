// Marks a rollout as failed if too many tasks have failed, or if it has made no progress for too long. The rollout then
// pauses or rolls back. A failed version gets no new tasks, and only a user's rollback is ever undone. Pauses and the delay
// between batches do not count towards the progress deadline. Pure.

import type { TaskId } from "../../base/ids.ts";
import { progressDeadlineMs, formatRoundedDuration } from "../../facts/services/rollouts.ts";
import { closedPortReason, describeStatus, servesWithErrors } from "../../facts/services/served-ports.ts";
import { hasFailedSinceResize } from "../../facts/services/tasks.ts";
import { rollbackWarnings } from "../../facts/stacks/rollback-warnings.ts";
import { renderGrants } from "../../model/access/grants.ts";
import type { PauseCause, Rollout, RolloutState } from "../../model/services/rollout.ts";
import { type UpdatePolicy, chosenFailureActionOf } from "../../model/services/update-policy.ts";
import type { PlanBuilder } from "../tasks/plan-builder.ts";
import { isReadyToStart } from "../tasks/prepared.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import type { EvaluatedTask, ServiceSnapshot, Slot } from "../view/service-snapshot.ts";
import { afterFailedReturn, defaultFailureResponse, type FailureResponse } from "./after-failure.ts";

/**
 * The states in which a rollout can fail. "trial" is the phase in which canary or blue-green tasks run beside the old
 * ones, "switched" follows the blue-green switch, and "watching" is the monitor period after all tasks were updated.
 */
const FAILABLE_STATES: ReadonlySet<RolloutState> = new Set([
  "trial",
  "switched",
  "updating",
  "rolling_back",
  "watching",
]);

/**
 * Records new task failures, and fails the rollout if there are too many. Returns true if it must not advance now.
 */
export function handleTaskFailures(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  rollout: Rollout,
  policy: UpdatePolicy,
  slotCount: number,
): boolean {
  if (!FAILABLE_STATES.has(rollout.state)) return false;
  // A first deployment has no version to return to. It keeps trying and reports why it fails.
  const hasFailureAction = rollout.fromVersion !== undefined && policy.failureAction !== "continue";
  const taskExists = (id: TaskId): boolean => snapshot.tasks.some(({ record }) => record.id === id);
  const knownFailureIds = hasFailureAction ? rollout.failedTaskIds : rollout.failedTaskIds.filter(taskExists);
  const currentFailures = failedTasks(builder.view, snapshot, rollout);
  const newFailures = currentFailures.filter(({ record }) => !knownFailureIds.includes(record.id));
  const failedTaskIds: readonly TaskId[] = [...knownFailureIds, ...newFailures.map(({ record }) => record.id)];
  const failureCount = failedTaskIds.length - (rollout.ignoredFailures ?? 0);
  if (hasFailureAction && failureCount > 0 && failureCount > policy.maxFailureRatio * slotCount) {
    const reason = failureReason(builder.view, currentFailures.at(-1));
    failRollout(builder, snapshot, { ...rollout, failedTaskIds }, policy, reason);
    return true;
  }
  if (newFailures.length === 0) return false;
  const reason = `${failedTaskIds.length} of the new tasks failed so far: ${failureReason(builder.view, newFailures.at(-1))}`;
  builder.saveRollout({ ...rollout, failedTaskIds }, reason);
  return true;
}

function failedTasks(view: ClusterView, { tasks }: ServiceSnapshot, rollout: Rollout): readonly EvaluatedTask[] {
  return tasks.filter(
    (task) =>
      task.record.specVersion === rollout.toVersion &&
      task.record.forceUpdateCount === rollout.forceUpdateCount &&
      !task.isOnLostNode &&
      // A drain also stops tasks, which is not the version's fault.
      view.node(task.record.nodeId)?.availability !== "drain" &&
      hasFailedDuring(rollout, task),
  );
}

/**
 * Whether the task failed during this rollout. An older task counts only if the rollout updated its container in place
 * (`resize`), and it failed after that.
 */
function hasFailedDuring(rollout: Rollout, task: EvaluatedTask): boolean {
  const { record, status, hasFailed } = task;
  if (record.createdAtMs >= rollout.startedAtMs) return hasFailed || stoppedListeningReason(task) !== undefined;
  return (record.resize?.atMs ?? 0) >= rollout.startedAtMs && hasFailedSinceResize(record, status);
}

function stoppedListeningReason({ record, status, isHealthy }: EvaluatedTask): string | undefined {
  return isHealthy ? closedPortReason(status, record.requiredPorts) : undefined;
}

/**
 * Keeps a rollout from completing while no task listens on a required port, and fails it once the port is reported as
 * closed. This covers a change of a route's port, which replaces no task. Returns true if it must not complete.
 */
export function handleUnservedPorts(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  rollout: Rollout,
  policy: UpdatePolicy,
): boolean {
  const { view } = builder;
  const tasks = snapshot.tasks.filter(({ isCurrent, isHealthy }) => isCurrent && isHealthy);
  const port = rollout.requiredPorts?.find((required) =>
    tasks.every(({ status }) => status?.ports?.open.includes(required) === false),
  );
  const task = tasks[0];
  if (port === undefined || task === undefined || policy.failureAction === "continue") return false;
  const reason =
    closedPortReason(task.status, [port]) ??
    (isProgressDeadlineExceeded(view, rollout, policy) ? `its node did not report on port ${port}` : undefined);
  if (reason !== undefined) failRollout(builder, snapshot, rollout, policy, `${view.taskName(task.record)}: ${reason}`);
  return true;
}

export function failureReason(view: ClusterView, task: EvaluatedTask | undefined): string {
  if (task?.status === undefined) return "too many of its tasks failed";
  const { record, status } = task;
  const exitCodeSuffix = status.exitCode === undefined ? "" : ` with exit code ${status.exitCode}`;
  const reason =
    stoppedListeningReason(task) ?? (status.reason === "" ? `an attempt ended${exitCodeSuffix}` : status.reason);
  return `${view.taskName(record)} on ${view.nodeName(record.nodeId)}: ${reason}`;
}

/**
 * Handles a failed rollout: the service returns to the last good version, or the rollout pauses until a user decides.
 */
export function failRollout(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  rollout: Rollout,
  policy: UpdatePolicy,
  reason: string,
  cause?: PauseCause,
): void {
  const { service } = snapshot;
  const { nowMs } = builder.view;
  const response = failureResponse(builder, snapshot, rollout, cause);
  if (response.kind === "pause") {
    if (response.mayChange === true && !isProgressDeadlineExceeded(builder.view, rollout, policy)) return;
    const state: RolloutState = service.isRollback ? "rollback_paused" : "paused";
    const pauseInfo = { previousState: rollout.state, atMs: nowMs, isManual: false, ...(cause && { cause }) };
    // Mark all earlier resume requests as handled, so that they do not end this pause.
    const handledRequests = {
      promotions: rollout.handledRequests?.promotions ?? 0,
      resumes: service.rolloutRequest?.resumes ?? 0,
    };
    builder.saveRollout(
      {
        ...rollout,
        ...(response.isDataNewer && { isDataNewer: true }),
        state,
        paused: pauseInfo,
        handledRequests,
        message: `paused: ${reason}${response.note}`,
      },
      reason,
    );
  } else {
    const warnings = [
      ...rollbackWarnings(snapshot.version.spec, response.version.spec),
      ...builder.view.migrationWarnings(service, response.version.version),
    ];
    const rollbackReason = [`version ${rollout.toVersion} failed: ${reason}`, ...warnings].join("; ");
    builder.steps.push({
      kind: "rollback",
      service,
      toVersion: response.version.version,
      atMs: nowMs,
      reason: rollbackReason,
    });
    for (const task of response.writers) builder.stopAtOnce(task, `version ${rollout.toVersion} failed`);
  }
  if (!service.isRollback || response.kind === "rollback") removeUnplacedTasks(builder, snapshot, rollout);
}

export function failureResponse(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  rollout: Rollout,
  cause?: PauseCause,
): FailureResponse {
  const { service } = snapshot;
  const action = chosenFailureActionOf(snapshot.version.spec);
  // A user's rollback has replaced a version that worked. One of davit has nowhere to go.
  const mayReturn = service.isRollback
    ? action === undefined && !service.isAutoRollback && rollout.wasHealthy === true
    : (action ?? "rollback") === "rollback";
  if (!mayReturn)
    return service.isAutoRollback === true ? afterFailedReturn(builder.view, snapshot) : { kind: "pause", note: "" };
  const version = builder.view.fallbackVersion(service, rollout);
  if (service.isRollback && version?.version !== rollout.fromVersion) return { kind: "pause", note: "" };
  if (version === undefined) return { kind: "pause", note: blockedRollbackNote(builder, snapshot, rollout) };
  return action === "rollback"
    ? { kind: "rollback", version, writers: [] }
    : defaultFailureResponse(builder.view, snapshot, rollout, version, cause);
}

/** Removes tasks of the failed version that still wait for a node. */
function removeUnplacedTasks(builder: PlanBuilder, { tasks }: ServiceSnapshot, { toVersion }: Rollout): void {
  for (const task of tasks) {
    const { specVersion, nodeId, desired } = task.record;
    if (specVersion !== toVersion || nodeId !== undefined || desired !== "running") continue;
    builder.stopGracefully(task, `version ${toVersion} failed`);
  }
}

/** Records progress if more slots are done or the total has changed. Returns true if it added a step. */
export function recordProgress(builder: PlanBuilder, rollout: Rollout, doneCount: number, total: number): boolean {
  const { progress } = rollout;
  if (doneCount <= (progress?.done ?? 0) && [0, total].includes(progress?.total ?? 0)) return false;
  const next: Rollout = { ...rollout, progress: { done: doneCount, total, atMs: builder.view.nowMs } };
  builder.steps.push({ kind: "progress", rollout: next });
  return true;
}

/** Whether the progress deadline has passed. A first deployment has no deadline and keeps trying. */
export function isProgressDeadlineExceeded(view: ClusterView, rollout: Rollout, policy: UpdatePolicy): boolean {
  if (rollout.fromVersion === undefined) return false;
  const lastProgressAtMs = rollout.progress?.atMs ?? rollout.promotedAtMs ?? rollout.startedAtMs;
  const batchDueAtMs = rollout.batchDoneAtMs === undefined ? 0 : rollout.batchDoneAtMs + policy.delayMs;
  return view.isDue(Math.max(lastProgressAtMs, batchDueAtMs) + progressDeadlineMs(policy));
}

/** Fails a rollout that made no progress, and reports what it was waiting for in `slots`. */
export function failOnProgressDeadline(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  rollout: Rollout,
  policy: UpdatePolicy,
  slots: readonly Slot[],
): void {
  const reason = noProgressReason(policy, `it waited for ${describeWait(builder.view, slots)}`);
  failRollout(builder, snapshot, rollout, policy, reason, "no_progress");
}

export function noProgressReason(policy: UpdatePolicy, cause: string): string {
  return `no progress for ${formatRoundedDuration(progressDeadlineMs(policy))}: ${cause}`;
}

/** Describes what a rollout is waiting for in these slots. */
function describeWait(view: ClusterView, slots: readonly Slot[]): string {
  const erring = slots.flatMap(({ active }) => active).find(({ record }) => servesWithErrors(record));
  if (erring !== undefined)
    return `${view.taskName(erring.record)} to answer its route as the old task did; it gives ${describeStatus(erring.status?.routeAnswer ?? 0)}`;
  const [task] = slots
    .flatMap((slot) => [...slot.active, ...slot.terminating])
    // Skip prepared tasks (created but not started): they only wait for their predecessor to stop.
    .filter((candidate) => !candidate.isHealthy && !isReadyToStart(candidate))
    .sort(({ record: a }, { record: b }) => b.createdAtMs - a.createdAtMs || (a.id < b.id ? -1 : 1));
  if (task === undefined) return slots.length === 1 ? "one slot" : `${slots.length} slots`;
  const { record, status, isActive } = task;
  const name = view.taskName(record);
  if (record.nodeId === undefined)
    return `a node for ${name}${record.waitReason === undefined ? "" : ` (${record.waitReason})`}`;
  const taskLabel = `${name} on ${view.nodeName(record.nodeId)}`;
  if (!isActive) return `${taskLabel} to stop`;
  const reason = status === undefined || status.reason === "" ? "" : `: ${status.reason}`;
  return `${taskLabel} to become healthy; it is ${status?.state ?? "assigned"}${reason}`;
}

/** Says why the previous version cannot run again, or nothing if it can. */
function blockedRollbackNote({ view }: PlanBuilder, { service }: ServiceSnapshot, rollout: Rollout): string {
  const [grants, removed] = [view.grantsToRollBack(service, rollout), view.removedNeedToRollBack(service, rollout)];
  const prefix = `; it cannot return to version ${rollout.fromVersion}`;
  if (grants.length > 0) return `${prefix}, which needs the grants ${renderGrants(grants)}`;
  return removed === undefined ? "" : `${prefix}, which needs the removed ${removed.kind} ${removed.name}`;
}
