// Finds the volumes that must change their node together, because a task needs all of its volumes on one node. Pure.

import type { NodeId } from "../base/ids.ts";
import { sidecarsByMainId } from "../facts/services/sidecars.ts";
import { sleepingMembersOf } from "../facts/stacks/sleeping-stacks.ts";
import { dataNodesOf, holdersOf, isGlobalService, nodesWith, pinOf, tiedNodesOf } from "../facts/volumes/copies.ts";
import { canMountTogether } from "../facts/volumes/per-replica-volumes.ts";
import { isMountedOnlyGlobally, isSharedWithGlobalService, mountsVolume } from "../facts/volumes/volume-users.ts";
import type { Service, Volume } from "../model/records.ts";
import { isJobMode } from "../model/services/service-spec.ts";
import { type State, volumeByName } from "../model/world.ts";
import { findSameMoment, type SameMoment } from "./same-moment.ts";

/**
 * Returns the volume and all volumes that must move with it because a service mounts both, sorted by name. Considers
 * only volumes whose data is on `dataNodeId`, or that have a stale or conflicting copy on `staleCopyNodeId`. Volumes
 * whose data was abandoned (`volume forget`) count only with `includesForgotten`.
 */
export function volumeGroupOf(
  state: State,
  volume: Volume,
  dataNodeId: NodeId,
  staleCopyNodeId?: NodeId,
  includesForgotten = false,
): readonly Volume[] {
  const group = new Set([volume]);
  const volumesOnNode = [...state.volume.values()].filter(({ id }) => {
    const pin = pinOf(state, id);
    const { isShared, conflict } = pin;
    const nodeIds = dataNodesOf(pin);
    const otherCopies = (conflict ?? isShared) === undefined ? nodesWith(pin, "inactive") : holdersOf(pin);
    const hasData = nodeIds.length === 1 || conflict !== undefined || (includesForgotten && nodeIds.length === 0);
    return nodeIds.includes(dataNodeId) || (hasData && otherCopies.some((nodeId) => nodeId === staleCopyNodeId));
  });
  const services = [...state.service.values()].filter(
    (service) => !isGlobalService(service) || isMountedOnlyGlobally(state, volume),
  );
  const sidecars = sidecarsByMainId(state);
  // A main service and its sidecars run on one node, so their volumes belong together too. So do those of a stack
  // that sleeps.
  const units = [
    ...services.map((service) => [service, ...(sidecars.get(service.id) ?? []).map((sidecar) => sidecar.service)]),
    ...sleepingMembersOf(state)
      .values()
      .map((members) => members.map(({ service }) => service)),
  ];
  const mounts = (unit: readonly Service[], candidate: Volume): boolean =>
    unit.some((service) => mountsVolume(state, service, candidate));
  // The loop also visits the volumes that it adds to the set.
  for (const member of group)
    for (const unit of units.filter((candidate) => mounts(candidate, member)))
      for (const other of volumesOnNode) if (mounts(unit, other) && canMountTogether(member, other)) group.add(other);
  return [...group].sort((a, b) => (a.name < b.name ? -1 : 1));
}

/**
 * Returns the volumes that must be reassigned to node `to`: this volume and those mounted together with it, except any
 * whose current data is already there. Restoring one volume may have left the group on different nodes. With
 * `includesForgotten`, it also returns those whose data was forgotten and that have an old copy on `to`.
 */
export function volumesToSwitch(
  state: State,
  volume: Volume,
  to: NodeId,
  includesForgotten = false,
): readonly Volume[] {
  if (isMountedOnlyGlobally(state, volume)) return [];
  const [from = to] = dataNodesOf(state.volumePin.get(volume.id)).filter((id) => id !== to);
  return volumeGroupOf(state, volume, from, to, includesForgotten).filter((member) => {
    const pin = pinOf(state, member.id);
    const nodeIds =
      pin.isShared && isSharedWithGlobalService(state, member) ? tiedNodesOf(pin) : nodesWith(pin, "current");
    return pin.conflict !== undefined || nodeIds.length !== 1 || nodeIds[0] !== to;
  });
}

/** Names the other volumes that go back to their data on the node if this volume, or this replaced data, is used there. */
export function otherVolumesToSwitch(state: State, used: Volume, to: NodeId): readonly string[] {
  const volume = volumeByName(state, used.originalName) ?? used;
  return volumesToSwitch(state, volume, to, volume === used).flatMap(({ id, name }) => (id === volume.id ? [] : name));
}

/** For replaced data, returns the replaced data of other volumes that belongs with it. */
export function sameMomentOf(state: State, replaced: Volume): SameMoment | undefined {
  if (replaced.originalName === undefined) return undefined;
  const [volumes, services] = [[...state.volume.values()], [...state.service.values()]];
  const isActive = ({ mode, stopped, idleReplicas }: Service): boolean =>
    !isJobMode(mode) &&
    stopped !== true &&
    (mode.kind !== "replicated" || mode.replicas > 0 || idleReplicas !== undefined);
  return findSameMoment(replaced.name, replaced.originalName, {
    volumeNames: volumes.map(({ name }) => name),
    servicesOf: (name) => {
      const volume = volumes.find((other) => other.name === name);
      return services.flatMap((service) => (volume && mountsVolume(state, service, volume) ? service.name : []));
    },
    isActive: (name) => services.some((service) => service.name === name && isActive(service)),
  });
}
