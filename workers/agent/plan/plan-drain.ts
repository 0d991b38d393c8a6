// Drains the connections of a task that is shutting down: the task keeps running until it has no open connections or
// its drain time is over. It gets no new connections, because every node has already removed it from its routes. Has no
// side effects.

import type { TaskWork } from "../../../src/core/model/work.ts";
import { type Operation, type PlanInput, type SeenContainer, type TaskRun } from "./types.ts";

/**
 * The delay before connections are first counted. Connections that were in flight when the last node removed the task
 * arrive within this time, even on a slow link or a busy host.
 */
const IN_FLIGHT_MS = 250;
/** The maximum interval between counts. A connection that outlives the first counts is likely to be long-lived. */
const LAST_LOOK_MS = 1_000;

export type Drain =
  /** Draining is not needed or has finished. */
  | { readonly kind: "over" }
  | {
      readonly kind: "draining";
      readonly run: TaskRun;
      readonly operations: readonly Operation[];
      readonly wakeAtMs: number;
    };

/** Plans the draining that precedes the stop of a task's container. */
export function planDrain(input: PlanInput, work: TaskWork, run: TaskRun, container: SeenContainer): Drain {
  const drainMs = work.drainMs ?? 0;
  if (drainMs === 0 || !input.drains || container.state !== "running" || run.condemned !== undefined)
    return { kind: "over" };
  const { nowMs } = input;
  // A wall clock that was set back must not extend the drain time.
  const sinceMs = Math.min(run.drainSinceMs ?? nowMs, nowMs);
  const endsAtMs = sinceMs + drainMs;
  const seen = input.connections.get(work.taskId);
  const countsFromMs = sinceMs + IN_FLIGHT_MS;
  if (nowMs >= endsAtMs || (seen !== undefined && seen.open === 0 && seen.atMs >= countsFromMs))
    return { kind: "over" };
  const draining = { ...run, drainSinceMs: sinceMs, status: { ...run.status, reason: reasonOf(drainMs) } };
  const dueAtMs =
    seen === undefined || seen.atMs < countsFromMs ? countsFromMs : seen.atMs + pauseMs(seen.atMs - sinceMs);
  if (dueAtMs > nowMs && dueAtMs <= nowMs + LAST_LOOK_MS)
    return { kind: "draining", run: draining, operations: [], wakeAtMs: Math.min(dueAtMs, endsAtMs) };
  const { taskId, address } = work;
  const look: Operation = { kind: "countConnections", pool: "look", subject: `drain/${taskId}`, taskId, address };
  return { kind: "draining", run: draining, operations: [look], wakeAtMs: endsAtMs };
}

/** The interval between counts grows with the time spent draining. */
function pauseMs(drainedMs: number): number {
  return Math.min(drainedMs / 2, LAST_LOOK_MS);
}

function reasonOf(drainMs: number): string {
  return `open connections have up to ${Math.round(drainMs / 1_000)} s to end`;
}
