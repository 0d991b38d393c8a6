// Decides whether a task must never run at the same time as the task that it replaces. Pure.

import type { TaskTemplate } from "../model/service-spec.ts";

/**
 * Whether the old task must stop before its replacement starts. This is the case if both would write to the same
 * volume, or if the task must never run in two places at the same time (`onLeaseLost` is "stop").
 */
export function needsStopFirst(template: TaskTemplate): boolean {
  if (template.onLeaseLost === "stop") return true;
  return template.container.mounts.some((mount) => mount.kind === "volume" && !mount.readOnly);
}
