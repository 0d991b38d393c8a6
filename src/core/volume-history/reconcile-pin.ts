// Updates a volume's pin from the inventories (volume lists) that nodes report: first which copy is current, or that
// davit cannot tell, and then what is known about each copy. Pure.

import { updateLastBackupOrigin } from "../backups/kept-backups.ts";
import { deepEqual } from "../base/canonical.ts";
import type { IdSource, NodeId } from "../base/ids.ts";
import type { ChangeSet } from "../commands/base/change-set.ts";
import { eventOf } from "../commands/base/command.ts";
import { stopTasksOnNodes, stopTasksOnOtherNodes } from "../commands/volumes/volumes.ts";
import { clusterOf, nodeName } from "../facts/nodes/nodes.ts";
import { awaitedHostNames, removedHostNames, unknownHostsThatMayHaveData } from "../facts/volumes/blocked-volumes.ts";
import {
  copyOn,
  createdNodesOf,
  holdersOf,
  isMountedByTyingService,
  nodesUsingVolume,
  nodesWith,
  pinOf,
  tiedNodesOf,
  tiesVolumes,
} from "../facts/volumes/copies.ts";
import { keptDataOf } from "../facts/volumes/removed-volumes.ts";
import { volumeReplicaOf } from "../facts/volumes/volume-replicas.ts";
import { transferOf } from "../facts/volumes/volume-transfers.ts";
import { isMountedByGlobalService, mayHaveDataOf } from "../facts/volumes/volume-users.ts";
import type { Node, Volume } from "../model/records.ts";
import { includesGeneration } from "../model/volumes/data-history.ts";
import type { UnreportedHost, VolumePin } from "../model/volumes/volume-pin.ts";
import type { State } from "../model/world.ts";
import {
  type CopyChoice,
  checkCopiesAgainstPin,
  checkJoinedCopies,
  findNewestCopy,
  findSuccessor,
  reportedLineages,
} from "../volumes/choose-copy.ts";
import { putPin, withFields } from "../volumes/copy-list.ts";
import { discard } from "../volumes/discard.ts";
import { copiesOf, type DataCopy, type Inventories } from "../volumes/inventory.ts";
import { makeCurrent, withoutConflict } from "../volumes/make-current.ts";
import { observe } from "../volumes/observe.ts";

/** What the steps that compare a volume's record with the nodes' reports work on. */
export type PinReconcileContext = {
  readonly state: State;
  readonly inventories: Inventories;
  readonly changeSet: ChangeSet;
  readonly nowMs: number;
  readonly newId: IdSource;
  /** The hosts that have not reported their volumes since a restore. */
  readonly unreportedHosts: readonly UnreportedHost[];
};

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
  const pin = pinOf(state, volume.id);
  // Ignore copies whose deletion is pending: they may belong to an earlier volume with the same name.
  const deletions = state.volumeDeletion.get(volume.name)?.targets ?? [];
  const copies = copiesOf(inventories, volume.name).filter(
    ({ nodeId }) => !deletions.some((deletion) => deletion.nodeId === nodeId),
  );
  if (transferOf(state, volume.id) !== undefined || copies.some(({ isMounted }) => isMounted === true)) return;
  const mayPinBeWrong = isAfterRestore || pin.conflict?.kind === "missing" || isPlacedOnLeftoverData(pin, copies);
  const isGlobal = isMountedByGlobalService(state, volume);
  let next: VolumePin;
  if (isGlobal)
    next = withTieChecked(context, volume, withListing(context, volume, pin, copies), copies, isAfterRestore);
  else if (mayPinBeWrong) next = rebuildPin(context, volume, pin, copies, isAfterRestore);
  else next = checkPin(context, volume, pin, copies, joinedNodes);
  next = withForeignCopies(context, volume, withOutsidePaths(withKeptDataChecked(state, volume, next), copies));
  if (!deepEqual(putPin(next), putPin(pin))) changeSet.addChange(putPin(next));
  // A restored coordinator can still have a task from its backup on a node whose data has since been superseded.
  else if (pin.conflict === undefined && !mayPinBeWrong && !isGlobal)
    stopTasksOnNodes(state, changeSet, volume, (id) => nodesWith(pin, "inactive").includes(id), context.nowMs);
}

/** Compares a pin that is up to date with the reports, which can then only reveal a conflict. */
function checkPin(
  context: PinReconcileContext,
  volume: Volume,
  pin: VolumePin,
  copies: readonly DataCopy[],
  joinedNodes: readonly Node[],
): VolumePin {
  const { state, changeSet } = context;
  // A host that joined after the backup may have this volume's data. Record that as a conflict, which remains when the
  // host is added again. So the volume stays blocked until the host's data has been compared.
  const unknownHosts = unknownHostsThatMayHaveData(state, volume);
  if (unknownHosts.length > 0)
    return applyChoice(context, volume, pin, copies, { kind: "missing", nodes: unknownHosts });
  // Several copies are current after a global service, or if tasks ran on each of them at a restore.
  if (nodesWith(pin, "current").length > 1 && pin.conflict?.kind !== "diverged") return pin;
  // A conflict between copies stays until a user resolves it.
  if (pin.conflict !== undefined) return withListing(context, volume, pin, copies);
  const choice = checkJoinedCopies(pin, copies, joinedNodes) ?? checkCopiesAgainstPin(pin, copies);
  const next = withListing(context, volume, applyChoice(context, volume, pin, copies, choice), copies, joinedNodes);
  // The first generation only gives a name to the data that the volume already has.
  if (choice.kind === "use" && pin.lineage === undefined && next.lineage !== undefined) {
    const origin = { nodeId: choice.nodeId, generation: next.lineage.generation };
    changeSet.addChanges(updateLastBackupOrigin(state, volume.id, choice.nodeId, origin));
  }
  return next;
}

function withListing(
  { state, inventories }: PinReconcileContext,
  volume: Volume,
  pin: VolumePin,
  reports: readonly DataCopy[],
  lateNodes: readonly Node[] = [],
): VolumePin {
  return observe(pin, {
    kind: "listed",
    name: volume.name,
    inventories,
    reports,
    isGlobal: isMountedByGlobalService(state, volume),
    secondNodeId: volumeReplicaOf(state, volume.id)?.nodeId,
    lateNodeIds: lateNodes.map(({ id }) => id),
  });
}

/**
 * Whether a new volume was placed on a node that still has a replica or stale data under the same name. Such data is
 * left behind by `volume rm --keep-data`. A volume counts as new if its pin records no earlier data, use or conflict.
 */
function isPlacedOnLeftoverData(pin: VolumePin, copies: readonly DataCopy[]): boolean {
  if ((pin.lineage ?? pin.hasReplacedData ?? pin.conflict ?? createdNodesOf(pin)[0]) !== undefined) return false;
  return copies.some(({ nodeId, history }) => copyOn(pin, nodeId, "current") && history && history.role !== "primary");
}

/** Marks a new volume that has not got the contents of the removed one, as when the node with that data was removed. */
function withKeptDataChecked(state: State, { name }: Volume, pin: VolumePin): VolumePin {
  const { nodeIds: [keptNodeId] = [], wasResetToEmpty } = keptDataOf(state, name) ?? {};
  const nodeIds = nodesWith(pin, "current");
  if (keptNodeId === undefined || nodeIds.length === 0) return pin;
  return nodeIds.includes(keptNodeId) && wasResetToEmpty !== true ? pin : { ...pin, wasResetToEmpty: true };
}

/** Whether `davit volume rm --keep-data` left data on one node, and the new volume has started on a different node. */
function hasUnusedDataOnOtherNode(pin: VolumePin, copies: readonly DataCopy[]): boolean {
  const isUnused = ({ nodeId, history }: DataCopy): boolean =>
    history?.role === "primary" && !holdersOf(pin).includes(nodeId);
  return pin.lineage === undefined && copies.some(isUnused);
}

function withOutsidePaths(pin: VolumePin, copies: readonly DataCopy[]): VolumePin {
  const current = copies.filter(({ nodeId }) => copyOn(pin, nodeId, "current"));
  const outsidePaths = [...new Set(current.flatMap((copy) => copy.outsidePaths ?? []))].sort();
  return current.length === 0 ? pin : withFields(pin, { outsidePaths: outsidePaths.length > 0 && outsidePaths });
}

/** Notes the nodes with files that are not davit's, which a host may bring along, and adds an event for each new one. */
function withForeignCopies(
  { state, inventories, changeSet }: PinReconcileContext,
  volume: Volume,
  pin: VolumePin,
): VolumePin {
  const { id, name } = volume;
  const previous = nodesWith(pin, "foreign");
  // A second copy from before histories can be unmarked too.
  const replica = volumeReplicaOf(state, id);
  const ownNodeIds = [...holdersOf(pin), ...(replica?.snapshotAtMs === undefined ? [] : [replica.nodeId])];
  if (isMountedByGlobalService(state, volume)) return discard(pin, "foreign");
  // For a volume without data, a deployment has named the foreign volumes on which it may start.
  const candidates = ownNodeIds.length === 0 ? previous : [...state.node.values()].map((node) => node.id);
  const isForeign = (nodeId: NodeId): boolean =>
    inventories.has(nodeId)
      ? inventories.get(nodeId)?.get(name)?.unmarked?.isEmpty === false
      : previous.includes(nodeId);
  const nodeIds = candidates
    .filter((other) => state.node.has(other) && !ownNodeIds.includes(other) && isForeign(other))
    .sort();
  for (const node of nodeIds.flatMap((nodeId) => (previous.includes(nodeId) ? [] : nodeName(state, nodeId)))) {
    const message = `${node} has a Docker volume ${name} that davit did not make, and leaves alone. To use its data instead, run \`davit volume use ${name} --node ${node}\``;
    changeSet.addEvent(eventOf("volume.other_data_found", { id, name }, message));
  }
  return observe(pin, { kind: "foreign", nodeIds });
}

/**
 * Checks the tie. If a global service and other services mount the same volume, the tie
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
  const tied = tiedNodesOf(pin);
  const runningNodeIds = nodesUsingVolume(state, volume, tiesVolumes);
  if (runningNodeIds.length > 0) return runningNodeIds.every((id) => tied.includes(id));
  if (pin.conflict !== undefined || awaitedHostNames(unreportedHosts, volume.id).length > 0) return false;
  if (isMountedByTyingService(state, volume) && awaitedNodesOf(context, volume).length > 0) return false;
  // A service may have been tied after the backup was made.
  if (tied.length === 0) return copies.length === 0 || state.node.size === 1;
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
      history !== undefined || labels["davit.cluster"] === clusterId || copyOn(pin, nodeId, "current"),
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
    if (!awaitsEdgeNode && (nodesWith(pin, "current").length > 0 || copies.length === 0)) return pin;
    // A volume that was just found on a host must not look new meanwhile. The conflict also makes davit decide again.
    return {
      ...pin,
      conflict: pin.conflict ?? { kind: "missing", nodes: awaitedNodes.sort(), lineages: reportedLineages(copies) },
    };
  }
  // The data on a node that has not answered must not be marked as stale, because it may be newer than the pin says. It
  // is classified when the node answers.
  const silent = nodesWith(pin, "inactive").filter((nodeId) => !inventories.has(nodeId) && state.node.has(nodeId));
  const choice: CopyChoice =
    awaitsUnknownNode && newest.kind !== "missing" ? { kind: "missing", nodes: unknownNodes } : newest;
  const next = applyChoice(context, volume, discard(pin, "inactive", silent), copies, choice);
  if (choice.kind !== "use" && choice.kind !== "unchanged") return withListing(context, volume, next, copies);
  relocateReplica(context, volume, next, copies);
  return withListing(context, volume, withoutConflict(next), copies);
}

function applyChoice(
  { state, changeSet, nowMs, newId }: PinReconcileContext,
  volume: Volume,
  pin: VolumePin,
  copies: readonly DataCopy[],
  choice: CopyChoice,
): VolumePin {
  const lineages = reportedLineages(copies);
  if (choice.kind === "unchanged") return pin;
  if (choice.kind === "use") {
    const { nodeId } = choice;
    const next = makeCurrent(pin, [nodeId], { kind: "newest", generation: newId(), lineages });
    if (deepEqual(nodesWith(pin, "current"), [nodeId]))
      return hasUnusedDataOnOtherNode(pin, copies) ? { ...next, wasResetToEmpty: true } : next;
    stopTasksOnOtherNodes(state, changeSet, volume, nodeId, nowMs);
    const message = `volume ${volume.name} is used on ${nodeName(state, nodeId)}, which has its newest data`;
    changeSet.addEvent(eventOf("volume.located", volume, message));
    return next;
  }
  const nodes = choice.kind === "missing" ? choice.nodes : choice.nodeIds.map((id) => nodeName(state, id)).sort();
  // A replica that was promoted after the coordinator's backup is no replica any more, but one of the conflicting copies.
  const replica = volumeReplicaOf(state, volume.id);
  if (replica && copies.some(({ nodeId, history }) => nodeId === replica.nodeId && history?.role === "primary"))
    changeSet.addChange({ op: "delete", kind: "volumeReplica", id: replica.id });
  if (pin.conflict?.kind !== choice.kind) {
    const message = `volume ${volume.name} is blocked, because davit cannot tell which copy of its data is the newest: see \`davit status\``;
    changeSet.addEvent(eventOf("volume.conflict", volume, message));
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
  pin: VolumePin,
  copies: readonly DataCopy[],
): void {
  const record = volumeReplicaOf(state, volume.id);
  if (record === undefined) return;
  const { id, volumeIds, sourceReplacedAtMs } = record;
  const [primaryNodeId] = nodesWith(pin, "current");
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
