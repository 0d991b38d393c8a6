// Decides whether an attempt has failed at its start, and whether a new container may do better than the same one. A
// leftover PID file makes a program end at once, and some, such as Apache, do so with exit code 0. Has no side effects.

import type { TaskAssignment } from "#core/model/assignments.ts";
import { currentRestart } from "./base/restarted-container.ts";
import { type AttemptEnd, endAttempt } from "./base/transitions.ts";
import type { ObservedContainer, PlanInput, TaskRun } from "./base/types.ts";
import { hasCheck } from "./readiness/health.ts";
import { externalStopReason } from "./reasons.ts";

/** A program without a port or a check is ready after a second, but may need this long to reach its PID file. */
const START_MS = 30_000;
/** Exit code 0 after more than this time is rather that of a worker which was told to restart. */
const CLEAN_START_MS = 5_000;
/** A server may listen before it finds its PID file. It has failed at its start if it keeps ending that soon. */
const QUICK_EXITS_OF_A_SERVER = 3;
const SIGKILL_EXIT_CODE = 137;

/** Ends the attempt of a container that has run for `ranMs`. */
export function endStartedAttempt(
  run: TaskRun,
  assignment: TaskAssignment,
  { container, ranMs }: { readonly container: ObservedContainer; readonly ranMs: number },
  end: AttemptEnd,
  nowMs: number,
): TaskRun {
  const isOwnEnd = !end.interrupted && !wasEndedFromOutside(run, assignment, container);
  const isClean = end.state === "complete";
  const isExpected = isClean && (run.endsQuickly === true || mayComplete(run, assignment, container));
  if (!isOwnEnd || isExpected || hasGotThroughStart(run, assignment, container, ranMs))
    return endAttempt({ ...run, hasWorked: true }, assignment, end, nowMs);
  // If a new container ends like that, it is what the program does.
  const endsQuickly = isClean && currentRestart(run) === undefined;
  return endFailedStart(endsQuickly ? { ...run, endsQuickly } : run, assignment, end, nowMs);
}

/**
 * For a task that has worked, the new container belongs to the same restart: it starts at once and uses up no attempt,
 * so that a leftover file costs neither a further delay nor the only restart that the policy allows.
 */
export function endFailedStart(run: TaskRun, assignment: TaskAssignment, end: AttemptEnd, nowMs: number): TaskRun {
  if (currentRestart(run) === undefined || run.lackedDependency === true)
    return { ...endAttempt(run, assignment, end, nowMs), failedStart: "keeps" };
  if (run.hasWorked !== true) return { ...endAttempt(run, assignment, end, nowMs), failedStart: "triesNew" };
  const changes = { ...end.changes, hasExitedCleanly: true } as const;
  const failure =
    end.state === "complete" && ({ state: "failed", reason: "exit code 0 at its start", changes } as const);
  const ended = endAttempt(run, assignment, { ...end, ...failure, interrupted: true }, nowMs);
  return { ...ended, quickExits: run.quickExits, failedStart: "triesNewAtOnce" };
}

/** An exit that nobody has seen may be a reboot's, whatever its code. */
function wasEndedFromOutside(run: TaskRun, assignment: TaskAssignment, container: ObservedContainer): boolean {
  if (container.isExitUnobserved === true || run.shortage !== undefined) return true;
  if (run.failureReason !== undefined) return false;
  return container.exitCode === SIGKILL_EXIT_CODE || externalStopReason(container, assignment) !== undefined;
}

/** Under these policies exit code 0 is the end, as for a migration. Only a server is not meant to reach it. */
function mayComplete(run: TaskRun, assignment: TaskAssignment, container: ObservedContainer): boolean {
  const wasServer = hasListened(run) || (hasCheck(assignment, container) && run.hasPassedCheckBefore === true);
  return assignment.restart.condition !== "any" && !wasServer;
}

function hasGotThroughStart(
  run: TaskRun,
  assignment: TaskAssignment,
  container: ObservedContainer,
  ranMs: number,
): boolean {
  const isChecked = hasCheck(assignment, container);
  if (isChecked ? run.hasPassedCheck !== true : run.status.healthy === undefined) return false;
  const hasServed = isChecked || (assignment.awaits !== undefined && hasListened(run));
  return (
    ranMs >= (container.exitCode === 0 ? CLEAN_START_MS : START_MS) ||
    (hasServed && run.quickExits < QUICK_EXITS_OF_A_SERVER)
  );
}

export function hasListened({ status }: TaskRun): boolean {
  return (status.listeningPorts ?? []).length > 0 || status.isListening === true;
}

/** Whether a service of `depends_on` has tasks, and none of them is ready. One that is stopped or has ended has none. */
export function lacksDependency(
  { tasks, runs, nodeId, endpointsOf }: PlanInput,
  { dependsOn = [] }: TaskAssignment,
): boolean {
  return dependsOn.some((service) => {
    // After a reboot, the stored routes still call this node's tasks ready.
    const here = [...tasks.values()]
      .filter(({ serviceName, desired }) => serviceName === service && desired === "running")
      .map(({ taskId }) => runs.get(taskId)?.status)
      .filter((status) => status?.exhausted !== true)
      .map((status) => status?.healthy === true);
    const elsewhere = endpointsOf(service)
      .filter((endpoint) => endpoint.nodeId !== nodeId && endpoint.standing !== "out")
      .map(({ standing }) => standing === "in");
    return here.length + elsewhere.length > 0 && ![...here, ...elsewhere].includes(true);
  });
}
