// Decides whether a task must never run at the same time as the task that it replaces. Pure.

import type { TaskTemplate } from "../model/service-spec.ts";

/** Whether the old task must stop before its replacement starts: both would write to one volume, or the task must never run twice. */
export function needsStopFirst(template: TaskTemplate): boolean {
  if (template.onLeaseLost === "stop") return true;
  return template.container.mounts.some((mount) => mount.kind === "volume" && !mount.readOnly);
}
