// Classifies the exit of a container: the task's attempt (one run of its container) completed, failed, or was
// interrupted by the host or the engine. Has no side effects.

import { CLEAN_EXIT_MESSAGE, CLEAN_EXIT_RESTART_HINT } from "#core/facts/services/restarts.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { TaskStatus } from "#core/model/records.ts";
import { lostNetworkReason } from "./base/shared-network.ts";
import { endAttempt } from "./base/transitions.ts";
import type { PlanInput, ObservedContainer, TaskRun } from "./base/types.ts";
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
  const exitCode = container.exitCode ?? 0;
  const changes: Partial<TaskStatus> = {
    containerId: container.id,
    exitCode,
    ...(lastOutput === "" ? {} : { lastOutput }),
  };
  const stopReason =
    run.failureReason ??
    watchdogKillReason(input, assignment) ??
    (run.isLeaseExpired === undefined ? undefined : leaseExpiredReason(assignment.leaseMs ?? 0)) ??
    lostNetworkReason(input, assignment, container);
  if (stopReason !== undefined) {
    const interrupted = run.failureReason === undefined;
    const cause = run.status.healthy === false ? "health_check" : "exit";
    const end = { state: "failed", reason: stopReason, cause, interrupted, changes } as const;
    return endAttempt(run, assignment, end, input.nowMs);
  }
  const rebooted = run.bootId !== input.bootId;
  const mayBeExternalStop = EXTERNAL_STOP_EXIT_CODES.has(exitCode) && container.oomKilled !== true;
  if (exitCode === 0 && (assignment.isJob || !(rebooted || container.isExitUnobserved === true))) {
    const externalStop = externalStopReason(container, assignment);
    return endAttempt(
      run,
      assignment,
      {
        state: "complete",
        reason: assignment.isJob ? "" : (externalStop ?? cleanExitReason(assignment)),
        cause: externalStop === undefined ? "exit" : "external_stop",
        interrupted: false,
        changes: { containerId: container.id, exitCode },
      },
      input.nowMs,
    );
  }
  if (mayBeExternalStop && (rebooted || container.isExitUnobserved === true)) {
    const reason = rebooted ? "the host rebooted" : "it was stopped while the container engine or the agent was down";
    return endAttempt(run, assignment, { state: "failed", reason, interrupted: true, changes }, input.nowMs);
  }
  return endAttempt(
    run,
    assignment,
    { state: "failed", reason: exitReason(container, assignment), interrupted: false, changes },
    input.nowMs,
  );
}

function cleanExitReason({ restart }: TaskAssignment): string {
  return restart.condition === "any" ? CLEAN_EXIT_RESTART_HINT : CLEAN_EXIT_MESSAGE;
}
