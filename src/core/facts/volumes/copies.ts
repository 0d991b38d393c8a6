// Looks up the copies of a volume. A global service has a current copy on every node. Replicated services and jobs that
// mount the same volume must stay on the node where they wrote their own data: they are "tied" to that copy. Pure.

import type { NodeId, VolumeId } from "../../base/ids.ts";
import type { Service, Volume } from "../../model/records.ts";
import type { Copy, VolumePin } from "../../model/volumes/volume-pin.ts";
import { type State, versionKey } from "../../model/world.ts";
import { templateMounts } from "./per-replica-volumes.ts";

type Role = Copy["role"];
type CopyWith<Wanted extends Role> = Extract<Copy, { readonly role: Wanted }>;

/** Returns a pin without copies if the volume has none. */
export function pinOf({ volumePin }: Pick<State, "volumePin">, id: VolumeId): VolumePin {
  return volumePin.get(id) ?? { id, copies: [] };
}

export function copiesWith<Wanted extends Role>(
  pin: VolumePin | undefined,
  ...roles: readonly Wanted[]
): readonly CopyWith<Wanted>[] {
  return (pin?.copies ?? []).filter((copy): copy is CopyWith<Wanted> => roles.some((role) => role === copy.role));
}

export function nodesWith(pin: VolumePin | undefined, ...roles: readonly Role[]): readonly NodeId[] {
  return copiesWith(pin, ...roles).map(({ nodeId }) => nodeId);
}

export function copyOn<Wanted extends Role>(
  pin: VolumePin | undefined,
  nodeId: NodeId | undefined,
  ...roles: readonly Wanted[]
): CopyWith<Wanted> | undefined {
  return copiesWith(pin, ...roles).find((copy) => copy.nodeId === nodeId);
}

/** Returns the nodes that have data of davit under the volume's name, or are about to. */
export function holdersOf(pin: VolumePin | undefined): readonly NodeId[] {
  return nodesWith(pin, "current", "inactive");
}

/** Returns the nodes on which the current data must exist. */
export function createdNodesOf(pin: VolumePin | undefined): readonly NodeId[] {
  return copiesWith(pin, "current").flatMap(({ nodeId, presence }) => (presence === "planned" ? [] : nodeId));
}

/** Returns the nodes to which the volume's services are tied. Empty if only global services have used the volume. */
export function tiedNodesOf(pin: VolumePin | undefined): readonly NodeId[] {
  const current = copiesWith(pin, "current");
  const tied = current.filter(({ isTied }) => (pin?.isShared === true ? isTied : current.length === 1));
  return tied.map(({ nodeId }) => nodeId);
}

/** Returns the nodes whose data counts for placement and commands: the tied nodes, or else all with a current copy. */
export function dataNodesOf(pin: VolumePin | undefined): readonly NodeId[] {
  const tied = tiedNodesOf(pin);
  return tied.length === 0 ? nodesWith(pin, "current") : tied;
}

/** Whether the volume has had data, and no node has a current copy now. */
export function isWithoutCurrentCopy({ volumePin }: State, id: VolumeId): boolean {
  return volumePin.has(id) && nodesWith(volumePin.get(id), "current").length === 0;
}

/** Whether the current data no longer exists on its node. Copies that only a global service uses do not count. */
export function isDataMissing(pin: VolumePin | undefined): boolean {
  return copiesWith(pin, "current").some(
    ({ presence, isTied }) => presence === "missing" && (isTied === true || pin?.isShared !== true),
  );
}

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
