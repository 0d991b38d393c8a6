// Tracks the obstacle that keeps an autoscaled service from having the right number of tasks: its `max` ("maximum"),
// full nodes ("room"), or missing measurements ("figures"). Decides when an obstacle has lasted long enough to be
// reported as a problem. Pure.

import type { ScalingObstacle } from "../model/records.ts";
import type { AutoscaleSpec } from "../model/services/service-spec.ts";
import type { ScalingDecision } from "./decide.ts";
import { describeDemand } from "./demand.ts";
import { TASKS_STARTING } from "./load.ts";

const REPORT_AFTER_MS = 600_000;
/**
 * An obstacle has ended when it was not seen for this long, so that a load that fluctuates around the limit is reported
 * as one problem and not as many.
 */
const ENDED_AFTER_MS = 60_000;

/** The times are of the coordinator's boot clock. */
export type TrackedObstacle = { readonly obstacle: ScalingObstacle; readonly sinceMs: number; readonly seenMs: number };

export function obstacleOf({ max }: AutoscaleSpec, decision: ScalingDecision): ScalingObstacle | undefined {
  const { demand, history, noRoomReason } = decision;
  const need = `it needs ${demand.tasks} tasks (${describeDemand(demand)})`;
  if (noRoomReason !== undefined) return { cause: "room", reason: `${need}, but ${noRoomReason}` };
  if (history.count >= max && demand.tasks > max) return { cause: "maximum", reason: `${need}, but its max is ${max}` };
  const missing = history.samples.at(-1)?.missing;
  return missing === undefined || missing === TASKS_STARTING ? undefined : { cause: "figures", reason: missing };
}

/** Resumes tracking an obstacle that is already reported, for example after a restart of the coordinator. */
export function resumeObstacle(obstacle: ScalingObstacle | undefined, nowMs: number): TrackedObstacle | undefined {
  return obstacle === undefined ? undefined : { obstacle, sinceMs: nowMs - REPORT_AFTER_MS, seenMs: nowMs };
}

export function trackObstacle(
  tracked: TrackedObstacle | undefined,
  present: ScalingObstacle | undefined,
  nowMs: number,
): TrackedObstacle | undefined {
  if (present !== undefined && present.cause === tracked?.obstacle.cause)
    return { obstacle: present, sinceMs: tracked.sinceMs, seenMs: nowMs };
  if (tracked !== undefined && nowMs - tracked.seenMs < ENDED_AFTER_MS) return tracked;
  return present === undefined ? undefined : { obstacle: present, sinceMs: nowMs, seenMs: nowMs };
}

export function obstacleToReport(tracked: TrackedObstacle | undefined): ScalingObstacle | undefined {
  return tracked !== undefined && tracked.seenMs - tracked.sinceMs >= REPORT_AFTER_MS ? tracked.obstacle : undefined;
}
