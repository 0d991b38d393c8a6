// Records the deletion of a volume's data on each node, so that a new volume with the same name starts empty. A deletion
// that is not possible now is tried again later, unless delayed-deletions.ts cancels it. Pure.

import type { NodeId } from "../../base/ids.ts";
import { optionalField } from "../../base/optional-field.ts";
import { isNodeAway, nodeName } from "../../facts/nodes/nodes.ts";
import { copiesWith, isDataMissing, nodesWith, pinOf } from "../../facts/volumes/copies.ts";
import { volumeExists } from "../../facts/volumes/removed-volumes.ts";
import { mayHaveDataOf } from "../../facts/volumes/volume-users.ts";
import type { PendingDataDeletion, VolumeDeletion } from "../../model/nodes/host-leftovers.ts";
import type { Change, Volume } from "../../model/records.ts";
import { type State, volumeByName } from "../../model/world.ts";
import { eventOf, outcomeOf, unchanged, type Update } from "../base/command.ts";

export type DeletionPlan = {
  readonly changes: readonly Change[];
  /** The names of the nodes that are known to have data and will delete it, including removed nodes. */
  readonly deletingNodeNames: readonly string[];
};

/**
 * Marks a volume's data for deletion on every node that may have it. A node is known to have data if the volume was created there, or if
 * the node has a stale copy.
 */
export function planDataDeletion(state: State, volume: Volume, nowMs: number): DeletionPlan {
  const nodesWithData = new Set(
    copiesWith(pinOf(state, volume.id), "current", "inactive")
      .filter((copy) => copy.role === "inactive" || copy.presence !== "planned" || isNodeRemoved(state, copy.nodeId))
      .map(({ nodeId }) => nodeId),
  );
  return planDeletionOn(
    state,
    volume,
    nodesWithData,
    nowMs,
    [...state.node.values()].filter((node) => mayHaveDataOf(state, volume, node)).map(({ id }) => id),
  );
}

/** Says what the deletion of a volume does. Docker deletes no files of a host folder or a disk that the volume mounts. */
export function describeDeletion({ driverOpts: { device } }: Volume, nodeNames: readonly string[]): string {
  const nodes = nodeNames.join(", ");
  return device?.startsWith("/") === true
    ? `its files stay in ${device}, and only the Docker volume on ${nodes} is deleted`
    : `its data on ${nodes} is deleted`;
}

function isNodeRemoved(state: State, id: NodeId): boolean {
  return !state.node.has(id) && state.removedNode.has(id);
}

/** For replaced data, returns the volume that it belonged to, unless that volume's data is already unavailable. */
function availableOriginalOf(state: State, { originalName }: Volume): Volume | undefined {
  const original = volumeByName(state, originalName);
  const pin = original && pinOf(state, original.id);
  return !isDataMissing(pin) && nodesWith(pin, "current").some((id) => !isNodeAway(state, id)) ? original : undefined;
}

/**
 * Marks the volume's data for deletion on `nodesWithData`. These nodes get the flag `isKnownToHaveData`.
 * On `otherNodeIds`, the volume is deleted only if davit created it.
 */
export function planDeletionOn(
  state: State,
  volume: Volume,
  nodesWithData: ReadonlySet<NodeId>,
  nowMs: number,
  otherNodeIds: readonly NodeId[] = [],
): DeletionPlan {
  const { targets: existingTargets = [], requestedAtMs = nowMs } = state.volumeDeletion.get(volume.name) ?? {};
  const ids = new Set([...otherNodeIds, ...nodesWithData, ...existingTargets.map(({ nodeId }) => nodeId)]);
  const original = availableOriginalOf(state, volume);
  const pin = pinOf(state, (original ?? volume).id);
  const [generation, dataId] = [
    pin.lineage?.generation,
    copiesWith(pin, "current").find((copy) => copy.dataId)?.dataId,
  ];
  const targets: PendingDataDeletion[] = [];
  for (const nodeId of [...ids].sort()) {
    const existing = existingTargets.find((target) => target.nodeId === nodeId);
    const isKnownToHaveData = nodesWithData.has(nodeId) || existing?.isKnownToHaveData === true;
    const wasHostAway = isKnownToHaveData && isNodeAway(state, nodeId);
    const currentDataId = existing?.currentDataId ?? dataId;
    const waiting = wasHostAway && { wasHostAway, ...optionalField("currentDataId", currentDataId) };
    targets.push({
      nodeId,
      ...conditionsOf(existing, requestedAtMs),
      ...(isKnownToHaveData && { isKnownToHaveData }),
      ...waiting,
    });
  }
  const deletingNodeNames = targets
    .filter(({ isKnownToHaveData }) => isKnownToHaveData === true)
    .map(({ nodeId }) => nodeName(state, nodeId));
  const { name, stack } = volume;
  const record: VolumeDeletion = {
    id: name,
    targets,
    requestedAtMs: nowMs,
    ...(original && { originalName: original.name }),
    ...optionalField("generation", generation),
    ...optionalField("stack", stack),
  };
  return { changes: putDeletion(record), deletingNodeNames: deletingNodeNames.sort() };
}

/** A further request under the same name does not show the user the data whose deletion already waits. */
function conditionsOf(target: PendingDataDeletion | undefined, requestedAtMs: number): Partial<PendingDataDeletion> {
  const { wasHostAway, wasMountedByUser, dataAsOfMs = requestedAtMs } = target ?? {};
  if ((wasHostAway ?? wasMountedByUser) === undefined) return {};
  return { dataAsOfMs, ...(wasHostAway && { wasHostAway }), ...(wasMountedByUser && { wasMountedByUser }) };
}

/** Saves a pending deletion, or removes it when nothing is left to delete. */
export function putDeletion(record: VolumeDeletion): readonly Change[] {
  if (record.targets.length === 0) return [{ op: "delete", kind: "volumeDeletion", id: record.id }];
  return [{ op: "put", kind: "volumeDeletion", record }];
}

/**
 * Removes a node from a pending deletion, unless `shouldKeep` returns true for its entry. Returns no change if nothing
 * is removed.
 */
export function removeNodeFromDeletion(
  deletion: VolumeDeletion,
  id: NodeId,
  shouldKeep: (target: PendingDataDeletion) => boolean = () => false,
): readonly Change[] {
  const targets = deletion.targets.filter((target) => target.nodeId !== id || shouldKeep(target));
  return targets.length === deletion.targets.length ? [] : putDeletion({ ...deletion, targets });
}

/** Records that a node no longer has data of a removed volume. `hadData` is true if there was data to delete. */
export function recordDataDeleted(volume: string, nodeId: NodeId, hadData: boolean): Update {
  return (state) => {
    const deletion = state.volumeDeletion.get(volume);
    if (deletion === undefined) return unchanged(undefined);
    const message = `${describeData(state, volume)} deleted on ${nodeName(state, nodeId)}`;
    const events = hadData ? [eventOf("volume.data_deleted", { id: volume, name: volume }, message)] : [];
    return outcomeOf(undefined, removeNodeFromDeletion(deletion, nodeId), events);
  };
}

/** Records why the data of a removed volume could not be deleted. */
export function recordDeletionFailure(volume: string, nodeId: NodeId, failure: string): Update {
  return (state) => {
    const deletion = state.volumeDeletion.get(volume);
    const target = deletion?.targets.find((entry) => entry.nodeId === nodeId);
    if (deletion === undefined || target === undefined || target.failure === failure) return unchanged(undefined);
    const targets = deletion.targets.map((entry) => (entry === target ? { ...target, failure } : entry));
    const message = `${describeData(state, volume)} cannot be deleted on ${nodeName(state, nodeId)}: ${failure}`;
    const event = eventOf("volume.data_kept", { id: volume, name: volume }, message);
    return outcomeOf(undefined, putDeletion({ ...deletion, targets }), [event]);
  };
}

/** Describes the deleted data for an event. If the volume still exists, only stale data is deleted. */
function describeData(state: State, name: string): string {
  return volumeExists(state, name) ? `old data of volume ${name}` : `data of removed volume ${name}`;
}
