// Merges an agent's report into the stored status of a task. A status never moves backwards, even if reports arrive
// twice, late or out of order. Pure.

import { deepEqual } from "../base/canonical.ts";
import { TASK_STATES, type TaskState, type TaskStatus } from "../model/records.ts";

/** Returns a state's position in the task lifecycle. A status only moves forward. */
export function stateRank(state: TaskState): number {
  return TASK_STATES.indexOf(state);
}

/**
 * Returns the status to store, or undefined if the report is not newer than the stored status. Statuses are ordered by
 * attempt, then by state. If both are equal, the report wins, unless it changes nothing or would clear `exhausted`.
 */
export function mergeStatus(stored: TaskStatus | undefined, report: TaskStatus): TaskStatus | undefined {
  if (stored === undefined) return report;
  const reported: TaskStatus = { ...report, ...(stored.hasExitedCleanly && { hasExitedCleanly: true }) };
  // An agent that has lost its data may report too few attempts, or an earlier state. If the report says that the task
  // will not run again, record that anyway.
  if (reported.attempt <= stored.attempt && willNotRunAgain(reported) && !willNotRunAgain(stored))
    return stateRank(reported.state) >= stateRank(stored.state)
      ? { ...reported, attempt: stored.attempt }
      : { ...stored, exhausted: true };
  if (reported.attempt !== stored.attempt) return reported.attempt > stored.attempt ? reported : undefined;
  const rankDifference = stateRank(reported.state) - stateRank(stored.state);
  if (rankDifference > 0) return reported;
  // An agent that lost its data may report a different result. Keep the stored result, but record that the task will
  // not restart (`exhausted`).
  if (rankDifference < 0) return reported.exhausted && !stored.exhausted ? { ...stored, exhausted: true } : undefined;
  if (stored.exhausted && !reported.exhausted) return undefined;
  return hasSameDetails(stored, reported) ? undefined : reported;
}

/**
 * Whether the agent is behind what it has reported before, so that its next reports would be ignored. That happens if it
 * could not save an attempt, and has then restarted.
 */
export function hasLostAttempt(stored: TaskStatus | undefined, reported: TaskStatus): boolean {
  if (stored === undefined || willNotRunAgain(stored)) return false;
  const hasEnded = ({ state }: TaskStatus): boolean => stateRank(state) > stateRank("running");
  return reported.attempt === stored.attempt
    ? hasEnded(stored) && !hasEnded(reported)
    : reported.attempt < stored.attempt;
}

/** True if the task will not run again. `exhausted` means that its restart policy allows no further attempt. */
function willNotRunAgain({ state, exhausted }: TaskStatus): boolean {
  return state === "shutdown" || exhausted;
}

/**
 * Compares the fields that can change within one state. `limitsOf` is the spec version whose resource limits the
 * container has, and `unresizedTo` is the version whose limits could not be applied. `outage` is a failure that was
 * detected while the engine was down.
 */
function hasSameDetails(a: TaskStatus, b: TaskStatus): boolean {
  return (
    a.reason === b.reason &&
    a.exitCode === b.exitCode &&
    a.healthy === b.healthy &&
    deepEqual(a.ports, b.ports) &&
    deepEqual(a.imageVolumes, b.imageVolumes) &&
    deepEqual(a.dataObstacle, b.dataObstacle) &&
    a.isListening === b.isListening &&
    deepEqual(a.listeningPorts, b.listeningPorts) &&
    a.routeAnswer === b.routeAnswer &&
    deepEqual(a.frontReply, b.frontReply) &&
    a.hasImageCheck === b.hasImageCheck &&
    a.ignoresStopSignal === b.ignoresStopSignal &&
    a.cutConnections === b.cutConnections &&
    a.hasSkippedPortWait === b.hasSkippedPortWait &&
    a.isMonitored === b.isMonitored &&
    a.outage === b.outage &&
    a.startedAtMs === b.startedAtMs &&
    a.containerId === b.containerId &&
    a.keptContainer === b.keptContainer &&
    a.imageDigest === b.imageDigest &&
    a.limitsOf === b.limitsOf &&
    a.unresizedTo === b.unresizedTo &&
    a.exhausted === b.exhausted &&
    a.lastOutput === b.lastOutput &&
    a.probeAnswer === b.probeAnswer
  );
}
