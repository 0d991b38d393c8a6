// Lets an attempt wait while its data is not there, or is in use elsewhere. That is no failure, so it uses up no restarts,
// and the task starts by itself when the obstacle is gone. Has no side effects.

import type { DataWait, TaskRun } from "./base/types.ts";

/** A look costs a few system calls. */
const LOOK_AGAIN_MS = 2_000;

/** Records the result of the look that comes before a container is created or started. */
export function withDataWait(run: TaskRun, wait: DataWait | undefined, nowMs: number): TaskRun {
  if (wait !== undefined) {
    const isSame = run.status.reason === wait.reason && run.status.dataObstacle !== undefined;
    const status = isSame ? run.status : { ...run.status, reason: wait.reason, dataObstacle: wait.obstacle };
    return { ...run, status, dataLookAtMs: nowMs };
  }
  const { dataLookAtMs, ...rest } = run;
  const { dataObstacle: _obstacle, ...status } = run.status;
  return dataLookAtMs === undefined ? run : { ...rest, status: { ...status, reason: "" } };
}

/** Returns when to look again, or undefined if that is due. It is also due if the wall clock was set back. */
export function nextDataLookMs({ dataLookAtMs }: TaskRun, nowMs: number): number | undefined {
  if (dataLookAtMs === undefined || nowMs < dataLookAtMs) return undefined;
  return nowMs < dataLookAtMs + LOOK_AGAIN_MS ? dataLookAtMs + LOOK_AGAIN_MS : undefined;
}
