// Finds the task with a lease that a new task must wait for, although the two are not in the same slot of one service.
// Either the old task uses data of a volume that was given up, or its service was removed and deployed again. Pure.

import { isGlobalService } from "../facts/tied-nodes.ts";
import { serviceNameOf } from "../facts/tasks.ts";
import type { Task } from "../model/records.ts";
import type { State } from "../model/world.ts";
import type { ClusterUsage } from "../place/cluster-usage.ts";
import { type PlacementRequest, volumeNames } from "../place/placement-request.ts";

/** Whether the requested task must not be placed while `old` may run. */
export function excludes(state: State, usage: ClusterUsage, old: Task, request: PlacementRequest): boolean {
  return usesOldData(usage, old, request) || isOfRemovedNamesake(state, old, request);
}

/** A volume's pin names the nodes with its current data. Promoting, restoring and forgetting change it. */
function usesOldData(usage: ClusterUsage, old: Task, { template, slot, mode }: PlacementRequest): boolean {
  const shared = volumeNames(template, slot).filter((name) => old.volumes.includes(name));
  // A task of a global service has its own node's data.
  const isGlobal = old.onlyNode !== undefined || isGlobalService({ mode });
  return usage
    .pinsOf(shared)
    .some(({ nodeIds, tiedNodeIds = nodeIds }) => !(isGlobal ? nodeIds : tiedNodeIds).some((id) => id === old.nodeId));
}

function isOfRemovedNamesake(state: State, old: Task, { serviceId, slot }: PlacementRequest): boolean {
  if (old.slot !== slot || state.service.has(old.serviceId)) return false;
  return serviceNameOf(old, state) === state.service.get(serviceId)?.name;
}
