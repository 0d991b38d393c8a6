// Drains the connections of a task that is shutting down: the task keeps running until it has no open connections or
// its drain time is over. No new connections arrive, because every node has already removed the task from the routes.
// After heavy traffic, connections that have just closed count as open too (see `ConnectionCounter`). Has no side
// effects.

import type { TaskAssignment } from "#core/model/assignments.ts";
import { type Operation, type PlanInput, type ObservedContainer, type TaskRun } from "./base/types.ts";

/**
 * The delay before connections are first counted. It is for a client that has just looked up the task's own address.
 * Other clients do not depend on it: a node waits for its unanswered attempts before it reports that it has removed
 * the task, and the ingress repeats a refused connection at another task.
 */
const IN_FLIGHT_MS = 100;
/** The maximum interval between counts. If a connection outlives the first counts, it is probably long-lived. */
const MAX_POLL_INTERVAL_MS = 1_000;

/** The count of the connections that the stop cuts may delay it by this much. */
const LAST_COUNT_MS = 500;

export type DrainPlan =
  /** Draining is not needed or has finished. `cutConnections` were still in use at the end of the drain time. */
  | { readonly kind: "done"; readonly cutConnections?: number }
  | {
      readonly kind: "draining";
      readonly run: TaskRun;
      readonly operations: readonly Operation[];
      readonly wakeAtMs: number;
    };

/**
 * Plans how to drain a task's container before it is stopped. Draining is skipped if the container is being stopped
 * because it failed (`run.failureReason` is set).
 */
export function planDrain(
  input: PlanInput,
  assignment: TaskAssignment,
  run: TaskRun,
  container: ObservedContainer,
): DrainPlan {
  const drainMs = assignment.drainMs ?? 0;
  if (drainMs === 0 || !input.canCountConnections || container.state !== "running" || run.failureReason !== undefined)
    return { kind: "done" };
  const { nowMs } = input;
  // A wall clock that was set back must not extend the drain time.
  const drainStartMs = Math.min(run.drainSinceMs ?? nowMs, nowMs);
  const endsAtMs = drainStartMs + drainMs;
  const lastCount = input.connections.get(assignment.taskId);
  const firstCountAtMs = drainStartMs + IN_FLIGHT_MS;
  if (lastCount?.open === 0 && lastCount.atMs >= firstCountAtMs) return { kind: "done" };
  if (nowMs >= endsAtMs + LAST_COUNT_MS) return { kind: "done" };
  if (lastCount !== undefined && lastCount.atMs >= endsAtMs)
    return { kind: "done", ...(lastCount.isUsed && { cutConnections: lastCount.open }) };
  if (nowMs >= endsAtMs && container.pid === undefined) return { kind: "done" };
  const drainingRun = { ...run, drainSinceMs: drainStartMs, status: { ...run.status, reason: drainReason(drainMs) } };
  const nextCountAtMs =
    lastCount === undefined || lastCount.atMs < firstCountAtMs
      ? firstCountAtMs
      : lastCount.atMs + pollIntervalMs(lastCount.atMs - drainStartMs);
  // If the next count is more than the longest interval away, the clock was set back. Count at once in that case.
  if (nowMs < endsAtMs && nextCountAtMs > nowMs && nextCountAtMs <= nowMs + MAX_POLL_INTERVAL_MS)
    return { kind: "draining", run: drainingRun, operations: [], wakeAtMs: Math.min(nextCountAtMs, endsAtMs) };
  const { taskId, address, ignoresIdleConnections } = assignment;
  const usedInPid = ignoresIdleConnections === true || nowMs >= endsAtMs ? container.pid : undefined;
  const countOperation: Operation = {
    kind: "countConnections",
    pool: "inspect",
    resourceKey: `drain/${taskId}`,
    taskId,
    address,
    ...(usedInPid !== undefined && { usedInPid }),
  };
  const wakeAtMs = nowMs < endsAtMs ? endsAtMs : endsAtMs + LAST_COUNT_MS;
  return { kind: "draining", run: drainingRun, operations: [countOperation], wakeAtMs };
}

/** The interval between counts grows with the time spent draining. */
function pollIntervalMs(drainedMs: number): number {
  return Math.min(drainedMs / 2, MAX_POLL_INTERVAL_MS);
}

function drainReason(drainMs: number): string {
  return `open connections have up to ${Math.round(drainMs / 1_000)} s to end`;
}
