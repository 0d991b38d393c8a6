// Keeps the HEALTHCHECK of an image from running more often than a Compose file could ask for. Docker runs each check
// outside the container's CPU limit, so an image could otherwise keep the node's Docker busy. Pure.

import { MIN_HEALTH_DURATION_MS } from "#contract/base/constants.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { EngineImage } from "#ports/container-engine.ts";

/** Returns the task with an override for each interval of the image that is too short, unless the task has its own. */
export function withMinimumIntervals(task: TaskAssignment, intervals: EngineImage["healthIntervals"]): TaskAssignment {
  const { health, imageCheck = [] } = task;
  if (health.probe.kind !== "image" || intervals === undefined) return task;
  // Zero means Docker's default.
  const raised = (["intervalMs", "startIntervalMs"] as const).filter(
    (name) => !imageCheck.includes(name) && intervals[name] !== 0 && intervals[name] < MIN_HEALTH_DURATION_MS,
  );
  if (raised.length === 0) return task;
  const minimums = Object.fromEntries(raised.map((name) => [name, MIN_HEALTH_DURATION_MS]));
  return { ...task, health: { ...health, ...minimums }, imageCheck: [...imageCheck, ...raised] };
}
