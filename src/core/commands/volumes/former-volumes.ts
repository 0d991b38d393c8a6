// Stops the tasks that wait for a volume which their service has left, after a restore of the coordinator. An update
// keeps an old task until the new one is prepared, so such a task would start as soon as the volume's hold ends. Pure.

import type { ServiceId } from "../../base/ids.ts";
import { templateMounts } from "../../facts/volumes/per-replica-volumes.ts";
import type { Change, Volume } from "../../model/records.ts";
import type { TaskTemplate } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { stepToChanges } from "../../plan/tasks/step.ts";

export type FormerVolumesInput = {
  readonly serviceId: ServiceId;
  /** The template of the service's newest version. Volumes that it mounts do not count as left. */
  readonly template: TaskTemplate;
  readonly hasLeft: (volume: Volume) => boolean;
  readonly nowMs: number;
};

export function stopTasksOnFormerVolumes(
  state: State,
  { serviceId, template, hasLeft, nowMs }: FormerVolumesInput,
): readonly Change[] {
  const formerNames = [...state.volume.values()]
    .filter((volume) => hasLeft(volume) && !templateMounts(template, volume))
    .map(({ name }) => name);
  if (formerNames.length === 0) return [];
  return [...state.task.values()].flatMap((task) => {
    const name = task.volumes.find((mounted) => formerNames.includes(mounted));
    if (task.serviceId !== serviceId || task.desired !== "running" || name === undefined) return [];
    const reason = `its service no longer uses ${name}`;
    return stepToChanges({ kind: "stop", taskId: task.id, atMs: nowMs, reason }, state);
  });
}
