// Remembers the volumes that were removed while their data stayed on the nodes. A later volume with the same name gets
// that data: its services start on that node, or wait for it. Pure.

import { nodeName } from "../../facts/nodes/nodes.ts";
import { hasRecordedData } from "../../facts/volumes/blocked-volumes.ts";
import { holdersOf, pinOf } from "../../facts/volumes/copies.ts";
import { mountedVolumeName } from "../../facts/volumes/per-replica-volumes.ts";
import { keptDataOf, volumeExists, hasDriverSettings } from "../../facts/volumes/removed-volumes.ts";
import { listOf, putEntry } from "../../model/lists.ts";
import type { Change, Volume } from "../../model/records.ts";
import { type ServiceSpec, isNodeLocalVolume } from "../../model/services/service-spec.ts";
import type { RemovedVolumeWithData } from "../../model/volumes/volume-pin.ts";
import type { State } from "../../model/world.ts";
import { type Inventories, isMissingOnNode } from "../../volumes/inventory.ts";

/** `state` must be the state from before the volumes were removed. */
export function recordRemovedVolumesWithData(state: State, volumes: readonly Volume[]): readonly Change[] {
  const added = volumes.flatMap((volume) => {
    const { id, name, stack, external } = volume;
    const pin = pinOf(state, id);
    const [{ wasResetToEmpty }, nodeIds] = [pin, holdersOf(pin)];
    const owner = stack === undefined || external ? {} : { stack };
    const driver = hasDriverSettings(volume) ? ({ hasDriverSettings: true } as const) : {};
    return nodeIds.length === 0
      ? []
      : { name, ...owner, ...driver, ...(wasResetToEmpty && { wasResetToEmpty }), nodeIds };
  });
  return added.map((volume) => putEntry("removedVolume", volume));
}

/** Returns the removed volumes whose data may still exist, until a new volume of that name has got its node. */
export function remainingRemovedVolumesWithData(
  state: State,
  inventories: Inventories,
): readonly RemovedVolumeWithData[] {
  const needsNode = (volume: Volume): boolean => isNodeLocalVolume(volume) && !hasRecordedData(state, volume.id);
  return listOf(state, "removedVolume").filter(
    ({ name, nodeIds }) =>
      ![...state.volume.values()].some((volume) => volume.name === name && !needsNode(volume)) &&
      nodeIds.some((id) => state.node.has(id) && !isMissingOnNode(inventories, id, name)),
  );
}

/** Returns the names of the nodes with kept data under this name, or under the name of one of its per-replica volumes. */
export function nodesWithKeptData(state: State, name: string): readonly string[] {
  const matches = listOf(state, "removedVolume").filter((kept) =>
    [kept.name, kept.name.replace(/\.\d+$/, "")].includes(name),
  );
  return [...new Set(matches.flatMap(({ nodeIds }) => nodeIds))].map((id) => nodeName(state, id));
}

/** Returns the warning for a new volume whose name has kept data, or undefined if there is none. */
export function keptDataWarning(state: State, name: string): string | undefined {
  const nodes = (keptDataOf(state, name)?.nodeIds ?? []).map((id) => nodeName(state, id));
  const [node] = nodes;
  if (node === undefined || volumeExists(state, name)) return undefined;
  return `an earlier volume ${name} was removed without its data, which is still on ${nodes.join(", ")}. The service gets that data, so it runs only on ${node}. To start empty instead, run \`davit volume forget ${name}\``;
}

/** Returns the warnings for the per-replica volumes that the service creates with this number of replicas. */
export function keptReplicaDataWarnings(state: State, { template }: ServiceSpec, replicas: number): readonly string[] {
  return listOf(state, "removedVolume").flatMap(({ name }) => {
    const slot = Number(/\.(\d+)$/.exec(name)?.[1]);
    const isNeeded = template.container.mounts.some(
      (mount) =>
        mount.kind === "volume" && mount.perReplica && slot <= replicas && mountedVolumeName(mount, slot) === name,
    );
    return isNeeded ? (keptDataWarning(state, name) ?? []) : [];
  });
}
