// Remembers the volumes that were removed without their data. A later volume with the same name gets that data if its
// task is placed on the same node, and otherwise starts empty, so a deployment must say so. Pure.

import { clusterOf } from "../../facts/nodes.ts";
import type { Change, Volume } from "../../model/records.ts";
import type { KeptVolume } from "../../model/volume-pin.ts";
import type { State } from "../../model/world.ts";
import { type Inventories, isAbsent } from "../../volume-history/inventory.ts";
import { nodeName } from "./volume-deletions.ts";

/** Call it with the state from before the removal of the volumes. */
export function recordKeptVolumes(state: State, volumes: readonly Volume[]): readonly Change[] {
  const added = volumes.flatMap(({ id, name }) => {
    const { nodeIds = [], staleNodeIds = [] } = state.volumePin.get(id) ?? {};
    return nodeIds.length + staleNodeIds.length === 0 ? [] : [{ name, nodeIds: [...nodeIds, ...staleNodeIds] }];
  });
  if (added.length === 0) return [];
  const cluster = clusterOf(state);
  const others = (cluster.keptVolumes ?? []).filter(({ name }) => !added.some((kept) => kept.name === name));
  return [{ op: "put", kind: "cluster", record: { ...cluster, keptVolumes: [...others, ...added] } }];
}

/** Returns the entries whose name no volume has taken, and whose data may still exist. */
export function remainingKeptVolumes(state: State, inventories: Inventories): readonly KeptVolume[] {
  return (clusterOf(state).keptVolumes ?? []).filter(
    ({ name, nodeIds }) =>
      ![...state.volume.values()].some((volume) => volume.name === name) &&
      nodeIds.some((id) => state.node.has(id) && !isAbsent(inventories, id, name)),
  );
}

/** Returns the names of the nodes with kept data under this name, or under the name of one of its per-replica volumes. */
export function nodesWithKeptData(state: State, name: string): readonly string[] {
  const [cluster] = state.cluster.values();
  const matches = (cluster?.keptVolumes ?? []).filter((kept) =>
    [kept.name, kept.name.replace(/\.\d+$/, "")].includes(name),
  );
  return [...new Set(matches.flatMap(({ nodeIds }) => nodeIds))].map((id) => nodeName(state, id));
}
