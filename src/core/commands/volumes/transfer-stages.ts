// Takes a requested transfer of volume data through its stages, until it completes or ends. A transfer without `from`
// is an import. The flag `isLocked` keeps the volumes' services stopped. `VolumeTransferController` copies the data.
// Pure.

import { backupChangesAfterTransfer } from "../../backups/ownership.ts";
import { DavitError } from "../../base/errors.ts";
import { idSourceFrom, type NodeId, type VolumeId } from "../../base/ids.ts";
import { nodeName } from "../../facts/nodes/nodes.ts";
import { isDataMissing, nodesWith, pinOf, copyOn } from "../../facts/volumes/copies.ts";
import { expiresWithPreview } from "../../facts/volumes/preview-volumes.ts";
import { volumeExists } from "../../facts/volumes/removed-volumes.ts";
import { hasUnfinishedMove } from "../../facts/volumes/staging-volumes.ts";
import { volumeReplicaOf } from "../../facts/volumes/volume-replicas.ts";
import { jobsDelayingTransfer, tasksUsingTransfer, transferOf } from "../../facts/volumes/volume-transfers.ts";
import { isMountedByGlobalService } from "../../facts/volumes/volume-users.ts";
import { putEntry } from "../../model/lists.ts";
import type { EventDraft, Volume } from "../../model/records.ts";
import type { VolumePin } from "../../model/volumes/volume-pin.ts";
import type { UnfinishedMove, VolumeTransfer } from "../../model/volumes/volume-transfer.ts";
import type { State, World } from "../../model/world.ts";
import { targetNodeProblem } from "../../place/volume-move.ts";
import { upgradeWaitReason } from "../../protocol/volume-operations.ts";
import { putPin } from "../../volumes/copy-list.ts";
import { makeCurrent } from "../../volumes/make-current.ts";
import { observe } from "../../volumes/observe.ts";
import { volumesToSwitch } from "../../volumes/volume-groups.ts";
import { ChangeSet } from "../base/change-set.ts";
import { eventOf, outcomeOf, unchanged, type Update } from "../base/command.ts";
import { keepCompleted } from "./completed-services.ts";
import { recordReplacedData } from "./replaced-data.ts";
import { switchData } from "./volumes.ts";

export type WorldOf = (state: State) => World;

/** The next action for a transfer. `activate` means to swap the copied data into place. */
export type TransferAction =
  | { readonly kind: "copy" | "activate" | "wait" }
  /** The transfer can no longer complete. */
  | { readonly kind: "cancel"; readonly reason: string }
  /** The stopped services must restart on their old node. */
  | { readonly kind: "unlock"; readonly reason: string };

export function nextTransferAction({ state, presence }: World, transfer: VolumeTransfer): TransferAction {
  const { volumeIds, from, to, isLocked } = transfer;
  const isStillOnSource = (id: VolumeId): boolean =>
    from === undefined || nodesWith(pinOf(state, id), "current").includes(from);
  if (volumeIds.some((id) => !state.volume.has(id))) return { kind: "cancel", reason: "ended: the volume was removed" };
  if (!state.node.has(to) || !state.node.has(from ?? to))
    return { kind: "cancel", reason: "ended: the node was removed" };
  if (!volumeIds.every(isStillOnSource)) return { kind: "cancel", reason: "ended: the data was given up" };
  if (from === undefined && volumeIds.some((id) => isPinnedToOtherNode(state, id, transfer)))
    return { kind: "cancel", reason: "ended: the volume has changed to another node" };
  const isRestored = volumeIds.some((id) => state.volumeBackup.get(id)?.run?.kind === "restore");
  if (from !== undefined && presence.get(from) !== "ready" && isRestored)
    return { kind: "cancel", reason: "ended: a backup is restored instead" };
  const isTargetDead = presence.get(to) !== "ready" && state.node.get(to)?.confirmedDeadAtMs !== undefined;
  if (from !== undefined && presence.get(from) === "ready" && isTargetDead)
    return { kind: "cancel", reason: `ended: ${nodeName(state, to)} is confirmed dead` };
  const disconnectedId = [to, ...(from === undefined ? [] : [from])].find((id) => presence.get(id) !== "ready");
  const reason =
    disconnectedId === undefined
      ? upgradeWaitReason(state, transfer)
      : `${state.node.get(disconnectedId)?.name ?? "a node"} does not answer`;
  if (reason !== undefined) return actionWithoutNode(transfer, reason);
  const deletions = volumeIds.flatMap(
    (id) => state.volumeDeletion.get(state.volume.get(id)?.name ?? "")?.targets ?? [],
  );
  // Wait while an old copy on the target node is being deleted, because the new data may need its disk space.
  const isTargetBusy =
    deletions.some(({ nodeId }) => nodeId === to) || volumeIds.some((id) => hasUnfinishedMove(state, id, to));
  if (isLocked !== true)
    return { kind: isTargetBusy || jobsDelayingTransfer(state, transfer).length > 0 ? "wait" : "copy" };
  return { kind: tasksUsingTransfer(state, transfer).length > 0 ? "wait" : "activate" };
}

/** An automatic move does not wait, so that its volumes can go to another node or fail over. */
function actionWithoutNode({ from, isLocked, isAutomatic }: VolumeTransfer, reason: string): TransferAction {
  if (isAutomatic === true) return { kind: "cancel", reason: `ended: ${reason}` };
  return isLocked === true && from !== undefined ? { kind: "unlock", reason } : { kind: "wait" };
}

/**
 * Whether a backup or a replica sync that uses the volume on these nodes must wait for a transfer. A transfer that
 * itself waits for a node or a job does not delay them, because it may wait forever while the data keeps changing.
 */
export function mustWaitForTransfer(world: World, id: VolumeId, nodeIds: readonly NodeId[]): boolean {
  const transfer = transferOf(world.state, id);
  if (transfer === undefined) return false;
  if (nextTransferAction(world, transfer).kind !== "wait") return true;
  if (transfer.from === undefined) return nodeIds.includes(transfer.to);
  // A locked move that waits for no job waits only for its services to stop.
  return transfer.isLocked === true && jobsDelayingTransfer(world.state, transfer).length === 0;
}

/**
 * Whether the volume was pinned to another node while an import was waiting, for example by `volume promote`.
 * Completing the import would then leave two nodes with current data, or replace the writes made on the other node.
 */
function isPinnedToOtherNode(state: State, id: VolumeId, { to, replacedNodeId }: VolumeTransfer): boolean {
  const volume = state.volume.get(id);
  const nodeIds = nodesWith(pinOf(state, id), "current");
  if (volume === undefined || nodeIds.length === 0 || isMountedByGlobalService(state, volume)) return false;
  return !nodeIds.some((nodeId) => nodeId === to || nodeId === replacedNodeId);
}

/**
 * Stops the volumes' services for the final copy pass, after most of the data has been copied. Throws `conflict` if the
 * services would not be able to start on the new node. Does nothing if the move cannot go on any more, for example
 * because a node was removed during the copy.
 */
export function beginCutover(id: VolumeTransfer["id"], worldOf: WorldOf, nowMs: number): Update {
  return (state) => {
    const transfer = state.volumeTransfer.get(id);
    if (transfer === undefined || nextTransferAction(worldOf(state), transfer).kind !== "copy")
      return unchanged(undefined);
    const reason = transfer.from && targetNodeProblem(worldOf(state), nowMs, transfer.volumeIds, transfer.to);
    if (reason !== undefined) throw new DavitError("conflict", reason);
    const { lastError: _failure, ...rest } = transfer;
    return outcomeOf(undefined, [{ op: "put", kind: "volumeTransfer", record: { ...rest, isLocked: true } }]);
  };
}

/** The number of failed attempts, in any step, after which a transfer or a replica sync is abandoned. */
export const MAX_FAILED_TRIES = 3;

/** Returns why the transfer ends after one more failure, or undefined if it is tried again. */
export function giveUpReason({ failedAttempts = 0 }: VolumeTransfer, lastError: string): string | undefined {
  return failedAttempts + 1 >= MAX_FAILED_TRIES
    ? `given up after ${failedAttempts + 1} failures: ${lastError}`
    : undefined;
}

/**
 * Records a failed attempt. After a failed move, the services restart on the old node. After a failed import, they wait
 * for the next attempt.
 */
export function recordTransferFailure(id: VolumeTransfer["id"], lastError: string): Update {
  return (state) => {
    const transfer = state.volumeTransfer.get(id);
    if (transfer === undefined) return unchanged(undefined);
    const { isLocked, ...rest } = transfer;
    const failedAttempts = (transfer.failedAttempts ?? 0) + 1;
    const reason = giveUpReason(transfer, lastError);
    if (reason !== undefined) return cancelTransfer(id, reason)(state);
    const staysLocked = isLocked === true && transfer.from === undefined;
    const record = {
      ...rest,
      lastError,
      failedAttempts,
      ...(staysLocked ? { isLocked: true as const } : {}),
    };
    const isReported = transfer.lastError === undefined || isLocked === true;
    const text = `an attempt failed and will be retried: ${lastError}`;
    const events = isReported ? transferEvents(state, transfer, "volume.transfer_failed", text) : [];
    return outcomeOf(undefined, [{ op: "put", kind: "volumeTransfer", record }], events);
  };
}

/**
 * Completes a transfer whose data is in place, so that services use the new data. After a move, the data on the source
 * node becomes stale data. If the target node already had data, it was saved as a separate volume.
 * `previousDataNames` maps each volume ID to the name of that volume. The moved volumes in `behindBackupIds` may lack
 * writes of their last backup.
 */
export function completeTransfer(
  id: VolumeTransfer["id"],
  previousDataNames: ReadonlyMap<string, string> = new Map(),
  behindBackupIds: readonly VolumeId[] = [],
): Update {
  return (state) => {
    const transfer = state.volumeTransfer.get(id);
    if (transfer === undefined) return unchanged(undefined);
    const { volumeIds, from, to, startedAtMs } = transfer;
    const changeSet = new ChangeSet();
    changeSet.addChange({ op: "delete", kind: "volumeTransfer", id });
    const replica = volumeIds.flatMap((memberId) => volumeReplicaOf(state, memberId) ?? [])[0];
    // If the volume moved to its replica's node, the two swap roles, because the source node has identical data.
    if (replica?.nodeId === to && from !== undefined)
      changeSet.addChange({
        op: "put",
        kind: "volumeReplica",
        record: {
          id: replica.id,
          volumeIds: replica.volumeIds,
          nodeId: from,
          // Mark the new replica as complete, so that it can be promoted even if no sync succeeds, as on a full disk.
          ...(replica.volumeIds.every((memberId) => volumeIds.includes(memberId)) && { snapshotAtMs: startedAtMs }),
        },
      });
    else if (replica !== undefined) {
      // Without `syncEndedAtMs`, the next sync starts at once.
      const { syncEndedAtMs: _syncEndedAtMs, ...record } = replica;
      const replaced = from === undefined && { sourceReplacedAtMs: startedAtMs };
      changeSet.addChange({ op: "put", kind: "volumeReplica", record: { ...record, ...replaced } });
    }
    changeSet.addChanges(backupChangesAfterTransfer(state, transfer, behindBackupIds));
    const [toName, fromName] = [to, from].map((node) => state.node.get(node ?? "")?.name ?? "a removed node");
    const newId = idSourceFrom(id);
    const volumes = volumeIds.flatMap((volumeId) => state.volume.get(volumeId) ?? []);
    if (from !== undefined) keepCompleted(state, changeSet, volumes);
    for (const volume of volumes) {
      changeSet.addChange(putPin(pinAfter(state, volume, transfer)));
      if (transfer.undoFromVolume !== undefined) finishUndoingReplacement(state, changeSet, volume, transfer);
      const name = previousDataNames.get(volume.id);
      if (name !== undefined && !volumeExists(state, name))
        recordReplacedData(changeSet, volume, { id: newId(), name, nodeId: to, atMs: startedAtMs });
      const note = previousDataNote(state, volume, transfer, name);
      changeSet.addEvent(
        from === undefined
          ? eventOf("volume.imported", volume, `volume ${volume.name} has its new data on ${toName}${note}`)
          : eventOf("volume.moved", volume, `volume ${volume.name} moved from ${fromName} to ${toName}${note}`),
      );
    }
    return changeSet.finish(undefined);
  };
}

/** The transfer's ID names the new generation. */
function pinAfter(state: State, { id, edits }: Volume, transfer: VolumeTransfer): VolumePin {
  const { id: generation, from, to, isAutomatic, replacesWithEmptyVolume } = transfer;
  const pin = pinOf(state, id);
  const switched = makeCurrent(pin, [to], { kind: from === undefined ? "imported" : "moved", generation, isAutomatic });
  // Imported or written files may equal an earlier edit. The next start must not take them for that, and replace them.
  const isData = from === undefined ? edits !== undefined : copyOn(pin, from, "current")?.content === "written";
  const next = isData ? observe(switched, { kind: "content", nodeId: to, content: "written" }) : switched;
  return replacesWithEmptyVolume && pin.wasResetToEmpty ? { ...next, wasResetToEmpty: true } : next;
}

/** Says where the data from before a transfer stays. `keptAs` has what the target node had under the volume's name. */
function previousDataNote(state: State, volume: Volume, transfer: VolumeTransfer, keptAs: string | undefined): string {
  const { from, to, undoFromVolume, replacedNodeId = to } = transfer;
  const switched = undoFromVolume === undefined ? [] : volumesToSwitch(state, volume, to);
  const hasChangedNode = switched.some(({ id }) => id === volume.id);
  const label = from === undefined && !hasChangedNode ? "its old data" : `the old data on ${nodeName(state, to)}`;
  const hasPreviousData = replacedNodeId !== to && !isDataMissing(pinOf(state, volume.id));
  const expires = expiresWithPreview(volume);
  const until = (pruned: string): string =>
    `until ${expires ? "the preview expires or " : ""}you run \`davit volume prune ${pruned}\``;
  const notes = [
    ...(hasChangedNode && hasPreviousData ? [`its old data stays on ${nodeName(state, replacedNodeId)}`] : []),
    ...(from !== undefined && volumeReplicaOf(state, volume.id)?.nodeId === to
      ? [
          `${nodeName(state, from)} gets the second copy, and keeps its old data in a volume of its own ${until("VOLUME")}`,
        ]
      : []),
    ...(keptAs === undefined ? [] : [`${label} stays as volume ${keptAs} ${until(keptAs)}`]),
    ...switched
      .filter(({ id }) => id !== volume.id)
      .map(({ name }) => `${name} goes back to its old data on ${nodeName(state, to)}, because a service mounts both`),
  ];
  return notes.map((note) => `; ${note}`).join("");
}

/**
 * Completes a transfer that brought back previously replaced data. Deletes the record of the volume that had preserved
 * that data (`undoFromVolume`), and reassigns the volume to the target node if needed.
 */
function finishUndoingReplacement(state: State, changeSet: ChangeSet, volume: Volume, transfer: VolumeTransfer): void {
  const { id, to: targetNodeId, undoFromVolume, startedAtMs } = transfer;
  for (const source of state.volume.values()) {
    if (source.name !== undoFromVolume) continue;
    // A copy that a move of the replaced data has left stays listed, with the time at which the data was replaced.
    const leftOn = nodesWith(pinOf(state, source.id), "inactive");
    if (leftOn.length === 0) changeSet.remove("volume", source);
    const pin = makeCurrent({ id: source.id, copies: [], wasBroughtBack: true }, leftOn.slice(0, 1), { kind: "found" });
    changeSet.addChange(putPin(observe(pin, { kind: "inactive", nodeIds: leftOn.slice(1) })));
  }
  for (const member of volumesToSwitch(state, volume, targetNodeId)) {
    switchData(state, changeSet, member, { targetNodeId, generation: id, nowMs: startedAtMs, isKnownToHaveData: true });
    if (member.id === volume.id) continue;
    const message = `volume ${member.name} uses its old data on ${nodeName(state, targetNodeId)} from now on, because its services also mount ${volume.name}`;
    changeSet.addEvent(eventOf("volume.located", member, message));
  }
}

/** Cancels a transfer. `reason` is a phrase like "stays on n1, as you asked". */
export function cancelTransfer(id: VolumeTransfer["id"], reason: string): Update {
  return (state) => {
    const transfer = state.volumeTransfer.get(id);
    if (transfer === undefined) return unchanged(undefined);
    const events = transferEvents(state, transfer, "volume.transfer_ended", reason);
    return outcomeOf(undefined, [{ op: "delete", kind: "volumeTransfer", id }], events);
  };
}

/** Ends the move, and protects its staging volumes (which have the data copied so far) from deletion. */
export function endMoveAndKeepData(move: UnfinishedMove, reason: string): Update {
  return (state) => {
    if (!state.volumeTransfer.has(move.id)) return unchanged(undefined);
    const outcome = cancelTransfer(move.id, reason)(state);
    return { ...outcome, changes: [...outcome.changes, putEntry("unfinishedMove", move)] };
  };
}

/** Returns one event for each volume of the transfer. */
function transferEvents(
  state: State,
  { volumeIds, from, undoFromVolume }: VolumeTransfer,
  type: string,
  text: string,
): readonly EventDraft[] {
  const replacement = undoFromVolume === undefined ? "import of" : `use of ${undoFromVolume} for`;
  const operation = from === undefined ? replacement : "move of";
  const volumes = volumeIds.flatMap((id) => state.volume.get(id) ?? []);
  return volumes.map((volume) => eventOf(type, volume, `${operation} volume ${volume.name}: ${text}`));
}
