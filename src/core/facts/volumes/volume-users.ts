// Finds the services that mount a volume. Pure.

import type { Node, Service, Task, Volume } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { asksForNode } from "../nodes/node-constraints.ts";
import { specOf } from "../services/current-version.ts";
import { holdersOf, isGlobalService, isMountedByTyingService, pinOf } from "./copies.ts";
import { canMountTogether, declaredVolumeName, perReplicaVolumesOf, templateMounts } from "./per-replica-volumes.ts";
import { volumeReplicaOf } from "./volume-replicas.ts";

/**
 * True if the service's current version mounts the volume. A per-replica volume is normally mounted by the name of its
 * template (`declaredVolumeName`). Another stack can also mount it by its own full name.
 */
export function mountsVolume(state: State, service: Service, volume: Volume): boolean {
  return templateMounts(specOf(state, service).template, volume);
}

export function servicesMounting(state: State, volume: Volume): readonly Service[] {
  return [...state.service.values()].filter((service) => mountsVolume(state, service, volume));
}

/** Returns `servicesMounting` for a caller that asks about all volumes, which then need not search all services. */
export function indexMounts(state: State): (volume: Volume) => readonly Service[] {
  const mounts = [...state.service.values()].flatMap((service, order) =>
    specOf(state, service).template.container.mounts.flatMap((mount) =>
      mount.kind === "volume" ? { name: mount.volume, service, order } : [],
    ),
  );
  const byName = Map.groupBy(mounts, ({ name }) => name);
  return (volume) => {
    const found = [volume.name, declaredVolumeName(volume)].flatMap((name) => byName.get(name) ?? []);
    return [...new Set(found.sort((a, b) => a.order - b.order).map(({ service }) => service))];
  };
}

/** Returns the tasks that are meant to run, by the names of their volumes. */
export function runningTasksByVolume(state: State): ReadonlyMap<string, readonly Task[]> {
  const tasksByName = new Map<string, Task[]>();
  for (const task of state.task.values())
    for (const name of task.desired === "running" ? task.volumes : []) {
      const tasks = tasksByName.get(name) ?? [];
      tasks.push(task);
      tasksByName.set(name, tasks);
    }
  return tasksByName;
}

/**
 * Returns the services whose current version does not mount the volume, while a task of an earlier version still does.
 * That lasts as long as an update is paused.
 */
export function servicesWithOldTasksUsing(
  state: State,
  volume: Volume,
  tasks = runningTasksByVolume(state),
): readonly Service[] {
  const services = [volume, ...perReplicaVolumesOf(state, volume)]
    .flatMap(({ name }) => tasks.get(name) ?? [])
    .flatMap(({ serviceId }) => state.service.get(serviceId) ?? []);
  return [...new Set(services)].filter((service) => !mountsVolume(state, service, volume));
}

/**
 * Returns the services that mount the volume only in another of their stored versions, as after a rollback or after a
 * typo in the volume's name. The volume may have the newest data of such a service.
 */
export function formerServicesOf(state: State, volume: Volume): readonly Service[] {
  const services = [...state.serviceVersion.values()]
    .filter(({ spec }) => templateMounts(spec.template, volume))
    .flatMap(({ serviceId }) => state.service.get(serviceId) ?? []);
  return [...new Set(services)].filter((service) => !mountsVolume(state, service, volume));
}

/**
 * Whether the node may have data of the volume. Any node of the main site may. An edge node may if the volume's records
 * name it, or if a service that mounts the volume asks for it.
 */
export function mayHaveDataOf(state: State, volume: Volume, node: Node): boolean {
  if (node.edge === undefined) return true;
  if ([...holdersOf(pinOf(state, volume.id)), volumeReplicaOf(state, volume.id)?.nodeId].includes(node.id)) return true;
  return servicesMounting(state, volume).some((service) =>
    asksForNode(state, specOf(state, service).template.placement, node),
  );
}

/** Whether a global service mounts the volume, so that each node has separate data. */
export function isMountedByGlobalService(state: State, volume: Volume): boolean {
  return [...state.service.values()].some(
    (service) => isGlobalService(service) && mountsVolume(state, service, volume),
  );
}

/** Whether both a global service and another service mount the volume, and the other service needs one node's data. */
export function isSharedWithGlobalService(state: State, volume: Volume): boolean {
  return isMountedByGlobalService(state, volume) && isMountedByTyingService(state, volume);
}

export function isMountedOnlyGlobally(state: State, volume: Volume): boolean {
  return isMountedByGlobalService(state, volume) && !isSharedWithGlobalService(state, volume);
}

/** Returns the stacks with a service that mounts the volume. Undefined represents services without a stack. */
export function stacksMounting(state: State, volume: Volume): ReadonlySet<string | undefined> {
  return new Set(servicesMounting(state, volume).map(({ stack }) => stack));
}

/** Returns the volumes that a task mounts together with this one. */
export function mountedTogether(state: State, volume: Volume): readonly Volume["id"][] {
  const services = servicesMounting(state, volume);
  return [...state.volume.values()]
    .filter(
      (other) => canMountTogether(volume, other) && services.some((service) => mountsVolume(state, service, other)),
    )
    .map(({ id }) => id);
}
