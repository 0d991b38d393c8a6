// Decides whether a deletion of a volume's data must wait, and cancels one whose facts have changed since the user agreed
// to it: the current data is lost or replaced, or somebody has written to the data that was to go. Pure.

import { DavitError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { clusterOf, nodeName } from "../../facts/nodes/nodes.ts";
import { copyOn, dataNodesOf, isDataMissing } from "../../facts/volumes/copies.ts";
import { putEntry } from "../../model/lists.ts";
import type { PendingDataDeletion, VolumeDeletion } from "../../model/nodes/host-leftovers.ts";
import type { Change, Volume } from "../../model/records.ts";
import type { VolumePin } from "../../model/volumes/volume-pin.ts";
import { type State, volumeByName, type World } from "../../model/world.ts";
import type { StoredVolume } from "../../protocol/volume-store-calls.ts";
import { putPin } from "../../volumes/copy-list.ts";
import { observe } from "../../volumes/observe.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type CommandOutcome, eventOf, outcomeOf, unchanged, type Update } from "../base/command.ts";
import { putDeletion, removeNodeFromDeletion } from "./volume-deletions.ts";

/**
 * Whether a Docker volume may have been created after its deletion was requested, by hand or by another cluster. The
 * user's request did not refer to such data.
 */
export function mayBeNewVolume(state: State, { unmarked, labels }: StoredVolume): boolean {
  const clusterId = labels["davit.cluster"] ?? "";
  return unmarked !== undefined || (clusterId !== "" && clusterId !== clusterOf(state).id);
}

/** Whether old data whose deletion has waited for its host may now be the last copy, although the volume still exists. */
export function isEmptyOrReplaced(
  current: StoredVolume | undefined,
  old: StoredVolume | undefined,
  { currentDataId }: PendingDataDeletion,
): boolean {
  if (current === undefined || old === undefined || old.isEmpty === true) return false;
  return current.isEmpty === true || (currentDataId !== undefined && current.history?.dataId !== currentDataId);
}

/** Ends the deletion on a node without deleting anything, because the volume there may be a new one. */
export function keepNewVolume(volume: string, nodeId: NodeId): Update {
  return (state) => {
    const deletion = state.volumeDeletion.get(volume);
    if (deletion === undefined) return unchanged(undefined);
    const message = `the Docker volume ${volume} on ${nodeName(state, nodeId)} is not deleted, because this cluster has not created it, and it may be newer than the request. To delete it, run \`docker volume rm ${volume}\` on that host`;
    const event = eventOf("volume.data_kept", { id: volume, name: volume }, message);
    return outcomeOf(undefined, removeNodeFromDeletion(deletion, nodeId), [event]);
  };
}

/**
 * Returns the reason why the data on a node cannot be deleted yet, or undefined if it can. "last copy" means that the
 * data is an old copy of a volume whose current data is not available.
 */
export function deletionBlocker(
  { state, presence }: Pick<World, "state" | "presence">,
  volume: string,
  { nodeId }: PendingDataDeletion,
): "removed" | "down" | "last copy" | "used" | undefined {
  if (!state.node.has(nodeId)) return "removed";
  if (presence.get(nodeId) !== "ready") return "down";
  if (pinIfDeletingLastCopy(state, volume, nodeId, (id) => presence.get(id) !== "ready") !== undefined)
    return "last copy";
  return isUsedByTask(state, volume, nodeId) ? "used" : undefined;
}

/**
 * If old data on the node is to be deleted, returns the pin of the volume whose current data makes it unnecessary.
 * Ignores a volume created after the deletion request: the old data is of an earlier volume.
 */
export function pinOfCurrentData(state: State, name: string, nodeId: NodeId): VolumePin | undefined {
  const deletion = state.volumeDeletion.get(name);
  if (deletion?.targets.some((target) => target.nodeId === nodeId && target.isKnownToHaveData === true) !== true)
    return undefined;
  const volume = volumeByName(state, deletion.originalName ?? name);
  const pin = volume && volume.createdAtMs < deletion.requestedAtMs ? state.volumePin.get(volume.id) : undefined;
  return deletion.originalName === undefined && copyOn(pin, nodeId, "current") !== undefined ? undefined : pin;
}

/** Returns the pin of the current data if that data is gone, replaced or only on unavailable nodes. */
function pinIfDeletingLastCopy(
  state: State,
  name: string,
  nodeId: NodeId,
  isNodeUnavailable: (id: NodeId) => boolean,
): VolumePin | undefined {
  const [deletion, pin] = [state.volumeDeletion.get(name), pinOfCurrentData(state, name, nodeId)];
  if (deletion === undefined || pin === undefined) return undefined;
  // The volume has switched to other data since the user requested the deletion, for example by `volume forget`.
  if (deletion.generation !== undefined && pin.lineage !== undefined && pin.lineage.generation !== deletion.generation)
    return pin;
  if (dataNodesOf(pin).length === 0) return undefined;
  return isDataMissing(pin) || dataNodesOf(pin).every(isNodeUnavailable) ? pin : undefined;
}

/**
 * Cancels the deletion of an old copy if the volume's current data has been lost since the request. That happens when
 * a deletion waits for a node that is down. The data is then listed as an old copy again. `nodesWithoutData` have
 * just answered that the current data is gone.
 */
export function cancelDeletionOfLastCopy(
  { state, presence }: Pick<World, "state" | "presence">,
  volume: string,
  nodeId: NodeId,
  nodesWithoutData: readonly NodeId[] = [],
): CommandOutcome<void> {
  const isLost = (id: NodeId): boolean =>
    !state.node.has(id) || presence.get(id) === "lost" || nodesWithoutData.includes(id);
  const pin = pinIfDeletingLastCopy(state, volume, nodeId, isLost);
  const deletion = state.volumeDeletion.get(volume);
  if (pin === undefined || deletion === undefined) return unchanged(undefined);
  const changeSet = new ChangeSet();
  const reason = "the current data is empty, or has been lost, replaced or moved since the request";
  keepOldData(state, changeSet, { deletion, pin, nodeId }, reason);
  return changeSet.finish(undefined);
}

/** Returns the deletions of the volume's old copy and replaced data that wait because their node is down. */
export function waitingDeletionsOf(
  { state, presence }: Pick<World, "state" | "presence">,
  { id }: Volume,
  nodeId: NodeId,
): readonly VolumeDeletion[] {
  if (presence.get(nodeId) === "ready") return [];
  return [...state.volumeDeletion.values()].filter(
    (deletion) => pinOfCurrentData(state, deletion.id, nodeId)?.id === id,
  );
}

/** The result is true if a deletion was cancelled. */
export function cancelWaitingDeletions(
  world: Pick<World, "state" | "presence">,
  volume: Volume,
  nodeId: NodeId,
): CommandOutcome<boolean> {
  const pin = world.state.volumePin.get(volume.id);
  if (pin === undefined) return unchanged(false);
  const deletions = waitingDeletionsOf(world, volume, nodeId);
  const changeSet = new ChangeSet();
  for (const deletion of deletions)
    keepOldData(world.state, changeSet, { deletion, pin, nodeId }, "a user has asked to use it");
  return changeSet.finish(deletions.length > 0);
}

/** Notes that a deletion waits for a user's own container, whose later writes it must not destroy. */
export function recordMountedByUser(volume: string, nodeId: NodeId, nowMs: number): Update {
  return (state) => {
    const deletion = state.volumeDeletion.get(volume);
    const target = deletion?.targets.find((entry) => entry.nodeId === nodeId);
    if (deletion === undefined || target === undefined || target.wasMountedByUser === true) return unchanged(undefined);
    // What the removed tasks wrote while they stopped does not count. On a host that was away, anyone may have written.
    const noted = {
      ...target,
      wasMountedByUser: true as const,
      ...(target.wasHostAway !== true && { dataAsOfMs: nowMs }),
    };
    const targets = deletion.targets.map((entry) => (entry === target ? noted : entry));
    return outcomeOf(undefined, putDeletion({ ...deletion, targets }));
  };
}

/**
 * Cancels a deletion on one node. Old data is listed again, and a removed volume's data stays as with `--keep-data`. Data
 * that may now differ from what the user gave up gets the `cause`, so that `davit status` names it.
 */
export function keepData(volume: string, nodeId: NodeId, reason: string, cause?: "given_up"): Update {
  return (state) => {
    const [deletion, pin] = [state.volumeDeletion.get(volume), pinOfCurrentData(state, volume, nodeId)];
    if (deletion?.targets.some((target) => target.nodeId === nodeId) !== true) return unchanged(undefined);
    const changeSet = new ChangeSet();
    if (pin === undefined) keepRemovedData(state, changeSet, { deletion, nodeId }, reason);
    else keepOldData(state, changeSet, { deletion, pin, nodeId }, reason, cause);
    return changeSet.finish(undefined);
  };
}

function keepRemovedData(
  state: State,
  changeSet: ChangeSet,
  { deletion, nodeId }: { readonly deletion: VolumeDeletion; readonly nodeId: NodeId },
  reason: string,
): void {
  const { id: name, stack } = deletion;
  const earlier = state.removedVolume.get(name)?.entry;
  const kept = {
    ...earlier,
    name,
    ...(stack !== undefined && { stack }),
    nodeIds: [nodeId, ...(earlier?.nodeIds ?? [])],
  };
  changeSet.addChange(putEntry("removedVolume", kept));
  changeSet.addChanges(removeNodeFromDeletion(deletion, nodeId));
  const message = `the Docker volume ${name} on ${nodeName(state, nodeId)} is not deleted, because ${reason}. To delete it, run \`docker volume rm ${name}\` on that host`;
  changeSet.addEvent({ ...eventOf("volume.data_kept", { id: name, name }, message), data: { isCancelled: true } });
}

function keepOldData(
  state: State,
  changeSet: ChangeSet,
  { deletion, pin, nodeId }: { readonly deletion: VolumeDeletion; readonly pin: VolumePin; readonly nodeId: NodeId },
  reason: string,
  cause?: "given_up",
): void {
  const { id: volume } = deletion;
  changeSet.addChanges(removeNodeFromDeletion(deletion, nodeId));
  // Replaced data gets its record again when its node next lists its volumes.
  if (deletion.originalName === undefined)
    changeSet.addChange(putPin(observe(pin, { kind: "inactive", nodeIds: [nodeId], cause })));
  const message = `the old data of volume ${volume} on ${nodeName(state, nodeId)} is not deleted, because ${reason}`;
  changeSet.addEvent({
    ...eventOf("volume.data_kept", { id: pin.id, name: volume }, message),
    data: { isCancelled: true },
  });
}

function isUsedByTask(state: State, volume: string, nodeId: NodeId): boolean {
  return [...state.task.values()].some((task) => task.nodeId === nodeId && task.volumes.includes(volume));
}

/** Throws `conflict` if the volume's data on this node is to be deleted, because new data there would be deleted too. */
export function checkNoPendingDeletion(state: State, volume: string, nodeId: NodeId, errorPrefix: string): void {
  if (state.volumeDeletion.get(volume)?.targets.some((target) => target.nodeId === nodeId) !== true) return;
  throw new DavitError("conflict", `${errorPrefix}: its old data on ${nodeName(state, nodeId)} is being deleted`, {
    hint: "try again when `davit volume ls` no longer lists the deletion",
  });
}

/**
 * Cancels the deletion of a volume's data on a node. This is allowed only if the deletion is blocked, because the node
 * is disconnected or a task uses the volume. Otherwise the deletion may already be running, and this throws `conflict`.
 */
export function cancelDeletionOn(
  state: State,
  volume: string,
  { nodeId, isConnected }: { readonly nodeId: NodeId; readonly isConnected: boolean },
  errorPrefix: string,
): readonly Change[] {
  const deletion = state.volumeDeletion.get(volume);
  if (deletion === undefined) return [];
  if (isConnected && !isUsedByTask(state, volume, nodeId)) checkNoPendingDeletion(state, volume, nodeId, errorPrefix);
  return removeNodeFromDeletion(deletion, nodeId);
}
