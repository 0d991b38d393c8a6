// Decides whether a task must never run at the same time as the task that it replaces. Pure.

import { isWritableVolume } from "../../model/services/mounts.ts";
import type { TaskTemplate } from "../../model/services/service-spec.ts";

/**
 * Whether the old task must stop before its replacement starts. This is the case if both would write to the same
 * volume, or if the task must never run in two places at the same time (`onLeaseLost` is "stop"). Other data
 * decides only the default order, which a Compose file can overrule.
 */
export function needsStopFirst(template: TaskTemplate): boolean {
  return stopFirstReason(template) !== undefined;
}

export function stopFirstReason({ onLeaseLost, container }: TaskTemplate): string | undefined {
  if (onLeaseLost === "stop") return "it must never run twice";
  const volume = container.mounts.find(isWritableVolume);
  return volume && `it can write to ${volume.target}`;
}
