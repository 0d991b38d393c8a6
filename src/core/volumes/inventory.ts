// Defines inventories, the lists of volumes that nodes report, and detects when an inventory is out of date. Pure.

import type { NodeId } from "../base/ids.ts";
import { isKeptFromStarting } from "../facts/services/tasks.ts";
import { hadHistoryOn } from "../facts/volumes/blocked-volumes.ts";
import { createdNodesOf, isDataMissing, nodesUsingVolume, nodesWith } from "../facts/volumes/copies.ts";
import { unfinishedMovesOf } from "../facts/volumes/staging-volumes.ts";
import { volumeReplicaOf } from "../facts/volumes/volume-replicas.ts";
import type { State } from "../model/world.ts";
import type { StoredVolume } from "../protocol/volume-store-calls.ts";

/** The volumes of a node by name. Undefined if its agent is too old to list them. */
export type Inventory = ReadonlyMap<string, StoredVolume> | undefined;
/** The current inventories of the nodes that have answered. */
export type Inventories = ReadonlyMap<NodeId, Inventory>;

/** The data that one node has under a volume's name. */
export type DataCopy = StoredVolume & { readonly nodeId: NodeId };

export function copiesOf(inventories: Inventories, name: string): readonly DataCopy[] {
  return [...inventories]
    .flatMap(([nodeId, inventory]) => {
      const stored = inventory?.get(name);
      return stored === undefined ? [] : [{ ...stored, nodeId }];
    })
    .sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1));
}

/** Whether the node has listed its volumes, and the volume `name` is not among them. */
export function isMissingOnNode(inventories: Inventories, nodeId: NodeId, name: string): boolean {
  return inventories.get(nodeId)?.has(name) === false;
}

/**
 * Omits the volumes that were deleted and that Docker then created again, as `docker run -v` does, and those
 * that have become another, empty directory. Their data thus counts as missing.
 * A volume that a running task mounts is not omitted, because old tasks may have started on such
 * volumes. `unmarked` means that a volume has neither a davit label nor a history file.
 */
export function withoutRecreatedVolumes(state: State, nodeId: NodeId, inventory: Inventory): Inventory {
  if (inventory === undefined) return undefined;
  const remaining = new Map(inventory);
  for (const volume of state.volume.values()) {
    const { unmarked, history, isEmpty } = inventory.get(volume.name) ?? {};
    if (unmarked === undefined && !(history === undefined && isEmpty === true)) continue;
    // A second copy from before histories can be unmarked too, so only an empty one counts as deleted.
    const isLostReplica = unmarked?.isEmpty === true && volumeReplicaOf(state, volume.id)?.nodeId === nodeId;
    if ((isLostReplica || hadHistoryOn(state, volume, nodeId)) && !nodesUsingVolume(state, volume).includes(nodeId))
      remaining.delete(volume.name);
  }
  return remaining;
}

/**
 * Returns a cache key for each node's inventory. The key changes whenever the cluster state suggests that the node's
 * volumes have changed, and the inventory must then be requested again.
 */
export function inventoryCacheKeys(state: State): ReadonlyMap<NodeId, string> {
  const parts = new Map<NodeId, string[]>();
  for (const { id } of state.node.values()) parts.set(id, [String(state.nodeStatus.get(id)?.protocol)]);
  const add = (nodeIds: readonly (NodeId | undefined)[], ...values: readonly unknown[]): void => {
    for (const nodeId of nodeIds) if (nodeId !== undefined) parts.get(nodeId)?.push(JSON.stringify(values));
  };
  for (const pin of state.volumePin.values())
    add(
      nodesWith(pin, "current", "inactive", "foreign"),
      pin.id,
      nodesWith(pin, "current"),
      createdNodesOf(pin),
      pin.lineage?.generation,
      isDataMissing(pin),
    );
  for (const { id, nodeId, snapshotAtMs, stagedAtMs } of state.volumeReplica.values())
    add([nodeId], id, snapshotAtMs, stagedAtMs);
  for (const { id, from, to } of state.volumeTransfer.values()) add([from, to], id);
  for (const { id, to } of unfinishedMovesOf(state)) add([to], id);
  for (const { id, targets } of state.volumeDeletion.values()) for (const { nodeId } of targets) add([nodeId], id);
  for (const { id, nodeId, volumes } of state.task.values())
    if (volumes.length > 0 && isKeptFromStarting(state.taskStatus.get(id))) add([nodeId], id);
  return new Map([...parts].map(([id, values]) => [id, values.join()]));
}
