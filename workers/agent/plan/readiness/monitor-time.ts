// Reports whether a ready task of a new version has lived through its monitor time. Docker reports an exit only after it
// has cleaned up, which takes seconds on a busy host, so the coordinator's own clock would miss a late crash. Has no side
// effects.

import type { TaskAssignment } from "#core/model/assignments.ts";
import type { ObservedContainer, PlanInput, TaskRun } from "../base/types.ts";

export function planMonitorTime(
  { nowMs, isProcessAlive }: Pick<PlanInput, "nowMs" | "isProcessAlive">,
  { monitorMs }: TaskAssignment,
  run: TaskRun,
  { pid }: ObservedContainer,
): { readonly run: TaskRun; readonly wakeAtMs?: number } {
  const { isMonitored, ...status } = run.status;
  if (monitorMs === undefined) return { run: isMonitored ? { ...run, status } : run };
  const { monitoredUntilMs = nowMs + monitorMs } = run;
  if (nowMs < monitoredUntilMs) {
    const monitored = isMonitored
      ? run
      : { ...run, monitoredUntilMs, status: { ...status, isMonitored: true as const } };
    return { run: monitored, wakeAtMs: monitoredUntilMs };
  }
  return { run: isMonitored && (pid === undefined || isProcessAlive(pid)) ? { ...run, status } : run };
}
