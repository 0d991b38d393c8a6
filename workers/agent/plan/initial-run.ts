// Creates the run record (the agent's stored status of a task) for a task that has none: a new task, or a task of an
// agent that has lost its state files. Has no side effects.

import type { TaskId } from "#core/base/ids.ts";
import type { TaskStatus } from "#core/model/records.ts";
import { withRestartDone } from "./base/restarted-container.ts";
import { firstRun, isFinalState } from "./base/transitions.ts";
import { attemptOf, isUp, type PlanInput, type ObservedContainer, type TaskRun } from "./base/types.ts";
import { withRestart } from "./next-container.ts";

/**
 * Returns the run record, normally built from the task's newest container. The coordinator's status is used instead in
 * two cases. First, the coordinator may know of a later attempt (one run of the container). Starting again at attempt 1
 * would then look outdated, and the results would be ignored. Second, the coordinator may know that the container's
 * attempt has ended. Inspecting the container again could give a different result, and the task's resources may already
 * be reassigned.
 */
export function initialRun(input: PlanInput, taskId: TaskId, containers: readonly ObservedContainer[]): TaskRun {
  // The task may have returned to an older container.
  const latest = containers.toSorted((a, b) => Number(isUp(b)) - Number(isUp(a)) || attemptOf(b) - attemptOf(a))[0];
  const known = input.knownStatusOf(taskId);
  const newRun = firstRun(taskId, input.bootId, input.nowMs);
  const knowsAttemptEnded = (attempt: number): boolean =>
    known !== undefined && (attempt < known.attempt || (attempt === known.attempt && isFinalState(known.state)));
  if (known !== undefined && (latest === undefined || knowsAttemptEnded(attemptOf(latest))))
    return fromCoordinatorStatus(known, newRun, containers.find(({ id }) => id === known.containerId) ?? latest);
  if (latest === undefined) return newRun;
  return { ...newRun, status: { ...newRun.status, attempt: attemptOf(latest), containerId: latest.id } };
}

/**
 * Restores a run record from the coordinator's status. If the attempt has ended, the next attempt is due now, because
 * the status does not say when. No attempt follows if the status is marked `exhausted`.
 */
function fromCoordinatorStatus(status: TaskStatus, newRun: TaskRun, container: ObservedContainer | undefined): TaskRun {
  const { attemptAtMs: nowMs } = newRun;
  const isDue = isFinalState(status.state) && !status.exhausted;
  const run = { ...newRun, status, ...(isDue && { retryAtMs: nowMs }) };
  if (container?.startedAtMs === undefined || attemptOf(container) >= status.attempt) return run;
  const restarted = withRestart(run, container, container.startedAtMs);
  if (status.startedAtMs === undefined) return restarted;
  return container.id === status.containerId ? withRestartDone(restarted) : run;
}
