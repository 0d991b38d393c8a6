// Decides what Docker's result for an image's HEALTHCHECK means, and when the agent runs that check too. Pure.

import type { TaskAssignment } from "#core/model/assignments.ts";
import type { EngineHealth } from "#ports/container-engine.ts";
import type { ObservedContainer, ProbeTarget, TaskRun } from "../base/types.ts";
import { DEFAULT_START_INTERVAL_MS, MAX_CHECK_WAIT_MS } from "./check-times.ts";

/** Whether all retries of Docker's check have failed, and no pause can have caused one of these failures. */
export function hasFailedUndisturbed(
  { status, failedChecks }: EngineHealth,
  { engineCheck }: ObservedContainer,
  undisturbedMs: number,
): boolean {
  if (status !== "unhealthy" || engineCheck === undefined) return false;
  const { retries, intervalMs, timeoutMs, startPeriodMs } = engineCheck;
  // A pause also ends Docker's start period.
  return failedChecks >= retries && undisturbedMs >= startPeriodMs + retries * (intervalMs + timeoutMs);
}

/** Returns the image's check while Docker's own result is of no use. */
export function imageCheckToRun(
  { hasPassedCheck }: TaskRun,
  { engineHealth, engineCheck, labels }: ObservedContainer,
): Pick<ProbeTarget, "health" | "hasPassed"> | undefined {
  if (engineHealth === undefined || engineCheck === undefined || engineHealth.status === "healthy") return undefined;
  const { argv, ...times } = engineCheck;
  const health = { ...times, probe: { kind: "command", argv }, startIntervalMs: DEFAULT_START_INTERVAL_MS } as const;
  // After a pause, Docker says "unhealthy" until a check passes, and would not report real failures. Each pause also
  // postpones its next check by a whole interval.
  if (engineHealth.status === "unhealthy") {
    const retries = Math.max(1, times.retries - engineHealth.failedChecks);
    return { health: { ...health, retries }, hasPassed: hasPassedCheck === true };
  }
  // Traefik waits for Docker's own result, so an update must not stop the old task before that.
  if (hasPassedCheck === true || Object.keys(labels).some((name) => name.startsWith("traefik."))) return undefined;
  // Docker runs the first check only after a whole interval. The agent runs it earlier, and counts only a success.
  return { health: { ...health, intervalMs: MAX_CHECK_WAIT_MS, startPeriodMs: 0, retries: Number.MAX_SAFE_INTEGER } };
}

/** Returns the task as if the image's check were its own, if the container was created so (see image-health.ts). */
export function withAdoptedCheck(task: TaskAssignment, { adoptedCheck }: ObservedContainer): TaskAssignment {
  if (adoptedCheck === undefined || task.stackIdleMs === undefined) return task;
  const { awaits: _awaits, ...rest } = task;
  return { ...rest, health: adoptedCheck };
}
