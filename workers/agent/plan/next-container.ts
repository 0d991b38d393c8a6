// Chooses the container of a task's next attempt. It is the same one, with its files, unless that has failed at its
// start: a new one is then tried, because a leftover file may be the cause. If the new one fails too, the files were
// not the cause, and the task returns to the old one. Has no side effects.

import { hasLostAttempt } from "#core/assignments/merge-status.ts";
import { optionalField } from "#core/base/optional-field.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { isServerlessFunction } from "#core/model/functions/function.ts";
import { isProgram } from "#core/model/services/program.ts";
import { awaitsRestart, currentContainer, currentRestart, isCurrentContainer } from "./base/restarted-container.ts";
import { ADDRESS_LABEL, findMain, MAIN_CONTAINER_LABEL } from "./base/shared-network.ts";
import { nextAttempt } from "./base/transitions.ts";
import { attemptOf, isUp, type ObservedContainer, type PlanInput, type TaskRun } from "./base/types.ts";

/** Only logs need the older entries. Lines from before them count for the attempt that created the container. */
const MAX_LISTED_RESTARTS = 50;

/** Each attempt of a job starts afresh. The containers of programs and functions have no files of their own. */
function keepsItsContainer({ isJob, container }: TaskAssignment): boolean {
  return !isJob && !isProgram(container) && !isServerlessFunction(container);
}

/** Returns the run record for the attempt that follows an ended one. */
export function beginNextAttempt(
  { bootId, nowMs }: PlanInput,
  assignment: TaskAssignment,
  ended: TaskRun,
  containers: readonly ObservedContainer[],
): TaskRun {
  const usable = containers.filter((one) => one.startedAtMs !== undefined && (one.state === "exited" || isUp(one)));
  const last = currentContainer(ended, usable);
  const wasStarted = last === undefined || !awaitsRestart(ended, last);
  const next = nextAttempt(wasStarted ? ended : withoutRestart(ended), bootId, nowMs);
  if (!keepsItsContainer(assignment)) return next;
  const replaced = usable.find((container) => attemptOf(container) === ended.replaced?.container);
  if (replaced !== undefined && (last === undefined || ended.failedStart !== undefined))
    return withRestart({ ...next, ...optionalField("limits", ended.replaced?.limits) }, replaced, nowMs);
  if (last === undefined) return next;
  // Only a new container gets the limits that Docker has refused for this one.
  if (ended.refusedLimits !== undefined) return withKept(next, last);
  if (ended.failedStart !== "triesNew" && ended.failedStart !== "triesNewAtOnce")
    // A user may have started it already.
    return withRestart(
      { ...next, ...optionalField("limits", ended.limits) },
      last,
      Math.min(ended.status.stateAtMs, nowMs),
    );
  return {
    ...withKept(next, last),
    replaced: { container: attemptOf(last), ...optionalField("limits", ended.limits) },
  };
}

/**
 * Renumbers a running attempt whose reports the coordinator would ignore. An agent with a full disk reports attempts
 * that it cannot save, and uses their numbers again after its own restart.
 */
export function withUnusedAttemptNumber(
  { knownStatusOf, nowMs }: PlanInput,
  run: TaskRun,
  container: ObservedContainer,
): TaskRun {
  const known = knownStatusOf(run.status.id);
  if (run.status.state !== "running" || known === undefined || !hasLostAttempt(known, run.status)) return run;
  return withRestart({ ...run, status: { ...run.status, attempt: known.attempt + 1 } }, container, nowMs);
}

/** `sinceMs` lies between the container's last exit and its next start. */
export function withRestart(run: TaskRun, container: ObservedContainer, sinceMs: number): TaskRun {
  const { restarts = [], status } = run;
  const restart = {
    attempt: status.attempt,
    container: attemptOf(container),
    // If the clock was set back, the logs of two attempts must not overlap.
    sinceMs: Math.max(sinceMs, restarts.at(-1)?.sinceMs ?? 0),
    ...(!isUp(container) && optionalField("earlierStartMs", container.startedAtMs)),
  };
  return { ...run, restarts: [...restarts, restart].slice(-MAX_LISTED_RESTARTS) };
}

/** A leftover file can return at each crash, so only the first and the last replaced container stay. */
function withKept(run: TaskRun, container: ObservedContainer): TaskRun {
  const kept = [...new Set([...(run.kept ?? []).slice(0, 1), attemptOf(container)])];
  return { ...run, kept, status: { ...run.status, keptContainer: container.name } };
}

function withoutRestart(run: TaskRun): TaskRun {
  const { limits: _limits, ...rest } = run;
  return { ...rest, restarts: run.restarts?.slice(0, -1) ?? [] };
}

/**
 * Gives the attempt a container of its own if the one that it is yet to start is gone, or was made for another address
 * or another main container. Docker cannot change these.
 */
export function withUsableContainer(
  input: PlanInput,
  assignment: TaskAssignment,
  run: TaskRun,
  containers: readonly ObservedContainer[],
): TaskRun {
  if (currentRestart(run) === undefined || run.status.containerId !== undefined) return run;
  const container = currentContainer(run, containers);
  if (container === undefined || container.state === "dead") return withoutRestart(run);
  const { [ADDRESS_LABEL]: address = assignment.address, [MAIN_CONTAINER_LABEL]: mainId } = container.labels;
  const fits = address === assignment.address && (findMain(input, assignment)?.container.id ?? mainId) === mainId;
  return fits || !awaitsRestart(run, container) ? run : withKept(withoutRestart(run), container);
}

/**
 * Returns a stopped container of an earlier attempt that can be removed. Beside the kept ones the newest stays, so that
 * the last failure can still be examined with Docker.
 */
export function containerToRemove(
  run: TaskRun,
  containers: readonly ObservedContainer[],
): ObservedContainer | undefined {
  return earlierContainers(run, containers).find(
    (container, index) => index > 0 && run.kept?.includes(attemptOf(container)) !== true,
  );
}

/** Returns the stopped containers that the current attempt does not use, newest first. */
export function earlierContainers(
  run: TaskRun,
  containers: readonly ObservedContainer[],
): readonly ObservedContainer[] {
  return containers
    .filter((container) => !isCurrentContainer(run, container) && !isUp(container) && container.state !== "removing")
    .toSorted((a, b) => attemptOf(b) - attemptOf(a));
}
