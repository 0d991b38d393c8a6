// Decides whether a new task must wait for an old task outside its slot (its position in its service). It waits for a
// task with a lease (a time-limited right to run) that uses a stale copy of its volume, or whose service was removed and
// deployed again. It also waits for the task of a removed service whose data it takes over. Pure.

import { serviceNameOf, templateOf } from "../../facts/services/tasks.ts";
import { isGlobalService, nodesWith, tiedNodesOf } from "../../facts/volumes/copies.ts";
import { localDataOf } from "../../facts/volumes/local-data.ts";
import { volumeNames } from "../../facts/volumes/per-replica-volumes.ts";
import type { Task } from "../../model/records.ts";
import type { TaskTemplate } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import type { ClusterUsage } from "../../place/cluster-usage.ts";
import type { PlacementRequest } from "../../place/placement-request.ts";

/** Whether the requested task must not be placed while `old` may run. */
export function blocksPlacement(state: State, usage: ClusterUsage, old: Task, request: PlacementRequest): boolean {
  return usesStaleVolumeData(usage, old, request) || isFromRemovedServiceOfSameName(state, old, request);
}

/**
 * Whether both tasks use a volume whose current data is not on the old task's node. This can happen after the volume's
 * second copy (on another node) becomes the current data, a backup is restored, or the data is abandoned.
 */
function usesStaleVolumeData(usage: ClusterUsage, old: Task, { template, slot, mode }: PlacementRequest): boolean {
  const shared = volumeNames(template, slot).filter((name) => old.volumes.includes(name));
  // A task of a global service uses the data on its own node, so every current copy counts.
  const isGlobal = old.boundNodeId !== undefined || isGlobalService({ mode });
  return usage
    .pinnedVolumesOf(shared)
    .some(
      (pin) =>
        !(pin.isShared && !isGlobal ? tiedNodesOf(pin) : nodesWith(pin, "current")).some((id) => id === old.nodeId),
    );
}

function isFromRemovedServiceOfSameName(state: State, old: Task, { serviceId, slot }: PlacementRequest): boolean {
  if (old.slot !== slot || state.service.has(old.serviceId)) return false;
  return serviceNameOf(old, state) === state.service.get(serviceId)?.name;
}

/** A task's data is known only from its version, and there are far fewer versions to read than tasks. */
export function tasksOfRemovedServices({ service, serviceVersion, task }: State): readonly Task[] {
  const isRemoved = ({ serviceId }: Pick<Task, "serviceId">): boolean => !service.has(serviceId);
  return serviceVersion.values().some(isRemoved) ? [...task.values()].filter(isRemoved) : [];
}

/**
 * Whether a service begins to write where `old`, the task of a removed service, does. That is how a service is renamed.
 * One that already runs on this data has shared it all along.
 */
export function handsOverData(state: State, old: Task, { serviceId, template }: PlacementRequest): boolean {
  const oldData = localDataOf(templateOf(state, old)?.container ?? { mounts: [] });
  const usesOldData = (one: TaskTemplate | undefined): boolean =>
    localDataOf(one?.container ?? { mounts: [] }).some(({ source }) => oldData.some((data) => data.source === source));
  const isSharing = (task: Task): boolean =>
    task.serviceId === serviceId &&
    task.desired === "running" &&
    task.nodeId !== undefined &&
    task.isPrepareOnly !== true &&
    usesOldData(templateOf(state, task));
  return usesOldData(template) && !state.task.values().some(isSharing);
}
