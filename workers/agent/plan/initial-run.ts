// Creates the run record (the agent's stored status of a task) for a task that has none: a new task, or a task of an
// agent that has lost its state files. Has no side effects.

import type { TaskId } from "#core/base/ids.ts";
import type { TaskStatus } from "#core/model/records.ts";
import { firstRun, isFinalState, nextAttempt } from "./base/transitions.ts";
import { attemptOf, type PlanInput, type ObservedContainer, type TaskRun } from "./base/types.ts";

/**
 * Returns the run record, normally built from the task's newest container. The coordinator's status is used instead in
 * two cases. First, the coordinator may know of a later attempt (one run of the container). Starting again at attempt 1
 * would then look outdated, and the results would be ignored. Second, the coordinator may know that the container's
 * attempt has ended. Inspecting the container again could give a different result, and the task's resources may already
 * be reassigned.
 */
export function initialRun(input: PlanInput, taskId: TaskId, containers: readonly ObservedContainer[]): TaskRun {
  const newestContainer = containers.toSorted((a, b) => attemptOf(b) - attemptOf(a))[0];
  const coordinatorStatus = input.knownStatusOf(taskId);
  const newRun = firstRun(taskId, input.bootId, input.nowMs);
  const coordinatorKnowsAttemptEnded = (attempt: number): boolean =>
    coordinatorStatus !== undefined &&
    (attempt < coordinatorStatus.attempt ||
      (attempt === coordinatorStatus.attempt && isFinalState(coordinatorStatus.state)));
  if (
    coordinatorStatus !== undefined &&
    (newestContainer === undefined || coordinatorKnowsAttemptEnded(attemptOf(newestContainer)))
  )
    return fromCoordinatorStatus(coordinatorStatus, newRun, input);
  if (newestContainer === undefined) return newRun;
  return {
    ...newRun,
    status: { ...newRun.status, attempt: attemptOf(newestContainer), containerId: newestContainer.id },
  };
}

/**
 * Restores a run record from the coordinator's status. If the attempt has ended, the next attempt starts now, because
 * the status does not say when that attempt is due. No attempt follows if the status is marked `exhausted`.
 */
function fromCoordinatorStatus(coordinatorStatus: TaskStatus, newRun: TaskRun, { bootId, nowMs }: PlanInput): TaskRun {
  const run = { ...newRun, status: coordinatorStatus };
  return isFinalState(coordinatorStatus.state) && !coordinatorStatus.exhausted ? nextAttempt(run, bootId, nowMs) : run;
}
