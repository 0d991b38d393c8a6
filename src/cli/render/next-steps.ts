// Says what the user can do with an update whose old and new tasks run side by side when a wait ends. Pure.

import type { ProgressView } from "../../contract/system.ts";

/** In a trial, the new tasks wait for their promotion. After a switch, the old tasks are kept for a rollback. */
export function nextSteps(progress: readonly ProgressView[]): readonly string[] {
  return progress.flatMap(({ service, state, message }) => {
    if (state === "trial") return `${service}: ${message}. ${promotionHint(service)}`;
    return state === "switched" ? `${service}: ${message}. ${oldTasksHint(service)}` : [];
  });
}

function promotionHint(service: string): string {
  return `To continue, run davit rollout promote ${service}; to return to the old version, davit rollout abort ${service}`;
}

function oldTasksHint(service: string): string {
  return `To return to the old tasks, run davit rollout abort ${service}; to remove them now, davit rollout promote ${service}`;
}
