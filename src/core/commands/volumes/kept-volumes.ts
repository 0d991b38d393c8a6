// Remembers the volumes that were removed while their data stayed on the nodes. Such data is called "kept data". A
// later volume with the same name gets that data only on the same node, so placement prefers that node. On any other
// node the volume starts empty. So davit also warns when the user deploys or scales the service. Pure.

import { clusterOf, nodeName, isNodeAway } from "../../facts/nodes.ts";
import { mountedVolumeName } from "../../facts/per-replica-volumes.ts";
import type { Change, Volume } from "../../model/records.ts";
import { type ServiceSpec, isNodeLocalVolume } from "../../model/service-spec.ts";
import type { RemovedVolumeWithData } from "../../model/volume-pin.ts";
import type { State } from "../../model/world.ts";
import { type Inventories, isMissingOnNode } from "../../volumes/inventory.ts";
import { hasRecordedData } from "../../facts/blocked-volumes.ts";
import { keptDataOf, volumeExists, hasDriverSettings } from "../../facts/removed-volumes.ts";
import { holdersOf, pinOf } from "../../facts/copies.ts";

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
  if (added.length === 0) return [];
  const cluster = clusterOf(state);
  const others = (cluster.removedVolumesWithData ?? []).filter(({ name }) => !added.some((kept) => kept.name === name));
  return [{ op: "put", kind: "cluster", record: { ...cluster, removedVolumesWithData: [...others, ...added] } }];
}

/** Returns the removed volumes whose data may still exist, until a new volume of that name has got its node. */
export function remainingRemovedVolumesWithData(
  state: State,
  inventories: Inventories,
): readonly RemovedVolumeWithData[] {
  const needsNode = (volume: Volume): boolean => isNodeLocalVolume(volume) && !hasRecordedData(state, volume.id);
  return (clusterOf(state).removedVolumesWithData ?? []).filter(
    ({ name, nodeIds }) =>
      ![...state.volume.values()].some((volume) => volume.name === name && !needsNode(volume)) &&
      nodeIds.some((id) => state.node.has(id) && !isMissingOnNode(inventories, id, name)),
  );
}

/** Returns the names of the nodes with kept data under this name, or under the name of one of its per-replica volumes. */
export function nodesWithKeptData(state: State, name: string): readonly string[] {
  const [cluster] = state.cluster.values();
  const matches = (cluster?.removedVolumesWithData ?? []).filter((kept) =>
    [kept.name, kept.name.replace(/\.\d+$/, "")].includes(name),
  );
  return [...new Set(matches.flatMap(({ nodeIds }) => nodeIds))].map((id) => nodeName(state, id));
}

/** Returns the warning for a new volume whose name has kept data, or undefined if there is none. */
export function keptDataWarning(state: State, name: string): string | undefined {
  const nodeIds = keptDataOf(state, name)?.nodeIds ?? [];
  const nodes = nodeIds.map((id) => nodeName(state, id));
  const [node] = nodes;
  if (node === undefined || volumeExists(state, name)) return undefined;
  const isAvailable = nodeIds
    .slice(0, 1)
    .every((id) => state.node.get(id)?.availability === "active" && !isNodeAway(state, id));
  const outlook = isAvailable
    ? `The service gets that data if it can run on ${node}. On another node the volume starts empty`
    : `${node} takes no tasks now, so the volume starts EMPTY on another node`;
  return `an earlier volume ${name} was removed without its data, which is still on ${nodes.join(", ")}. ${outlook}; davit volume use ${name} --node ${node} then takes the service to the data`;
}

/** Returns the warnings for the per-replica volumes that the service creates with this number of replicas. */
export function keptReplicaDataWarnings(state: State, { template }: ServiceSpec, replicas: number): readonly string[] {
  const [cluster] = state.cluster.values();
  return (cluster?.removedVolumesWithData ?? []).flatMap(({ name }) => {
    const slot = Number(/\.(\d+)$/.exec(name)?.[1]);
    const isNeeded = template.container.mounts.some(
      (mount) =>
        mount.kind === "volume" && mount.perReplica && slot <= replicas && mountedVolumeName(mount, slot) === name,
    );
    return isNeeded ? (keptDataWarning(state, name) ?? []) : [];
  });
}
