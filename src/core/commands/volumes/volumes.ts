// Defines the commands that remove a volume, delete its stale data, or abandon its data so that its services can start
// elsewhere. davit never deletes data on nodes unless a user requests it. Pure.

import { clearBackupRefusal, releaseBackupRepositories } from "../../backups/ownership.ts";
import { deepEqual } from "../../base/canonical.ts";
import { DavitError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { hasReleasedResources, isKeptFromStarting, taskName } from "../../facts/services/tasks.ts";
import { checkNotBlocked, hasRecordedData, unknownHostsThatMayHaveData } from "../../facts/volumes/blocked-volumes.ts";
import {
  copyOn,
  createdNodesOf,
  dataNodesOf,
  holdersOf,
  isDataMissing,
  nodesWith,
  pinOf,
  tiedNodesOf,
} from "../../facts/volumes/copies.ts";
import { perReplicaVolumesOf } from "../../facts/volumes/per-replica-volumes.ts";
import { earlierDataNodesOf, keptDataOf } from "../../facts/volumes/removed-volumes.ts";
import { hasSentFiles } from "../../facts/volumes/sent-files.ts";
import { isOnlyReplicaLeft, oldDataNodesOf, volumeReplicaOf } from "../../facts/volumes/volume-replicas.ts";
import { transferInProgressError, transferOf } from "../../facts/volumes/volume-transfers.ts";
import {
  isMountedOnlyGlobally,
  isSharedWithGlobalService,
  servicesMounting,
  servicesWithOldTasksUsing,
} from "../../facts/volumes/volume-users.ts";
import type { Node, Service, Task, Volume } from "../../model/records.ts";
import { isNodeLocalVolume } from "../../model/services/service-spec.ts";
import { type State, volumeByName } from "../../model/world.ts";
import { stepToChanges } from "../../plan/tasks/step.ts";
import { putPin } from "../../volumes/copy-list.ts";
import { discard } from "../../volumes/discard.ts";
import { makeCurrent } from "../../volumes/make-current.ts";
import { observe } from "../../volumes/observe.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type Command, type CommandOutcome, eventOf, outcomeOf, unchanged } from "../base/command.ts";
import { findByNameOrId } from "../base/resolve.ts";
import { cancelDeletionOn } from "./delayed-deletions.ts";
import { endRestore } from "./end-restores.ts";
import { recordRemovedVolumesWithData } from "./kept-volumes.ts";
import { resolveDataVolume } from "./per-replica-volumes.ts";
import { describeDeletion, planDataDeletion, planDeletionOn } from "./volume-deletions.ts";

/**
 * Removes a volume. Throws `in_use` while a service mounts it or a task still uses it. With `withData`, also deletes
 * its data unless it is external.
 */
export function removeVolume(ref: string, withData = false): Command<Volume> {
  return (state, { nowMs }) => {
    const volume = findByNameOrId("volume", state.volume.values(), ref);
    const mountingServices = servicesMounting(state, volume)
      .filter((service) => isNeededAtCurrentScale(service, volume))
      .map((service) => service.name);
    if (mountingServices.length > 0) {
      throw new DavitError(
        "in_use",
        `cannot remove volume ${volume.name}: ${mountingServices.join(", ")} ${mountingServices.length === 1 ? "mounts" : "mount"} it`,
        { hint: "remove the services first" },
      );
    }
    const [updatedService] = servicesWithOldTasksUsing(state, volume);
    if (updatedService !== undefined)
      throw new DavitError(
        "in_use",
        `cannot remove volume ${volume.name}: a task of ${updatedService.name} still uses it, because the service's update has not finished`,
        { hint: `see \`davit service explain ${updatedService.name}\`` },
      );
    const transfer = [...state.volumeTransfer.values()].find(({ undoFromVolume }) => undoFromVolume === volume.name);
    if (transfer !== undefined) throw transferInProgressError(`cannot remove volume ${volume.name}`, state, transfer);
    const volumes = volumesToRemove(state, volume);
    const isUsedByTask = [...state.task.values()].some(
      (task) => task.desired === "running" && volumes.some(({ name }) => task.volumes.includes(name)),
    );
    if (isUsedByTask)
      throw new DavitError("in_use", `cannot remove volume ${volume.name}: a task that is stopping still uses it`, {
        hint: "try again when it has stopped",
      });
    const changeSet = new ChangeSet();
    for (const volumeToRemove of volumes) removeSingleVolume(state, changeSet, volumeToRemove, withData, nowMs);
    if (!withData || volume.external) changeSet.addChanges(recordRemovedVolumesWithData(state, volumes));
    return changeSet.finish(volume);
  };
}

/** False for a per-replica volume whose service replica no longer exists, because the service was scaled down. */
function isNeededAtCurrentScale({ mode }: Service, { replica }: Volume): boolean {
  return replica === undefined || mode.kind !== "replicated" || replica.slot <= mode.replicas;
}

/**
 * Returns the volumes to remove: the volume and its per-replica volumes. When the last per-replica volume is removed,
 * its template (`replica.templateName`) is removed too, unless a service still mounts the template.
 */
function volumesToRemove(state: State, volume: Volume): readonly Volume[] {
  const templateVolume = volumeByName(state, volume.replica?.templateName);
  const removesTemplate =
    templateVolume !== undefined &&
    perReplicaVolumesOf(state, templateVolume).length === 1 &&
    servicesMounting(state, templateVolume).length === 0;
  return [volume, ...perReplicaVolumesOf(state, volume), ...(removesTemplate ? [templateVolume] : [])];
}

function removeSingleVolume(
  state: State,
  changeSet: ChangeSet,
  volume: Volume,
  withData: boolean,
  nowMs: number,
): void {
  changeSet.remove("volume", volume);
  changeSet.addChange({ op: "delete", kind: "volumePin", id: volume.id });
  let consequence = "forgotten; its data stays on the node";
  if (withData && !volume.external) {
    const { changes, deletingNodeNames } = planDataDeletion(state, volume, nowMs);
    changeSet.addChanges(changes);
    consequence = deletingNodeNames.length === 0 ? "it had no data" : describeDeletion(volume, deletingNodeNames);
  }
  changeSet.addEvent(eventOf("volume.removed", volume, `volume ${volume.name} removed: ${consequence}`));
}

/**
 * Deletes a volume's stale data on one node or on all nodes. Stale data is data that was abandoned, or that a move left
 * behind. The current data is kept.
 */
export function removeStaleData(ref: string, onlyNodeId?: NodeId): Command<Volume> {
  return (state, { nowMs }) => {
    const volume = findByNameOrId("volume", state.volume.values(), ref);
    const stored = state.volumePin.get(volume.id);
    if (stored === undefined) return unchanged(volume);
    const { wasResetToEmpty, ...withoutFlag } = stored;
    const pin = onlyNodeId === undefined ? withoutFlag : stored;
    const oldNodeIds = oldDataNodesOf(state, volume).filter((nodeId) => nodeId === (onlyNodeId ?? nodeId));
    if (oldNodeIds.length === 0) return outcomeOf(volume, wasResetToEmpty === true ? [putPin(pin)] : []);
    checkStaleDataIsSafeToDelete(state, volume);
    checkNoRunningTask(state, volume, oldNodeIds);
    const { changes, deletingNodeNames } = planDeletionOn(state, volume, new Set(oldNodeIds), nowMs);
    const changeSet = new ChangeSet();
    // A pin without copies stays for its `hasReplacedData`, so that ended tasks do not count as proof that data exists.
    const next = discard(pin, "inactive", oldNodeIds);
    const record = holdersOf(next).length > 0 ? next : ({ id: pin.id, copies: [], hasReplacedData: true } as const);
    changeSet.addChange({ op: "put", kind: "volumePin", record });
    changeSet.addChanges(changes);
    const message = `old data of volume ${volume.name} on ${deletingNodeNames.join(", ")} is marked for deletion`;
    changeSet.addEvent(eventOf("volume.old_copies_removed", volume, message));
    return changeSet.finish(volume);
  };
}

/** Throws `conflict` if the volume's stale data may be its newest data, or all that is left of it. */
function checkStaleDataIsSafeToDelete(state: State, volume: Volume): void {
  const prefix = `cannot delete the old data of ${volume.name}`;
  checkNotBlocked(state, volume, prefix);
  // Data is deleted by volume name, so a delayed deletion would destroy the data that the transfer has written.
  const transfer = transferOf(state, volume.id);
  if (transfer !== undefined) throw transferInProgressError(prefix, state, transfer);
  if (isDataMissing(pinOf(state, volume.id)))
    throw new DavitError("conflict", `${prefix}: its current data is gone, so the old data may be all that is left`, {
      hint: "`davit status` shows how to get the data back",
    });
}

/** Throws if a task uses the stale data. A deletion would wait for that task to end, then destroy its writes. */
function checkNoRunningTask(state: State, { name }: Volume, nodeIds: readonly NodeId[]): void {
  const task = [...state.task.values()].find(
    ({ nodeId, desired, volumes }) =>
      desired === "running" && volumes.includes(name) && nodeIds.some((id) => id === nodeId),
  );
  if (task === undefined) return;
  throw new DavitError("in_use", `cannot delete the old data of ${name}: ${taskName(task, state)} uses it`, {
    hint: `compare the copies in \`davit volume ls\`, and choose one: \`davit volume use ${name} --node NODE\``,
  });
}

export type AbandonDataInput = {
  readonly ref: string;
  /**
   * The node on which to use the volume from now on. The volume keeps any data that it has there. If absent, the volume
   * starts empty on any suitable node.
   */
  readonly node?: string | undefined;
  readonly isConnected: (id: NodeId) => boolean;
  /** Other volumes of the same services. Those that have stale data on the chosen node also switch to that data. */
  readonly relatedVolumes?: readonly Volume[];
  /** The verb for errors, if this is a step of another command. */
  readonly verb?: "restore";
};

function checkNoTaskOnOtherNode(
  state: State,
  volume: Volume,
  { nodeId, isConnected }: { readonly nodeId: NodeId | undefined; readonly isConnected: (id: NodeId) => boolean },
  prefix: string,
): void {
  const activeTask = findTaskOnOtherNode(state, volume, nodeId, isConnected);
  if (activeTask !== undefined) {
    const nodeName = state.node.get(activeTask.nodeId ?? "")?.name ?? "its node";
    throw new DavitError("in_use", `${prefix}: ${taskName(activeTask, state)} uses it on ${nodeName}`, {
      hint: `stop it first: \`davit service scale ${state.service.get(activeTask.serviceId)?.name ?? "SERVICE"}=0\`, or \`davit node drain ${nodeName}\``,
    });
  }
}

/**
 * Abandons a volume's data on its current node, so that its services start with an empty volume or with another node's
 * data. The stale data stays on its host and is reused only if a user names that node. Throws `in_use` while a task on
 * another connected node uses the volume.
 */
export function abandonVolumeData(input: AbandonDataInput): Command<Volume> {
  const { ref, node: nodeRef, isConnected, relatedVolumes = [], verb } = input;
  return (state, { nowMs, newId }) => {
    const action = verb ?? (nodeRef === undefined ? "forget the data of" : `adopt the data on ${nodeRef} for`);
    const volume = resolveDataVolume(state, ref, action);
    const prefix = `cannot ${action} ${volume.name}`;
    if (!isNodeLocalVolume(volume))
      throw new DavitError("conflict", `${prefix}: it is not on one node's disk, so every node can use it`, {
        hint: `see why its service waits: \`davit service explain SERVICE\``,
      });
    const node = nodeRef === undefined ? undefined : findByNameOrId("node", state.node.values(), nodeRef);
    const pin = pinOf(state, volume.id);
    // This command may override a block of the volume, except in two cases: some nodes have not reported their volumes
    // since the coordinator was restored, or an unknown host may have the data and the user has named no node.
    const needsNode = node === undefined && unknownHostsThatMayHaveData(state, volume).length > 0;
    if (state.restoreWait.size > 0 || needsNode) checkNotBlocked(state, volume, prefix);
    if (node !== undefined && isSeparateDataOn(state, volume, node.id)) return abandonSeparateData(state, volume, node);
    if (node === undefined && isSharedWithGlobalService(state, volume) && tiedNodesOf(pin).some(isConnected))
      throw new DavitError(
        "conflict",
        `${prefix}: a global service keeps it in use, so the services could get it again`,
        { hint: `name their new node: \`davit volume adopt ${volume.name} --node NODE\`` },
      );
    const cancellations =
      node === undefined
        ? []
        : cancelDeletionOn(state, volume.name, { nodeId: node.id, isConnected: isConnected(node.id) }, prefix);
    const isAlreadyDone =
      deepEqual(nodesWith(pin, "current"), node === undefined ? [] : [node.id]) &&
      [...createdNodesOf(pin), ...earlierDataNodesOf(state, volume)].length === 0 &&
      pin.conflict === undefined &&
      !isOnlyReplicaLeft(state, volume.id) &&
      (node === undefined || pin.hasReplacedData === true);
    if (cancellations.length === 0 && isAlreadyDone) return unchanged(volume);
    checkNoTaskOnOtherNode(state, volume, { nodeId: node?.id, isConnected }, prefix);
    const changeSet = new ChangeSet();
    const hasStaleDataOnNode = ({ id }: Volume): boolean =>
      copyOn(pinOf(state, id), node?.id, "inactive") !== undefined;
    for (const volumeToSwitch of new Set([volume, ...relatedVolumes.filter(hasStaleDataOnNode)]))
      switchData(state, changeSet, volumeToSwitch, {
        targetNodeId: node?.id,
        generation: newId(),
        nowMs,
        isKnownToHaveData: false,
        isPartOfRestore: verb === "restore",
      });
    changeSet.addChanges(cancellations);
    const consequence =
      node === undefined
        ? `its services start with ${hasSentFiles(volume) ? "the deployed files" : "an empty volume"}`
        : `it is used on ${node.name} from now on`;
    const message = `data of volume ${volume.name} given up: ${consequence}${cancellations.length === 0 ? "" : "; the deletion there is cancelled"}`;
    changeSet.addEvent(eventOf("volume.forgotten", volume, message));
    return changeSet.finish(volume);
  };
}

/** Whether only a global service uses the volume's data on this node. Abandoning such data affects no other node. */
function isSeparateDataOn(state: State, volume: Volume, nodeId: NodeId): boolean {
  const pin = pinOf(state, volume.id);
  const copy = copyOn(pin, nodeId, "current");
  if (isMountedOnlyGlobally(state, volume)) return copy !== undefined;
  return copy?.presence === "missing" && pin.isShared === true && copy.isTied !== true && tiedNodesOf(pin).length > 0;
}

/** Lets a global service start on this node with whatever the node has under the volume's name. */
function abandonSeparateData(state: State, volume: Volume, node: Node): CommandOutcome<Volume> {
  const { id, name } = volume;
  const changeSet = new ChangeSet();
  changeSet.addChange(putPin(makeCurrent(pinOf(state, id), [node.id], { kind: "reset" })));
  const isRestoredHere = (state.volumeBackup.get(id)?.run?.nodeId ?? node.id) === node.id;
  const backupState = isRestoredHere ? endRestore(state, changeSet, volume) : state;
  if ((state.volumeBackup.get(id)?.lastBackup?.origin?.nodeId ?? node.id) === node.id)
    changeSet.addChanges(releaseBackupRepositories(backupState, id));
  const message = `data of volume ${name} on ${node.name} given up; the other nodes keep theirs`;
  changeSet.addEvent(eventOf("volume.forgotten", { id, name }, message));
  return changeSet.finish(volume);
}

/** Stops the volume's tasks on all other nodes. Otherwise a returning node would continue its task with stale data. */
export function stopTasksOnOtherNodes(
  state: State,
  changeSet: ChangeSet,
  volume: Volume,
  targetNodeId: NodeId | undefined,
  nowMs: number,
): void {
  stopTasksOnNodes(state, changeSet, volume, (nodeId) => nodeId !== targetNodeId, nowMs);
}

/** Stops the volume's tasks on the nodes whose data is stale. */
export function stopTasksOnNodes(
  state: State,
  changeSet: ChangeSet,
  volume: Volume,
  isStale: (id: NodeId) => boolean,
  nowMs: number,
): void {
  for (const { id: taskId, nodeId, desired } of tasksThatFollowData(state, volume)) {
    if (nodeId === undefined || !isStale(nodeId) || desired !== "running") continue;
    const reason = `the data of ${volume.name} there was given up`;
    changeSet.addChanges(stepToChanges({ kind: "stop", taskId, atMs: nowMs, reason }, state));
  }
}

/**
 * Returns the tasks that must run on the node with the volume's data. If other services share the volume with a global
 * service, the global service's tasks are left out, because they stay on every node.
 */
function tasksThatFollowData(state: State, volume: Volume): readonly Task[] {
  const tasks = [...state.task.values()].filter(({ volumes }) => volumes.includes(volume.name));
  const ofOtherServices = tasks.filter(({ boundNodeId }) => boundNodeId === undefined);
  return ofOtherServices.length < tasks.length && isSharedWithGlobalService(state, volume) ? ofOtherServices : tasks;
}

export type DataSwitch = {
  /** Undefined lets the scheduler choose a node without data of the volume. */
  readonly targetNodeId: NodeId | undefined;
  /** A new ID that marks the chosen data as the volume's newest. */
  readonly generation: string;
  readonly nowMs: number;
  /** True if the node is known to have the data. Otherwise a task creates an empty volume if there is none. */
  readonly isKnownToHaveData: boolean;
  /** True if the user could compare both copies. The writes that are left behind then need no warning. */
  readonly isInformedChoice?: boolean;
  /** True if the volume's restore makes this switch. Any other switch cancels that restore. */
  readonly isPartOfRestore?: boolean;
};

/**
 * Switches the volume to the data on the target node, and marks all other data as stale. If this abandons the current
 * data, the volume's replica (its standby copy on a second node) becomes stale too. The replica is then a copy of the
 * abandoned data, so a later sync must not overwrite the replica, even if its first sync is incomplete.
 */
export function switchData(
  state: State,
  changeSet: ChangeSet,
  volume: Volume,
  { targetNodeId, generation, nowMs, isKnownToHaveData, isInformedChoice = false, isPartOfRestore }: DataSwitch,
): void {
  // What a removed volume has left under this name is old data from now on.
  const keptNodeIds = hasRecordedData(state, volume.id) ? [] : (keptDataOf(state, volume.name)?.nodeIds ?? []);
  const pin = observe(pinOf(state, volume.id), {
    kind: "inactive",
    nodeIds: keptNodeIds.filter((id) => state.node.has(id)),
  });
  const current = nodesWith(pin, "current");
  const target = targetNodeId === undefined ? [] : [targetNodeId];
  const choice = { generation, isPresent: isKnownToHaveData };
  const removedNodeIds = current.filter((id) => !state.node.has(id));
  // An external volume has data on its nodes even if no task has used it yet.
  const used = observe(pin, { kind: "used", nodeIds: volume.external ? current : [] });
  const next = isSharedWithGlobalService(state, volume)
    ? makeCurrent(pin, target, { kind: "tied", ...choice, removedNodeIds })
    : makeCurrent(used, target, { kind: "chosen", ...choice, isInformed: isInformedChoice });
  changeSet.addChange(putPin(next));
  const replica = volumeReplicaOf(state, volume.id);
  const keepsCurrentData =
    targetNodeId !== undefined &&
    dataNodesOf(pin).includes(targetNodeId) &&
    !isDataMissing(pin) &&
    pin.conflict === undefined;
  if (replica !== undefined && !keepsCurrentData)
    changeSet.addChange(
      targetNodeId === undefined || replica.snapshotAtMs === undefined
        ? { op: "put", kind: "volumeReplica", record: { ...replica, isSourceAbandoned: true } }
        : { op: "delete", kind: "volumeReplica", id: replica.id },
    );
  const backupState = isPartOfRestore === true ? state : endRestore(state, changeSet, volume);
  // Unless the data is known to exist, the volume stops owning its backup repositories, so that new backups cannot
  // displace the existing ones. This applies even if the volume stays on the same node. Its data may have been deleted
  // there, and davit notices that only when it next lists the node's volumes.
  const backupChanges = isKnownToHaveData
    ? clearBackupRefusal(backupState, volume.id)
    : releaseBackupRepositories(backupState, volume.id);
  changeSet.addChanges(backupChanges);
  stopTasksOnOtherNodes(state, changeSet, volume, targetNodeId, nowMs);
}

/** Finds a task on another connected node that may still write to the data being abandoned. */
function findTaskOnOtherNode(
  state: State,
  volume: Volume,
  targetNodeId: NodeId | undefined,
  isConnected: (id: NodeId) => boolean,
): Task | undefined {
  const pin = pinOf(state, volume.id);
  // A node goes on rejecting a task for as long as it lacks the volume.
  const hasNoData = isDataMissing(pin) || (volume.external && createdNodesOf(pin).length === 0);
  return tasksThatFollowData(state, volume).find(
    (task) =>
      task.nodeId !== undefined &&
      task.nodeId !== targetNodeId &&
      isConnected(task.nodeId) &&
      !(hasNoData && isKeptFromStarting(state.taskStatus.get(task.id))) &&
      !hasReleasedResources(state, task),
  );
}
