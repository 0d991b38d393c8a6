// Defines the state transitions of a task's run record (its stored status). An attempt is one execution of the task's
// container. Within an attempt, the state only moves forward. A new attempt starts over with a higher number. In the
// record, `failureReason` is the failure for which the container must be stopped, `quickExits` counts consecutive short
// attempts, and `exhausted` means that no attempt follows. Has no side effects.

import type { TaskFailureCause } from "#contract/base/constants.ts";
import { stateRank } from "#core/assignments/merge-status.ts";
import type { TaskId } from "#core/base/ids.ts";
import { wasRestartedAfterCleanExit } from "#core/facts/services/restarts.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { TaskState, TaskStatus, DataCheck } from "#core/model/records.ts";
import { decideRetry, MAX_RETRY_TIMESTAMPS } from "./restart.ts";
import type { TaskRun } from "./types.ts";

const FINAL_STATES: ReadonlySet<TaskState> = new Set(["complete", "shutdown", "failed", "rejected", "remove"]);

/** Returns whether this is a final state of an attempt. */
export function isFinalState(state: TaskState): boolean {
  return FINAL_STATES.has(state);
}

/** Returns the run record for the first attempt of a newly assigned task. */
export function firstRun(taskId: TaskId, bootId: string, nowMs: number): TaskRun {
  const status: TaskStatus = {
    id: taskId,
    state: "accepted",
    stateAtMs: nowMs,
    attempt: 1,
    reason: "",
    exhausted: false,
  };
  return { status, bootId, attemptAtMs: nowMs, quickExits: 0, retriedAtMs: [] };
}

/** Returns the run record for the attempt that follows an ended attempt. */
export function nextAttempt(run: TaskRun, bootId: string, nowMs: number): TaskRun {
  const status: TaskStatus = {
    id: run.status.id,
    state: "accepted",
    stateAtMs: nowMs,
    attempt: run.status.attempt + 1,
    reason: run.status.reason,
    ...(run.status.failureCause === undefined ? {} : { failureCause: run.status.failureCause }),
    exhausted: false,
    ...(run.status.imageVolumes && { imageVolumes: run.status.imageVolumes }),
    ...(run.status.dataCheck && { dataCheck: run.status.dataCheck }),
    ...(run.status.listeningPorts && { listeningPorts: run.status.listeningPorts }),
    ...(run.status.interrupted === undefined ? {} : { interrupted: run.status.interrupted }),
    ...(wasRestartedAfterCleanExit(run.status) && { hasExitedCleanly: true }),
  };
  const counts = run.quickExits > 0 && run.failedStart !== "triesNewAtOnce";
  const retriedAtMs = counts ? [...run.retriedAtMs, nowMs].slice(-MAX_RETRY_TIMESTAMPS) : run.retriedAtMs;
  return {
    status,
    bootId,
    attemptAtMs: nowMs,
    quickExits: run.quickExits,
    retriedAtMs,
    ...((run.hasPassedCheckBefore ?? run.hasPassedCheck) && { hasPassedCheckBefore: true }),
    ...(run.hasOpenedRequiredPorts && { hasOpenedRequiredPorts: true }),
    ...(run.restarts && { restarts: run.restarts }),
    ...(run.kept && { kept: run.kept }),
    ...(run.hasWorked && { hasWorked: true }),
    ...(run.endsQuickly && { endsQuickly: true }),
  };
}

/**
 * Advances a run record to a state and applies `changes`. Returns the same object if that would move the state
 * backwards or change nothing, so that no update is reported.
 */
export function advanceRun(run: TaskRun, state: TaskState, nowMs: number, changes: Partial<TaskStatus> = {}): TaskRun {
  const { status } = run;
  if (stateRank(state) < stateRank(status.state)) return run;
  if (state !== status.state) return { ...run, status: { ...status, ...changes, state, stateAtMs: nowMs } };
  return isUnchanged(status, changes) ? run : { ...run, status: { ...status, ...changes } };
}

function isUnchanged(status: TaskStatus, changes: Partial<TaskStatus>): boolean {
  return Object.entries(changes).every(([key, value]) => status[key as keyof TaskStatus] === value);
}

export type AttemptEnd = {
  readonly state: "complete" | "failed" | "rejected";
  readonly reason: string;
  /** Default: `container_start` for a rejected attempt, otherwise `exit`. */
  readonly cause?: TaskFailureCause | undefined;
  readonly interrupted: boolean;
  readonly changes?: Partial<TaskStatus>;
};

/**
 * Ends an attempt and records whether and when it is retried. Clears the fields that apply only to a running attempt.
 */
export function endAttempt(run: TaskRun, assignment: TaskAssignment, end: AttemptEnd, nowMs: number): TaskRun {
  const succeeded = end.state === "complete";
  const isUnanswered = end.state === "rejected" && end.interrupted;
  const decision = decideRetry(run, {
    policy: assignment.restart,
    // A job whose container Docker was too slow to create has not run.
    runsOnce: (assignment.isJob && !isUnanswered) || end.changes?.isDone === true,
    succeeded,
    interrupted: end.interrupted,
    isUnanswered,
    nowMs,
  });
  const {
    failureReason: _failureReason,
    retryAtMs: _retryAtMs,
    postStarted: _postStarted,
    isLeaseExpired: _isLeaseExpired,
    ...rest
  } = advanceRun(run, end.state, nowMs, {
    ...end.changes,
    reason: end.reason,
    failureCause: end.cause ?? (end.state === "rejected" ? "container_start" : "exit"),
    ...(end.interrupted ? { interrupted: (run.status.interrupted ?? 0) + 1 } : {}),
  });
  const { healthy: _healthy, ports: _ports, ...status } = rest.status;
  if ("isLastAttempt" in decision) {
    const reason = [end.reason, decision.reason].filter((part) => part !== "").join("; ");
    return { ...rest, status: { ...status, exhausted: true, reason } };
  }
  return { ...rest, status, quickExits: decision.quickExitsInARow, retryAtMs: decision.retryAtMs };
}

/**
 * Marks an attempt as failed because its running container could not finish its startup. The planner then stops the
 * container.
 */
export function markStartFailed(run: TaskRun, reason: string): TaskRun {
  return { ...run, failureReason: reason, status: { ...run.status, reason } };
}

/**
 * Marks an unhealthy attempt as failed, and stores the probe's output. The planner then stops the
 * container.
 */
export function markUnhealthy(run: TaskRun, reason: string, probeOutput: string): TaskRun {
  return { ...run, failureReason: reason, status: { ...run.status, healthy: false, reason, probeAnswer: probeOutput } };
}

/** Records what an ended attempt has done to the data. A change by an earlier attempt stays. */
export function withDataCheck(run: TaskRun, dataCheck: DataCheck | undefined): TaskRun {
  const { dataCheck: earlier, ...status } = run.status;
  return earlier?.changedPath === undefined ? { ...run, status: { ...status, ...(dataCheck && { dataCheck }) } } : run;
}
