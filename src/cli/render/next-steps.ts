// Says what the user can do with an update that is not over when a wait ends. Pure.

import type { ProgressView } from "../../contract/system.ts";

const STILL_MONITORED = "an early crash can still fail this update; --wait-monitor waits to see";

/** In a trial, the new tasks wait for their promotion. After a switch, the old tasks are kept for a rollback. */
export function nextSteps(progress: readonly ProgressView[]): readonly string[] {
  const hints = progress.flatMap(({ service, state, message }) => {
    if (state === "trial") return `${service}: ${message}. ${promotionHint(service)}`;
    return state === "switched" ? `${service}: ${message}. ${oldTasksHint(service)}` : [];
  });
  return progress.some(isMonitoredUpdate) ? [...hints, STILL_MONITORED] : hints;
}

/** A first version has nothing to go back to, and a completed migration cannot fail any more. */
function isMonitoredUpdate({ state, tasks }: ProgressView): boolean {
  return state === "watching" && tasks.some((task) => task.state === "running" && task.specVersion > 1);
}

function promotionHint(service: string): string {
  return `To continue, run davit rollout promote ${service}; to return to the old version, davit rollout abort ${service}`;
}

function oldTasksHint(service: string): string {
  return `To return to the old tasks, run davit rollout abort ${service}; to remove them now, davit rollout promote ${service}`;
}
