// Tells which container an attempt uses. A container's label has the number of the attempt that created it, and cannot
// change. So the run record lists the later attempts that have started it again. Has no side effects.

import { attemptOf, type ObservedContainer, type Restart, type TaskRun } from "./types.ts";

/** Returns undefined if the current attempt has a container of its own. */
export function currentRestart({ restarts, status }: TaskRun): Restart | undefined {
  const last = restarts?.at(-1);
  return last?.attempt === status.attempt ? last : undefined;
}

export function isCurrentContainer(run: TaskRun, container: ObservedContainer): boolean {
  return attemptOf(container) === (currentRestart(run)?.container ?? run.status.attempt);
}

export function currentContainer(
  run: TaskRun,
  containers: readonly ObservedContainer[],
): ObservedContainer | undefined {
  return containers.find((container) => isCurrentContainer(run, container));
}

/** Whether the current attempt is yet to start this container, whose exit is still that of an earlier attempt. */
export function awaitsRestart(run: TaskRun, container: ObservedContainer): boolean {
  const earlierStartMs = currentRestart(run)?.earlierStartMs;
  return (
    earlierStartMs !== undefined &&
    isCurrentContainer(run, container) &&
    container.state === "exited" &&
    container.startedAtMs === earlierStartMs
  );
}

/** Returns the record without the time that tells the container's earlier run from this one. */
export function withRestartDone(run: TaskRun): TaskRun {
  const { earlierStartMs, ...restart } = currentRestart(run) ?? {};
  if (earlierStartMs === undefined) return run;
  return { ...run, restarts: run.restarts?.with(-1, restart as Restart) ?? [] };
}

/** Whether Docker may still carry out a request to start the container again. */
export function mayBeStarting(run: TaskRun | undefined, container: ObservedContainer): boolean {
  return run?.status.state === "starting" && awaitsRestart(run, container);
}
