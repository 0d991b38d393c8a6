// Classifies the exit of a container: the task's attempt (one run of its container) completed, failed, or was
// interrupted by the host or the engine. Has no side effects.

import {
  CLEAN_EXIT_MESSAGE,
  CLEAN_EXIT_RESTART_HINT,
  DONE_MESSAGE,
  MAX_ONE_TIME_RUN_MS,
} from "#core/facts/services/restarts.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { TaskStatus } from "#core/model/records.ts";
import { lostNetworkReason } from "./base/shared-network.ts";
import { type AttemptEnd, endAttempt } from "./base/transitions.ts";
import type { PlanInput, ObservedContainer, TaskRun } from "./base/types.ts";
import { endStartedAttempt, hasListened } from "./failed-start.ts";
import { leaseExpiredReason, watchdogKillReason } from "./plan-lease.ts";
import { exitReason, externalStopReason } from "./reasons.ts";

/**
 * The exit codes of a container that Docker or the host has stopped. They include 0, for a container that handles
 * SIGTERM, and 255, for an exit that Docker did not observe.
 */
const EXTERNAL_STOP_EXIT_CODES: ReadonlySet<number> = new Set([0, 137, 143, 255]);

/**
 * Ends the attempt of an exited container. `run.failureReason` holds the failure reason if the agent itself stopped the
 * container. `run.isLeaseExpired` is set if the agent stopped the container because the task's lease expired. The lease
 * is the node's time-limited right to run the task, which heartbeats renew.
 */
export function endAttemptOnExit(
  input: PlanInput,
  assignment: TaskAssignment,
  run: TaskRun,
  container: ObservedContainer,
  lastOutput: string,
): TaskRun {
  const { startedAtMs = input.nowMs, finishedAtMs = input.nowMs } = container;
  const ranMs = finishedAtMs - startedAtMs;
  const end = classifyExit(input, assignment, run, container, lastOutput);
  // A worker may need long to finish its job after a signal.
  if (end.state !== "complete" || container.signal !== undefined || !isDone(assignment, run, ranMs))
    return endStartedAttempt(run, assignment, { container, ranMs }, end, input.nowMs);
  const done = { ...end, reason: DONE_MESSAGE, changes: { ...end.changes, isDone: true } } as const;
  return endAttempt(run, assignment, done, input.nowMs);
}

/** Failed starts do not count as runs, because a script often starts before its database. */
function isDone({ mayFinish }: TaskAssignment, run: TaskRun, ranMs: number): boolean {
  const isFirstRun = run.hasWorked !== true && run.status.hasExitedCleanly !== true;
  return mayFinish === true && isFirstRun && ranMs <= MAX_ONE_TIME_RUN_MS && !hasListened(run);
}

function classifyExit(
  input: PlanInput,
  assignment: TaskAssignment,
  run: TaskRun,
  container: ObservedContainer,
  lastOutput: string,
): AttemptEnd {
  const exitCode = container.exitCode ?? 0;
  const changes: Partial<TaskStatus> = {
    containerId: container.id,
    exitCode,
    ...(lastOutput === "" ? {} : { lastOutput }),
  };
  if (run.shortage !== undefined && run.failureReason !== undefined) {
    // A task that has no attempts left would be replaced, and fill the next node's disk.
    const isDisk = run.shortage === "disk";
    const cause = isDisk ? "disk_full" : "host_memory";
    return { state: "failed", reason: run.failureReason, cause, interrupted: isDisk, changes };
  }
  const stopReason =
    run.failureReason ??
    watchdogKillReason(input, assignment) ??
    (run.isLeaseExpired === undefined ? undefined : leaseExpiredReason(assignment.leaseMs ?? 0)) ??
    lostNetworkReason(input, assignment, run, container);
  if (stopReason !== undefined) {
    const interrupted = run.failureReason === undefined;
    const cause = run.status.healthy === false ? "health_check" : "exit";
    return { state: "failed", reason: stopReason, cause, interrupted, changes };
  }
  const rebooted = run.bootId !== input.bootId;
  const mayBeExternalStop = EXTERNAL_STOP_EXIT_CODES.has(exitCode) && container.oomKilled !== true;
  if (exitCode === 0 && (assignment.isJob || !(rebooted || container.isExitUnobserved === true))) {
    const externalStop = externalStopReason(container, assignment);
    return {
      state: "complete",
      reason: assignment.isJob ? "" : (externalStop ?? cleanExitReason(assignment)),
      cause: externalStop === undefined ? "exit" : "external_stop",
      interrupted: false,
      changes: { containerId: container.id, exitCode },
    };
  }
  if (mayBeExternalStop && (rebooted || container.isExitUnobserved === true)) {
    const reason = rebooted ? "the host rebooted" : "it was stopped while the container engine or the agent was down";
    return { state: "failed", reason, interrupted: true, changes };
  }
  const isHostMemory = container.oomKilled === true && assignment.resources.limits.memoryBytes === 0;
  const cause = isHostMemory ? "host_memory" : "exit";
  return { state: "failed", reason: exitReason(container, assignment), cause, interrupted: false, changes };
}

function cleanExitReason({ restart }: TaskAssignment): string {
  return restart.condition === "any" ? CLEAN_EXIT_RESTART_HINT : CLEAN_EXIT_MESSAGE;
}
