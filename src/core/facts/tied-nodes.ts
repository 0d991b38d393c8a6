// Finds the nodes that have a volume's data. A volume's pin (`VolumePin`) lists the nodes on which the volume exists.
// A global service creates the volume on every node. Replicated services and jobs that mount the same volume must stay
// on the node where they wrote their own data: they are "tied" to that node. Pure.

import type { NodeId } from "../model/ids.ts";
import type { Service, Volume } from "../model/records.ts";
import type { VolumePin } from "../model/volume-pin.ts";
import { type State, versionKey } from "../model/world.ts";
import { templateMounts } from "./per-replica-volumes.ts";

type PinnedNodes = Pick<VolumePin, "nodeIds" | "tiedNodeIds">;

export function isGlobalService({ mode }: Pick<Service, "mode">): boolean {
  return mode.kind === "global" || mode.kind === "global-job";
}

/** Whether the service's first task ties its volumes to a node. Global services and `davit run` do not. */
export function tiesVolumes(service: Service): boolean {
  return !isGlobalService(service) && service.oneOffSourceId === undefined;
}

/** Whether the volume is mounted by a service that must stay on the node that has its data. */
export function isMountedByTyingService(state: State, volume: Volume): boolean {
  return [...state.service.values()].filter(tiesVolumes).some(({ id, version }) => {
    const template = state.serviceVersion.get(versionKey(id, version))?.spec.template;
    return template !== undefined && templateMounts(template, volume);
  });
}

/** Returns the nodes to which the volume's services are tied. Empty if only global services have used the volume. */
export function tiedNodesOf({ nodeIds, tiedNodeIds }: PinnedNodes): readonly NodeId[] {
  return tiedNodeIds ?? (nodeIds.length === 1 ? nodeIds : []);
}

/** Returns the nodes whose data counts for placement and commands: the tied nodes, or else all nodes of the pin. */
export function dataNodesOf(pin: PinnedNodes | undefined): readonly NodeId[] {
  if (pin === undefined) return [];
  return pin.tiedNodeIds === undefined || pin.tiedNodeIds.length === 0 ? pin.nodeIds : pin.tiedNodeIds;
}

/** Returns the pin after a task was placed on a node, or the same object if nothing changes. */
export function pinAfterPlacement<Pin extends PinnedNodes>(pin: Pin, service: Service, nodeId: NodeId): Pin {
  const isPinned = pin.nodeIds.includes(nodeId);
  const nodeIds = isPinned ? pin.nodeIds : [...pin.nodeIds, nodeId];
  if (isGlobalService(service))
    return isPinned && pin.tiedNodeIds !== undefined ? pin : { ...pin, nodeIds, tiedNodeIds: tiedNodesOf(pin) };
  if (pin.nodeIds.length === 0) return { ...pin, nodeIds, ...(pin.tiedNodeIds && { tiedNodeIds: nodeIds }) };
  return tiesVolumes(service) && tiedNodesOf(pin).length === 0 ? { ...pin, tiedNodeIds: [nodeId] } : pin;
}

/** Returns the nodes on which a task is running with the volume. `isIncluded` filters the tasks by service. */
export function nodesUsingVolume(
  state: State,
  { name }: Volume,
  isIncluded?: (service: Service) => boolean,
): readonly NodeId[] {
  return [...state.task.values()].flatMap(({ id, serviceId, nodeId, desired, volumes }) => {
    if (nodeId === undefined || desired !== "running" || !volumes.includes(name)) return [];
    const service = state.service.get(serviceId);
    const isSelected = isIncluded === undefined || (service !== undefined && isIncluded(service));
    return isSelected && state.taskStatus.get(id)?.state === "running" ? [nodeId] : [];
  });
}
