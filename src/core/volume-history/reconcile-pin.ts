// Updates a volume's pin from the inventories (volume lists) that nodes report. The pin records which node has the
// current data, which nodes have stale data, and whether the data is missing or its copies conflict. Each copy
// has a history file that names its generation (one decision about which data is current). A lineage is a generation
// together with the generations that it supersedes. Pure.

import { updateLastBackupOrigin } from "../commands/volumes/kept-backups.ts";
import { putPin, repin } from "../commands/volumes/node-data.ts";
import { isMountedByGlobalService, mayHaveDataOf } from "../facts/volume-users.ts";
import { stopTasksOnNodes, stopTasksOnOtherNodes } from "../commands/volumes/volumes.ts";
import { clusterOf, nodeName } from "../facts/nodes.ts";
import {
  awaitedHostNames,
  hadGenerationOn,
  removedHostNames,
  unknownHostsThatMayHaveData,
} from "../facts/blocked-volumes.ts";
import { isMountedByTyingService, tiedNodesOf, tiesVolumes, nodesUsingVolume } from "../facts/tied-nodes.ts";
import { volumeReplicaOf } from "../facts/volume-replicas.ts";
import { transferOf } from "../facts/volume-transfers.ts";
import { deepEqual } from "../model/canonical.ts";
import { includesGeneration } from "../model/data-history.ts";
import type { NodeId } from "../model/ids.ts";
import type { Node, Volume } from "../model/records.ts";
import type { VolumePin } from "../model/volume-pin.ts";
import type { State } from "../model/world.ts";
import {
  type CopyChoice,
  checkCopiesAgainstPin,
  checkJoinedCopies,
  findNewestCopy,
  findSuccessor,
  reportedLineages,
} from "./choose-copy.ts";
import { copiesOf, type DataCopy, isMissingOnNode } from "../volumes/inventory.ts";
import { withOtherData } from "./other-data.ts";
import { keptDataOf } from "../facts/removed-volumes.ts";
import type { PinReconcileContext } from "./reconcile-context.ts";

/**
 * Updates the pin of one volume. `isAfterRestore` means that the pin may be out of date, and that every node of
 * the main site has answered or is confirmed dead. The volume is skipped during a transfer, or if its data is mounted from somewhere else
 * (`isMounted`), for example by a volume driver. `joinedNodes` have listed their volumes for the first time.
 */
export function reconcileVolumePin(
  context: PinReconcileContext,
  volume: Volume,
  isAfterRestore: boolean,
  joinedNodes: readonly Node[] = [],
): void {
  const { state, inventories, changeSet } = context;
  const pin = state.volumePin.get(volume.id) ?? { id: volume.id, nodeIds: [] };
  // Ignore copies whose deletion is pending: they may belong to an earlier volume with the same name.
  const deletions = state.volumeDeletion.get(volume.name)?.targets ?? [];
  const copies = copiesOf(inventories, volume.name).filter(
    ({ nodeId }) => !deletions.some((deletion) => deletion.nodeId === nodeId),
  );
  const mayPinBeWrong = isAfterRestore || pin.conflict?.kind === "missing" || isPlacedOnLeftoverData(pin, copies);
  if (transferOf(state, volume.id) !== undefined || copies.some(({ isMounted }) => isMounted === true)) return;
  const unknownHosts = unknownHostsThatMayHaveData(state, volume);
  let next = pin;
  const isGlobal = isMountedByGlobalService(state, volume);
  if (isGlobal)
    next = withTieChecked(context, volume, withSeparateData(context, volume, pin, copies), copies, isAfterRestore);
  // A host that joined after the backup may have this volume's data. Record that as a conflict, which remains when the
  // host is added again. So the volume stays blocked until the host's data has been compared.
  else if (!mayPinBeWrong && unknownHosts.length > 0)
    next = applyChoice(context, volume, pin, copies, { kind: "missing", nodes: unknownHosts });
  else if (mayPinBeWrong) next = rebuildPin(context, volume, pin, copies, isAfterRestore);
  else if (pin.nodeIds.length <= 1) {
    // A conflict between copies stays until a user resolves it.
    const choice: CopyChoice =
      pin.conflict === undefined
        ? (checkJoinedCopies(pin, copies, joinedNodes) ?? checkCopiesAgainstPin(pin, copies))
        : { kind: "unchanged" };
    const checked = withChosenDataConfirmed(applyChoice(context, volume, pin, copies, choice), copies);
    next = withReportedData(withReportedCopies(context, volume, checked, copies), copies);
    next = withLateCopiesGivenUp(
      pin,
      next,
      copies.filter(({ nodeId }) => joinedNodes.some(({ id }) => id === nodeId)),
    );
    // The first generation only gives a name to the data that the volume already has.
    if (choice.kind === "use" && pin.lineage === undefined && next.lineage !== undefined)
      for (const change of updateLastBackupOrigin(state, volume.id, choice.nodeId, {
        nodeId: choice.nodeId,
        generation: next.lineage.generation,
      }))
        changeSet.addChange(change);
  }
  // The pin has several nodes if tasks ran on each of them at a restore. The user chooses a copy by these times.
  else if (pin.conflict?.kind === "diverged") next = withLastUsedTimes(state, pin, copies);
  next = withOtherData(context, volume, withOutsidePaths(withKeptDataChecked(state, volume, next), copies));
  if (!deepEqual(putPin(next), putPin(pin))) changeSet.addChange(putPin(next));
  // A restored coordinator can still have a task from its backup on a node whose data has since been superseded.
  else if (pin.conflict === undefined && !mayPinBeWrong && !isGlobal)
    stopTasksOnNodes(state, changeSet, volume, (id) => pin.staleNodeIds?.includes(id) === true, context.nowMs);
}

/**
 * A node that first answers long after a restore can bring data that was in use until the node failed. If a user has
 * chosen other data meanwhile, `davit status` must name the writes that this has left behind.
 */
function withLateCopiesGivenUp(before: VolumePin, pin: VolumePin, lateCopies: readonly DataCopy[]): VolumePin {
  const newStaleNodeIds = new Set(pin.staleNodeIds).difference(new Set(before.staleNodeIds));
  const added = lateCopies
    .filter(({ nodeId, history }) => history?.role === "primary" && newStaleNodeIds.has(nodeId))
    .map(({ nodeId }) => ({ nodeId }));
  return pin.conflict === undefined ? { ...pin, givenUpOn: [...(pin.givenUpOn ?? []), ...added] } : pin;
}

/**
 * Whether a new volume was placed on a node that still has a replica or stale data under the same name. Such data is
 * left behind by `volume rm --keep-data`. A volume counts as new if its pin records no earlier data, use or conflict.
 */
function isPlacedOnLeftoverData(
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

/** Marks a new volume that has not got the data which `davit volume rm --keep-data` left, even if that data's node is down. */
function withKeptDataChecked(state: State, { name }: Volume, pin: VolumePin): VolumePin {
  const { nodeIds: [keptNodeId] = [], wasResetToEmpty } = keptDataOf(state, name) ?? {};
  if (keptNodeId === undefined || pin.nodeIds.length === 0) return pin;
  return pin.nodeIds.includes(keptNodeId) && wasResetToEmpty !== true ? pin : { ...pin, wasResetToEmpty: true };
}

/** Whether `davit volume rm --keep-data` left data on one node, and the new volume has started on a different node. */
function hasUnusedDataOnOtherNode(
  { nodeIds, staleNodeIds = [], lineage }: VolumePin,
  copies: readonly DataCopy[],
): boolean {
  const isUnlisted = ({ nodeId }: DataCopy): boolean => !nodeIds.includes(nodeId) && !staleNodeIds.includes(nodeId);
  return lineage === undefined && copies.some((copy) => copy.history?.role === "primary" && isUnlisted(copy));
}

/**
 * `volume adopt` accepts any data on that node, or none. Once the node reports data of the new generation, the
 * volume must exist there, even if no task has run yet. Otherwise its deletion would let a task start on an empty volume.
 */
function withChosenDataConfirmed(pin: VolumePin, copies: readonly DataCopy[]): VolumePin {
  const { nodeIds, createdOnNodeIds, hasReplacedData, conflict, lineage } = pin;
  if (hasReplacedData !== true || createdOnNodeIds !== undefined || conflict !== undefined) return pin;
  const history = copies.find(({ nodeId }) => nodeIds.includes(nodeId))?.history;
  const isConfirmed = history?.role === "primary" && history.lineage.generation === lineage?.generation;
  return isConfirmed ? { ...pin, createdOnNodeIds: nodeIds } : pin;
}

/**
 * Records the history of the current data once it has the pin's generation. If the data's ID has changed within a
 * generation, somebody has replaced its folder. It may then lack the writes of the copies that moves have left.
 */
function withReportedData(pin: VolumePin, copies: readonly DataCopy[]): VolumePin {
  const { nodeId, history } = copies.find((copy) => pin.nodeIds.includes(copy.nodeId)) ?? {};
  if (nodeId === undefined || history?.role !== "primary" || history.lineage.generation !== pin.lineage?.generation)
    return pin;
  const { movedFrom: _movedFrom, ...withoutMoves } = pin;
  const isReplaced = hadGenerationOn(pin, nodeId) && pin.reportedData?.dataId !== history.dataId;
  const reportedData = { nodeId, generation: history.lineage.generation, dataId: history.dataId };
  return { ...(isReplaced ? withoutMoves : pin), reportedData };
}

function withOutsidePaths(pin: VolumePin, copies: readonly DataCopy[]): VolumePin {
  const current = copies.filter(({ nodeId }) => pin.nodeIds.includes(nodeId));
  if (current.length === 0) return pin;
  const { outsidePaths: _earlier, ...rest } = pin;
  const outsidePaths = [...new Set(current.flatMap((copy) => copy.outsidePaths ?? []))].sort();
  return outsidePaths.length === 0 ? rest : { ...rest, outsidePaths };
}

function withoutConflict({ conflict: _conflict, earlyCopies: _earlyCopies, ...pin }: VolumePin): VolumePin {
  return pin;
}

/**
 * Records on which nodes the current data has a history. A node that has not reported the volume keeps its entry. So
 * does one with davit's own volume without a history, because its list may be from the middle of a move.
 */
function withHistoryNodes(
  { historyNodeIds: previous = [], ...pin }: VolumePin,
  copies: readonly DataCopy[],
): VolumePin {
  const historyNodeIds = (pin.createdOnNodeIds ?? []).filter((nodeId) => {
    const copy = copies.find((other) => other.nodeId === nodeId);
    if (copy?.history !== undefined) return true;
    return previous.includes(nodeId) && (copy === undefined || "davit.cluster" in copy.labels);
  });
  return historyNodeIds.length === 0 ? pin : { ...pin, historyNodeIds };
}

/**
 * Records the state of a global service's data on each node. Data that the service has used is not stale, even if davit
 * treated that data as a conflicting copy before the service was deployed. `isMissing` refers only to the data of the
 * volume's non-global services.
 */
function withSeparateData(
  { inventories }: PinReconcileContext,
  { name }: Volume,
  { missingOnNodeIds: previous = [], isMissing: _isMissing, staleNodeIds = [], ...rest }: VolumePin,
  copies: readonly DataCopy[],
): VolumePin {
  const isUsed = (id: NodeId): boolean =>
    rest.createdOnNodeIds?.includes(id) === true &&
    copies.some(({ nodeId, history }) => nodeId === id && history?.role === "primary");
  const pin = withHistoryNodes({ ...rest, staleNodeIds: staleNodeIds.filter((id) => !isUsed(id)) }, copies);
  const missingOnNodeIds = (pin.createdOnNodeIds ?? []).filter((nodeId) =>
    inventories.has(nodeId) ? isMissingOnNode(inventories, nodeId, name) : previous.includes(nodeId),
  );
  if (missingOnNodeIds.length === 0) return pin;
  const isMissing = pin.tiedNodeIds?.some((nodeId) => missingOnNodeIds.includes(nodeId)) === true;
  return { ...pin, missingOnNodeIds, ...(isMissing && { isMissing }) };
}

/**
 * Checks the pin's `tiedNodeIds`, called the tie. If a global service and other services mount the same volume, the tie
 * says which node has the data of those other services. Every node has current data, so the history files cannot
 * identify that node. If the tie is uncertain, these services wait until a user names the node.
 */
function withTieChecked(
  context: PinReconcileContext,
  volume: Volume,
  pin: VolumePin,
  copies: readonly DataCopy[],
  isAfterRestore: boolean,
): VolumePin {
  if (isAfterRestore ? isTieCertain(context, volume, pin, copies) : pin.conflict === undefined)
    return withoutConflict(pin);
  if (!isAfterRestore && pin.conflict?.kind === "untied") return pin;
  const nodes = copies.map(({ nodeId }) => nodeName(context.state, nodeId)).sort();
  const lineages = [...(pin.conflict?.lineages ?? []), ...reportedLineages(copies)];
  return { ...pin, conflict: { kind: "untied", nodes, lineages } };
}

/** Whether the pin of a restored coordinator is known to tie the services to the right node. */
function isTieCertain(
  context: PinReconcileContext,
  volume: Volume,
  pin: VolumePin,
  copies: readonly DataCopy[],
): boolean {
  const { state, unreportedHosts } = context;
  const tiedNodeIds = tiedNodesOf(pin);
  const runningNodeIds = nodesUsingVolume(state, volume, tiesVolumes);
  if (runningNodeIds.length > 0) return runningNodeIds.every((id) => tiedNodeIds.includes(id));
  if (pin.conflict !== undefined || awaitedHostNames(unreportedHosts, volume.id).length > 0) return false;
  if (isMountedByTyingService(state, volume) && awaitedNodesOf(context, volume).length > 0) return false;
  // A service may have been tied after the backup was made.
  if (tiedNodeIds.length === 0) return copies.length === 0 || state.node.size === 1;
  // A command that changes the tie starts a generation, which the node records when a task starts there.
  return reportedLineages(copies).every(
    ({ generation, supersedes }) => supersedes.length === 0 || includesGeneration(pin.lineage, generation),
  );
}

/** Returns the nodes that may have data of the volume, and have neither answered nor been confirmed dead. */
function awaitedNodesOf({ state, inventories }: PinReconcileContext, volume: Volume): readonly Node[] {
  return [...state.node.values()].filter(
    (node) => node.confirmedDeadAtMs === undefined && !inventories.has(node.id) && mayHaveDataOf(state, volume, node),
  );
}

/** Rebuilds a pin that may be wrong, for example after a restore, by looking for the newest reported copy. */
function rebuildPin(
  context: PinReconcileContext,
  volume: Volume,
  pin: VolumePin,
  allCopies: readonly DataCopy[],
  isAfterRestore: boolean,
): VolumePin {
  const { state, inventories } = context;
  const unknownNodes = awaitedHostNames(context.unreportedHosts, volume.id);
  const clusterId = clusterOf(state).id;
  const copies = allCopies.filter(
    ({ nodeId, history, labels }) =>
      history !== undefined || labels["davit.cluster"] === clusterId || pin.nodeIds.includes(nodeId),
  );
  const mountingNodeIds = nodesUsingVolume(state, volume).filter((nodeId) => inventories.has(nodeId));
  const newest = findNewestCopy(pin, copies, mountingNodeIds, (id) => nodeName(state, id));
  // A running task did not end the wait for a node, so it does not after that node's removal either.
  const isSettledByTask =
    mountingNodeIds.length > 0 && removedHostNames(context.unreportedHosts, volume.id).length === 0;
  const awaitsUnknownNode = unknownNodes.length > 0 && !isSettledByTask && newest.kind !== "diverged";
  const awaited = awaitedNodesOf(context, volume);
  const awaitedNodes = awaited.map(({ name }) => name);
  if (awaited.length > 0) {
    // After a restore, the block of all volumes ends without the edge nodes, so this one needs a block of its own.
    const awaitsEdgeNode = isAfterRestore && awaited.some(({ edge }) => edge !== undefined);
    if (!awaitsEdgeNode && (pin.nodeIds.length > 0 || copies.length === 0)) return pin;
    // A volume that was just found on a host must not look new meanwhile. The conflict also makes davit decide again.
    return {
      ...pin,
      conflict: pin.conflict ?? { kind: "missing", nodes: awaitedNodes.sort(), lineages: reportedLineages(copies) },
    };
  }
  // The data on a node that has not answered must not be marked as stale, because it may be newer than the pin says. It
  // is classified when the node answers.
  const answeredStaleNodeIds = (pin.staleNodeIds ?? []).filter(
    (nodeId) => inventories.has(nodeId) || !state.node.has(nodeId),
  );
  const choice: CopyChoice =
    awaitsUnknownNode && newest.kind !== "missing" ? { kind: "missing", nodes: unknownNodes } : newest;
  const next = applyChoice(context, volume, { ...pin, staleNodeIds: answeredStaleNodeIds }, copies, choice);
  if (choice.kind !== "use" && choice.kind !== "unchanged") return withReportedCopies(context, volume, next, copies);
  relocateReplica(context, volume, next, copies);
  return withReportedCopies(context, volume, withoutConflict(next), copies);
}

function applyChoice(
  { state, changeSet, nowMs, newId }: PinReconcileContext,
  volume: Volume,
  pin: VolumePin,
  copies: readonly DataCopy[],
  choice: CopyChoice,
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
        ...(hasUnusedDataOnOtherNode(pin, copies) && { wasResetToEmpty: true }),
      };
    stopTasksOnOtherNodes(state, changeSet, volume, nodeId, nowMs);
    const message = `volume ${volume.name} is used on ${nodeName(state, nodeId)}, which has its newest data`;
    changeSet.addEvent({ type: "volume.located", subject, message });
    return { ...next, createdOnNodeIds: [nodeId] };
  }
  const nodes = choice.kind === "missing" ? choice.nodes : choice.nodeIds.map((id) => nodeName(state, id)).sort();
  // A replica that was promoted after the coordinator's backup is no replica any more, but one of the conflicting copies.
  const replica = volumeReplicaOf(state, volume.id);
  if (replica && copies.some(({ nodeId, history }) => nodeId === replica.nodeId && history?.role === "primary"))
    changeSet.addChange({ op: "delete", kind: "volumeReplica", id: replica.id });
  if (pin.conflict?.kind !== choice.kind) {
    const message = `volume ${volume.name} is blocked, because davit cannot tell which copy of its data is the newest: see davit status`;
    changeSet.addEvent({ type: "volume.conflict", subject, message });
  }
  const successorId = choice.kind === "diverged" ? findSuccessor(copies, choice.nodeIds) : undefined;
  const successor = successorId === undefined ? {} : { successorNode: nodeName(state, successorId) };
  return { ...pin, conflict: { kind: choice.kind, nodes, lineages, ...successor } };
}

/**
 * Finds the node that has a replica (standby copy) of the current data, and writes that node to the replica's record.
 * Deletes the record if it is no longer valid. `syncsEmptyVolumes` means that the replica was synced by a davit version
 * that also copies empty volumes.
 */
function relocateReplica(
  { state, inventories, changeSet }: PinReconcileContext,
  volume: Volume,
  { nodeIds: [primaryNodeId] }: VolumePin,
  copies: readonly DataCopy[],
): void {
  const record = volumeReplicaOf(state, volume.id);
  if (record === undefined) return;
  const { id, volumeIds, sourceReplacedAtMs } = record;
  const dataId = copies.find(({ nodeId }) => nodeId === primaryNodeId)?.history?.dataId;
  const replicas = copies.filter(
    ({ history }) => history?.role === "replica" && (dataId === undefined || history.dataId === dataId),
  );
  const replica = replicas.find(({ nodeId }) => nodeId === record.nodeId) ?? replicas[0];
  const atMs = replica?.history?.usedAtMs;
  if (replica !== undefined && atMs !== undefined) {
    const { nodeId } = replica;
    // If the node with the current data does not answer, only this time shows that the replica has replaced data.
    const replaced = sourceReplacedAtMs !== undefined && { sourceReplacedAtMs };
    changeSet.addChange({
      op: "put",
      kind: "volumeReplica",
      record: { id, volumeIds, nodeId, snapshotAtMs: atMs, syncsEmptyVolumes: true, ...replaced },
    });
    return;
  }
  const recordedNodeHistory = copies.find(({ nodeId }) => nodeId === record.nodeId)?.history;
  const hasOtherRole =
    record.nodeId === primaryNodeId || (recordedNodeHistory !== undefined && recordedNodeHistory.role !== "replica");
  if (hasOtherRole || !inventories.has(record.nodeId)) changeSet.addChange({ op: "delete", kind: "volumeReplica", id });
}

/** Records when each stale copy was last used. During a conflict, it does so for the pinned data too. */
function withLastUsedTimes(
  state: State,
  { staleUsedAtMs: previousTimes = {}, ...pin }: VolumePin,
  copies: readonly DataCopy[],
): VolumePin {
  const replicaNodeId = volumeReplicaOf(state, pin.id)?.nodeId;
  const times = [...(pin.staleNodeIds ?? []), ...(pin.conflict === undefined ? [] : pin.nodeIds)].flatMap((nodeId) => {
    const copy = copies.find((other) => other.nodeId === nodeId);
    const usedAtMs = copy?.history?.usedAtMs ?? copy?.modifiedAtMs ?? previousTimes[nodeId];
    return usedAtMs === undefined || nodeId === replicaNodeId ? [] : [[nodeId, usedAtMs] as const];
  });
  return times.length === 0 ? pin : { ...pin, staleUsedAtMs: Object.fromEntries(times) };
}

/**
 * Adds the reported copies that are outdated to the pin's stale nodes, and removes the nodes whose copy no longer
 * exists.
 */
function withReportedCopies(
  { state, inventories }: PinReconcileContext,
  { name }: Volume,
  { isMissing: wasMissing, missingOnNodeIds: _missingOn, emptyNodeIds: previousEmpty = [], ...pin }: VolumePin,
  copies: readonly DataCopy[],
): VolumePin {
  const others = copies.filter(({ nodeId }) => !pin.nodeIds.includes(nodeId));
  const superseded = others.filter(({ history }) =>
    history === undefined
      ? pin.conflict?.kind === "diverged"
      : pin.conflict !== undefined || includesGeneration(pin.lineage, history.lineage.generation),
  );
  const remainingStaleNodeIds = (pin.staleNodeIds ?? []).filter(
    (nodeId) => !isMissingOnNode(inventories, nodeId, name),
  );
  const allStaleNodeIds = [...new Set([...remainingStaleNodeIds, ...superseded.map(({ nodeId }) => nodeId)])];
  const emptyNodeIds = allStaleNodeIds.filter((id) =>
    inventories.has(id) ? inventories.get(id)?.get(name)?.isEmpty === true : previousEmpty.includes(id),
  );
  const [nodeId] = pin.createdOnNodeIds ?? [];
  const isMissing =
    nodeId !== undefined &&
    (inventories.has(nodeId) ? isMissingOnNode(inventories, nodeId, name) : wasMissing === true);
  return {
    ...withLastUsedTimes(state, { ...withHistoryNodes(pin, copies), staleNodeIds: allStaleNodeIds }, copies),
    ...(emptyNodeIds.length === 0 ? {} : { emptyNodeIds }),
    ...(isMissing ? { isMissing } : {}),
  };
}
