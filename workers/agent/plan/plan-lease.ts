// Enforces the leases of tasks that must never run on two nodes at once. When a task's lease expires, its container is
// stopped, even if another operation for the task is in progress. The container is not started if the lease has expired
// or is about to expire. A lease is a time-limited permission to run, which the coordinator renews. No side effects.

import type { TaskAssignment } from "#core/model/assignments.ts";
import { isUp, type Operation, type PlanInput, type ObservedContainer, type TaskRun } from "./base/types.ts";
import { stopOperation } from "./task-operations.ts";

/**
 * The minimum remaining lease time for starting a container. Docker is slow, so with less time the container would be
 * stopped right after or even during its start.
 */
const START_MARGIN_MS = 5_000;

/**
 * Returns stop operations for containers whose lease has expired. Operations with the same `resourceKey` run one at a
 * time. So each stop gets its own `resourceKey`, and a hanging operation of the task cannot delay the stop.
 */
export function planLeaseExpiryStops(
  input: PlanInput,
  assignment: TaskAssignment,
  containers: readonly ObservedContainer[],
): readonly Operation[] {
  const { taskId, leaseMs } = assignment;
  if (leaseMs === undefined || input.leaseLeftMs(leaseMs) > 0) return [];
  return containers
    .filter((container) => isUp(container) && !input.stoppingContainerIds.has(container.id))
    .map((container) => ({
      ...stopOperation(taskId, container, leaseExpiredReason(leaseMs), assignment.container),
      resourceKey: `lease/${container.id}`,
    }));
}

/**
 * Returns why the task must wait for its lease or for the watchdog, or undefined if it may start. The watchdog kills
 * tasks with an expired lease even if the agent cannot.
 */
export function leaseWaitReason(
  input: Pick<PlanInput, "leaseLeftMs" | "watchdog">,
  { leaseMs }: TaskAssignment,
): string | undefined {
  if (leaseMs === undefined) return undefined;
  if (input.leaseLeftMs(leaseMs) <= START_MARGIN_MS)
    return `waits for its lease: no coordinator has confirmed it for ${leaseMs / 1_000} s`;
  const problem = input.watchdog.problem();
  return problem === undefined ? undefined : `waits for the watchdog of its node: ${problem}`;
}

/** Returns the status reason for a task if the watchdog has killed its current attempt. */
export function watchdogKillReason(
  { watchdog }: Pick<PlanInput, "watchdog">,
  { taskId, leaseMs }: TaskAssignment,
): string | undefined {
  if (leaseMs === undefined || !watchdog.hasKilled(taskId)) return undefined;
  return "the watchdog killed it, because its lease had expired or its host went to sleep";
}

/**
 * Returns the wall clock time at which the lease expires unless it is renewed. Returns undefined if the task has no
 * lease or it has already expired.
 */
export function leaseExpiresAtMs(input: PlanInput, { leaseMs }: TaskAssignment): number | undefined {
  if (leaseMs === undefined) return undefined;
  const remainingMs = input.leaseLeftMs(leaseMs);
  return remainingMs > 0 ? input.nowMs + remainingMs : undefined;
}

/** Returns the status reason for a task that was stopped because its lease expired. */
export function leaseExpiredReason(leaseMs: number): string {
  return `its lease has expired: no coordinator has confirmed it for ${leaseMs / 1_000} s`;
}

/**
 * Clears `run.isLeaseExpired` if the lease was renewed before the agent began to stop the container. A later exit then
 * counts as an ordinary exit of the task.
 */
export function clearLeaseExpiryIfRenewed(
  input: PlanInput,
  { leaseMs = 0 }: TaskAssignment,
  run: TaskRun | undefined,
  containers: readonly ObservedContainer[],
): TaskRun | undefined {
  if (run?.isLeaseExpired === undefined || input.leaseLeftMs(leaseMs) <= 0) return run;
  if (!containers.some((container) => isUp(container) && !input.stoppingContainerIds.has(container.id))) return run;
  const { isLeaseExpired: _isLeaseExpired, ...rest } = run;
  return rest;
}
