// Creates the run record (the agent's stored status of a task) for a task that has none: a new task, or a task of an
// agent that has lost its state files. Has no side effects.

import type { TaskId } from "../../../src/core/model/ids.ts";
import type { TaskStatus } from "../../../src/core/model/records.ts";
import { firstRun, isEnded, nextAttempt } from "./transitions.ts";
import { attemptOf, type PlanInput, type ObservedContainer, type TaskRun } from "./types.ts";

/**
 * Returns the run record, normally by adopting the task's newest container. If the coordinator's status is further
 * ahead, the record continues from that status instead. Otherwise a new attempt 1 would look outdated, and its results
 * would be ignored. If the coordinator has recorded the end of an attempt, that result is kept too: a second inspection
 * could differ, and the task's resources may already be reassigned.
 */
export function initialRun(input: PlanInput, taskId: TaskId, containers: readonly ObservedContainer[]): TaskRun {
  const newestContainer = containers.toSorted((a, b) => attemptOf(b) - attemptOf(a))[0];
  const knownStatus = input.knownStatusOf(taskId);
  const newRun = firstRun(taskId, input.bootId, input.nowMs);
  const isCoveredByKnownStatus = (attempt: number): boolean =>
    knownStatus !== undefined &&
    (attempt < knownStatus.attempt || (attempt === knownStatus.attempt && isEnded(knownStatus.state)));
  if (
    knownStatus !== undefined &&
    (newestContainer === undefined || isCoveredByKnownStatus(attemptOf(newestContainer)))
  )
    return fromKnownStatus(knownStatus, newRun, input);
  if (newestContainer === undefined) return newRun;
  return {
    ...newRun,
    status: { ...newRun.status, attempt: attemptOf(newestContainer), containerId: newestContainer.id },
  };
}

/**
 * Restores a run record from the coordinator's status. `exhausted` means that the task is not restarted. Otherwise the
 * status does not say when the next attempt is due, so it starts now.
 */
function fromKnownStatus(knownStatus: TaskStatus, newRun: TaskRun, { bootId, nowMs }: PlanInput): TaskRun {
  const run = { ...newRun, status: knownStatus };
  return isEnded(knownStatus.state) && !knownStatus.exhausted ? nextAttempt(run, bootId, nowMs) : run;
}
