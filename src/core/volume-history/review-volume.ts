// Updates a volume's pin from the inventories (volume lists) that nodes report. The pin records which node has the
// current data, which nodes have stale data, and whether the data is missing or its copies conflict. Pure.

import type { ChangeSet } from "../commands/change-set.ts";
import { putPin, repin } from "../commands/volumes/node-data.ts";
import { nodeName } from "../commands/volumes/volume-deletions.ts";
import { isMountedGlobally } from "../commands/volumes/volume-users.ts";
import { stopTasksOnNodes, stopTasksOnOtherNodes } from "../commands/volumes/volumes.ts";
import { clusterOf } from "../facts/nodes.ts";
import { unknownHostsWithData } from "../facts/volume-holds.ts";
import { volumeReplicaOf } from "../facts/volume-replicas.ts";
import { transferOf } from "../facts/volume-transfers.ts";
import { deepEqual } from "../model/canonical.ts";
import { includesGeneration } from "../model/data-history.ts";
import type { IdSource, NodeId } from "../model/ids.ts";
import type { Volume } from "../model/records.ts";
import type { VolumePin } from "../model/volume-pin.ts";
import type { State } from "../model/world.ts";
import { type Choice, confirmPin, findNewest, reportedLineages } from "./choose-copy.ts";
import { copiesOf, type DataCopy, type Inventories, isAbsent } from "./inventory.ts";

export type Review = {
  readonly state: State;
  readonly inventories: Inventories;
  readonly changeSet: ChangeSet;
  readonly nowMs: number;
  readonly newId: IdSource;
  /** The names of nodes that joined after the restored backup was made, and have not been added again. */
  readonly unknownNodes: readonly string[];
};

/**
 * Updates the pin of one volume. `isAfterRestore` means that the pin may be out of date, and that every node has
 * answered or is confirmed dead. The volume is skipped during a transfer, or if its data is mounted from somewhere else
 * (`isMounted`), for example by a volume driver.
 */
export function reviewVolume(review: Review, volume: Volume, isAfterRestore: boolean): void {
  const { state, inventories, changeSet } = review;
  const pin = state.volumePin.get(volume.id) ?? { id: volume.id, nodeIds: [] };
  // Ignore copies whose deletion is pending: they may belong to an earlier volume with the same name.
  const deletions = state.volumeDeletion.get(volume.name)?.targets ?? [];
  const copies = copiesOf(inventories, volume.name).filter(
    ({ nodeId }) => !deletions.some((deletion) => deletion.nodeId === nodeId),
  );
  const mayPinBeWrong = isAfterRestore || pin.conflict?.kind === "missing" || isPlacedOnLeftover(pin, copies);
  if (transferOf(state, volume.id) !== undefined || copies.some(({ isMounted }) => isMounted === true)) return;
  const unknownHosts = unknownHostsWithData(state, volume);
  let next = pin;
  if (isMountedGlobally(state, volume)) next = withoutConflict(pin);
  // A host that joined after the backup may have this volume's data. Record that as a conflict, which remains when the
  // host is added again. So the volume stays blocked until the host's data has been compared.
  else if (!mayPinBeWrong && unknownHosts.length > 0)
    next = applyChoice(review, volume, pin, copies, { kind: "missing", nodes: unknownHosts });
  else if (mayPinBeWrong) next = afterRestore(review, volume, pin, copies);
  else if (pin.nodeIds.length <= 1) {
    // A conflict between copies stays until a user resolves it.
    const choice = pin.conflict === undefined ? confirmPin(pin, copies) : ({ kind: "unchanged" } as const);
    next = withReportedCopies(review, volume, applyChoice(review, volume, pin, copies, choice), copies);
  }
  if (!deepEqual(putPin(next), putPin(pin))) changeSet.change(putPin(next));
  // A restored coordinator can still have a task from its backup on a node whose data has since been superseded.
  else if (pin.conflict === undefined && !mayPinBeWrong && !isMountedGlobally(state, volume))
    stopTasksOnNodes(state, changeSet, volume, (id) => pin.staleNodeIds?.includes(id) === true, review.nowMs);
}

/**
 * Whether a new volume was placed on a node that still has a replica or stale data under the same name. Such data is
 * left behind by `volume rm --keep-data`. A volume counts as new if its pin records no earlier data, use or conflict.
 */
function isPlacedOnLeftover(
  { nodeIds, lineage, createdOnNodeIds, hasReplacedData, conflict }: VolumePin,
  copies: readonly DataCopy[],
): boolean {
  if (
    lineage !== undefined ||
    createdOnNodeIds !== undefined ||
    hasReplacedData !== undefined ||
    conflict !== undefined
  )
    return false;
  return copies.some(
    ({ nodeId, history }) => nodeIds.includes(nodeId) && history !== undefined && history.role !== "primary",
  );
}

/** Whether a new volume has started on another node than the one with the data that `volume rm --keep-data` has left. */
function hasPassedOverData({ nodeIds, staleNodeIds = [], lineage }: VolumePin, copies: readonly DataCopy[]): boolean {
  const isUnlisted = ({ nodeId }: DataCopy): boolean => !nodeIds.includes(nodeId) && !staleNodeIds.includes(nodeId);
  return lineage === undefined && copies.some((copy) => copy.history?.role === "primary" && isUnlisted(copy));
}

function withoutConflict({ conflict: _conflict, ...pin }: VolumePin): VolumePin {
  return pin;
}

/** Rebuilds a pin that may be wrong, for example after a restore, by looking for the newest reported copy. */
function afterRestore(review: Review, volume: Volume, pin: VolumePin, allCopies: readonly DataCopy[]): VolumePin {
  const { state, inventories, unknownNodes } = review;
  const clusterId = clusterOf(state).id;
  const copies = allCopies.filter(
    ({ nodeId, history, labels }) =>
      history !== undefined || labels["davit.cluster"] === clusterId || pin.nodeIds.includes(nodeId),
  );
  const busyNodeIds = busyNodesOf(state, volume).filter((nodeId) => inventories.has(nodeId));
  const newest = findNewest(pin, copies, busyNodeIds);
  const awaitsUnknownNode = unknownNodes.length > 0 && busyNodeIds.length === 0 && newest.kind !== "diverged";
  const isAwaitingAnswer = [...state.node.values()].some(
    ({ id, confirmedDeadAtMs }) => confirmedDeadAtMs === undefined && !inventories.has(id),
  );
  if (isAwaitingAnswer) return pin;
  // The data on a node that has not answered must not be marked as stale, because it may be newer than the pin says. It
  // is classified when the node answers.
  const answeredStaleNodeIds = (pin.staleNodeIds ?? []).filter(
    (nodeId) => inventories.has(nodeId) || !state.node.has(nodeId),
  );
  const choice: Choice =
    awaitsUnknownNode && newest.kind !== "missing" ? { kind: "missing", nodes: unknownNodes } : newest;
  const next = applyChoice(review, volume, { ...pin, staleNodeIds: answeredStaleNodeIds }, copies, choice);
  if (choice.kind !== "use" && choice.kind !== "unchanged") return withReportedCopies(review, volume, next, copies);
  relocateReplica(review, volume, next, copies);
  return withReportedCopies(review, volume, withoutConflict(next), copies);
}

/** Returns the nodes on which a task is running with the volume. */
function busyNodesOf({ task, taskStatus }: State, { name }: Volume): readonly NodeId[] {
  return [...task.values()].flatMap(({ id, nodeId, desired, volumes }) =>
    nodeId !== undefined && desired === "running" && volumes.includes(name) && taskStatus.get(id)?.state === "running"
      ? [nodeId]
      : [],
  );
}

function applyChoice(
  { state, changeSet, nowMs, newId }: Review,
  volume: Volume,
  pin: VolumePin,
  copies: readonly DataCopy[],
  choice: Choice,
): VolumePin {
  const subject = { kind: "volume", id: volume.id, name: volume.name };
  const lineages = reportedLineages(copies);
  if (choice.kind === "unchanged") return pin;
  if (choice.kind === "use") {
    const { nodeId } = choice;
    const next = repin(pin, nodeId, newId(), lineages);
    if (deepEqual(pin.nodeIds, [nodeId]))
      return {
        ...withoutConflict(pin),
        lineage: next.lineage,
        ...(hasPassedOverData(pin, copies) && { isForgotten: true }),
      };
    stopTasksOnOtherNodes(state, changeSet, volume, nodeId, nowMs);
    const message = `volume ${volume.name} is used on ${nodeName(state, nodeId)}, which has its newest data`;
    changeSet.event({ type: "volume.located", subject, message });
    return { ...next, createdOnNodeIds: [nodeId] };
  }
  const nodes = choice.kind === "missing" ? choice.nodes : choice.nodeIds.map((id) => nodeName(state, id)).sort();
  if (pin.conflict?.kind !== choice.kind) {
    const message = `volume ${volume.name} is blocked, because davit cannot tell which copy of its data is the newest: see davit status`;
    changeSet.event({ type: "volume.conflict", subject, message });
  }
  return { ...pin, conflict: { kind: choice.kind, nodes, lineages } };
}

/**
 * Finds the node that has a replica (standby copy) of the current data, and writes that node to the replica's record.
 * Deletes the record if it is no longer valid. `hasEmptyVolumes` means that the replica was synced by a davit version
 * that also copies empty volumes.
 */
function relocateReplica(
  { state, inventories, changeSet }: Review,
  volume: Volume,
  { nodeIds: [primaryNodeId] }: VolumePin,
  copies: readonly DataCopy[],
): void {
  const record = volumeReplicaOf(state, volume.id);
  if (record === undefined) return;
  const { id, volumeIds } = record;
  const dataId = copies.find(({ nodeId }) => nodeId === primaryNodeId)?.history?.dataId;
  const replicas = copies.filter(
    ({ history }) => history?.role === "replica" && (dataId === undefined || history.dataId === dataId),
  );
  const replica = replicas.find(({ nodeId }) => nodeId === record.nodeId) ?? replicas[0];
  const atMs = replica?.history?.usedAtMs;
  if (replica !== undefined && atMs !== undefined) {
    const { nodeId } = replica;
    changeSet.change({
      op: "put",
      kind: "volumeReplica",
      record: { id, volumeIds, nodeId, snapshotAtMs: atMs, hasEmptyVolumes: true },
    });
    return;
  }
  const recorded = copies.find(({ nodeId }) => nodeId === record.nodeId)?.history;
  const hasOtherRole = record.nodeId === primaryNodeId || (recorded !== undefined && recorded.role !== "replica");
  if (hasOtherRole || !inventories.has(record.nodeId)) changeSet.change({ op: "delete", kind: "volumeReplica", id });
}

/**
 * Adds the reported copies that are outdated to the pin's stale nodes, and removes the nodes whose copy no longer
 * exists.
 */
function withReportedCopies(
  { state, inventories }: Review,
  { name }: Volume,
  { isMissing: wasMissing, staleUsedAtMs: previousTimes = {}, ...pin }: VolumePin,
  copies: readonly DataCopy[],
): VolumePin {
  const others = copies.filter(({ nodeId }) => !pin.nodeIds.includes(nodeId));
  const superseded = others.filter(({ history }) =>
    history === undefined
      ? pin.conflict?.kind === "diverged"
      : pin.conflict !== undefined || includesGeneration(pin.lineage, history.lineage.generation),
  );
  const listed = (pin.staleNodeIds ?? []).filter((nodeId) => !isAbsent(inventories, nodeId, name));
  const allStaleNodeIds = [...new Set([...listed, ...superseded.map(({ nodeId }) => nodeId)])];
  const replicaNodeId = volumeReplicaOf(state, pin.id)?.nodeId;
  const times = [...allStaleNodeIds, ...(pin.conflict === undefined ? [] : pin.nodeIds)].flatMap((nodeId) => {
    const copy = copies.find((other) => other.nodeId === nodeId);
    const usedAtMs = copy?.history?.usedAtMs ?? copy?.modifiedAtMs ?? previousTimes[nodeId];
    return usedAtMs === undefined || nodeId === replicaNodeId ? [] : [[nodeId, usedAtMs] as const];
  });
  const [nodeId] = pin.createdOnNodeIds ?? [];
  const isMissing =
    nodeId !== undefined && (inventories.has(nodeId) ? isAbsent(inventories, nodeId, name) : wasMissing === true);
  return {
    ...pin,
    staleNodeIds: allStaleNodeIds,
    ...(times.length === 0 ? {} : { staleUsedAtMs: Object.fromEntries(times) }),
    ...(isMissing ? { isMissing } : {}),
  };
}
