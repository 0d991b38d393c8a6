// Creates the run record for a task that has none: a new task, or a task of an agent that has lost its state files. Has
// no side effects.

import type { TaskId } from "../../../src/core/model/ids.ts";
import type { TaskStatus } from "../../../src/core/model/records.ts";
import { firstRun, isEnded, nextAttempt } from "./transitions.ts";
import { attemptOf, type PlanInput, type ObservedContainer, type TaskRun } from "./types.ts";

/**
 * Adopts the task's newest container, unless the coordinator's status is further ahead. In that case the record
 * continues from that status, because a new attempt 1 would look outdated and its results would be ignored. An ended
 * attempt that the coordinator has recorded also stays as it is: a second inspection could give a different result, and
 * the task's resources may already be reassigned.
 */
export function initialRun(input: PlanInput, taskId: TaskId, containers: readonly ObservedContainer[]): TaskRun {
  const newest = containers.toSorted((a, b) => attemptOf(b) - attemptOf(a))[0];
  const knownStatus = input.knownStatusOf(taskId);
  const first = firstRun(taskId, input.bootId, input.nowMs);
  const isCoveredByKnownStatus = (attempt: number): boolean =>
    knownStatus !== undefined &&
    (attempt < knownStatus.attempt || (attempt === knownStatus.attempt && isEnded(knownStatus.state)));
  if (knownStatus !== undefined && (newest === undefined || isCoveredByKnownStatus(attemptOf(newest))))
    return fromKnownStatus(knownStatus, first, input);
  if (newest === undefined) return first;
  return { ...first, status: { ...first.status, attempt: attemptOf(newest), containerId: newest.id } };
}

/**
 * Restores a run record from the coordinator's status. That status shows whether another attempt follows, but not when,
 * so it starts now.
 */
function fromKnownStatus(knownStatus: TaskStatus, first: TaskRun, { bootId, nowMs }: PlanInput): TaskRun {
  const run = { ...first, status: knownStatus };
  return isEnded(knownStatus.state) && !knownStatus.exhausted ? nextAttempt(run, bootId, nowMs) : run;
}
