// Updates the coordinator's volume records from the inventories (volume lists) that nodes report. After a restore of
// the coordinator, no new task may use a volume until every node of the main site has answered or is confirmed dead.
// Pure.

import { deepEqual } from "../base/canonical.ts";
import { ChangeSet } from "../commands/base/change-set.ts";
import type { CommandContext, CommandOutcome } from "../commands/base/command.ts";
import { unreportedHostOf } from "../commands/nodes/node-data.ts";
import { remainingRemovedVolumesWithData } from "../commands/volumes/kept-volumes.ts";
import { hasConfinedWriter } from "../facts/access/confined-stacks.ts";
import { clusterOf, nodeName, putCluster } from "../facts/nodes/nodes.ts";
import { hasRecordedData, tracksDataHistory } from "../facts/volumes/blocked-volumes.ts";
import { listOf, replaceList, restoreWaitOf } from "../model/lists.ts";
import type { Node, Volume } from "../model/records.ts";
import type { UnreportedHost } from "../model/volumes/volume-pin.ts";
import type { VolumeReplica } from "../model/volumes/volume-replica.ts";
import type { State } from "../model/world.ts";
import { type Inventories, type Inventory, isMissingOnNode } from "../volumes/inventory.ts";
import { type PinReconcileContext, reconcileVolumePin } from "./reconcile-pin.ts";
import {
  markDataFromBeforePreviews,
  recordEarlyAnswers,
  recordNewerBackups,
  recordReplacedVolumes,
  recordUnknownVolumes,
  removeLostReplacedVolumes,
} from "./record-volumes.ts";
import { disownReusedVolumes, findReusedVolumes, withReusedVolumesForgotten } from "./reused-volumes.ts";
import { stopOutdatedTasks, withHolds, withStackChanges } from "./stack-changes.ts";

export function reconcileInventories(
  state: State,
  inventories: Inventories,
  { nowMs, newId }: Pick<CommandContext, "nowMs" | "newId">,
): CommandOutcome<void> {
  const changeSet = new ChangeSet();
  const [cluster, wait, unreportedHosts] = [clusterOf(state), restoreWaitOf(state), listOf(state, "unreportedHost")];
  const nodes = [...state.node.values()];
  const nodesWithoutInventory = nodes.filter(({ id }) => !inventories.has(id));
  const isAfterRestore = wait !== undefined;
  const stillAwaited = nodesWithoutInventory.filter((node) => blocksAllVolumes(node, wait?.deadNodeIds ?? []));
  const nodesWithInventory = nodes.filter(({ id }) => inventories.has(id));
  const silentHosts = unreportedHosts.filter((host) => !nodesWithInventory.some((node) => isSameHost(node, host)));
  if (isAfterRestore && stillAwaited.length > 0) {
    const earlyContext = { state, inventories, changeSet, nowMs, newId, unreportedHosts: [] };
    recordEarlyAnswers(earlyContext, nodesWithInventory);
    recordNewerBackups(earlyContext, nodesWithInventory);
    // A join waits until its host has left that list, and must not wait for the other nodes too.
    changeSet.addChanges(replaceList(state, "unreportedHost", silentHosts));
    const nodeNames = stillAwaited.map(({ name }) => name).sort();
    changeSet.addChanges(replaceList(state, "restoreWait", [{ ...wait, nodeNames }]));
    return changeSet.finish(undefined);
  }
  const stillUnreported: readonly UnreportedHost[] = [
    ...silentHosts,
    ...(isAfterRestore ? nodesWithoutInventory.map(unreportedHostOf) : []),
  ];
  const reused = reusedVolumesOf(state, inventories, isAfterRestore, silentHosts.length < unreportedHosts.length);
  const { restore } = cluster;
  const holds = disownReusedVolumes(state, reused, changeSet);
  const next = {
    ...cluster,
    ...(isAfterRestore ? withStackChanges(state, inventories, restore, holds) : withHolds(restore, holds)),
  };
  if (!deepEqual(next, cluster)) changeSet.addChange(putCluster(next));
  changeSet.addChanges([
    ...replaceList(state, "restoreWait", []),
    ...replaceList(state, "removedVolume", remainingRemovedVolumesWithData(state, inventories)),
    ...replaceList(state, "unreportedHost", stillUnreported),
  ]);
  if (isAfterRestore) changeSet.addChanges(stopOutdatedTasks(state, inventories, restore, nowMs));
  const newlyReportedNodes = nodesWithInventory.filter(
    (node) => isAfterRestore || unreportedHosts.some((host) => isSameHost(node, host)),
  );
  const knownState = withReusedVolumesForgotten(state, reused);
  const context = { state: knownState, inventories, changeSet, nowMs, newId, unreportedHosts: stillUnreported };
  reconcileRecords(context, newlyReportedNodes, isAfterRestore);
  return changeSet.finish(undefined);
}

/** A host that joins with its volumes answers late too. Its data may be meant for any stack that is not confined. */
function reusedVolumesOf(
  state: State,
  inventories: Inventories,
  isAfterRestore: boolean,
  hasLateAnswer: boolean,
): readonly Volume[] {
  if (!isAfterRestore && !hasLateAnswer) return [];
  return findReusedVolumes(state, inventories).filter(({ stack }) => isAfterRestore || hasConfinedWriter(state, stack));
}

function reconcileRecords(
  context: PinReconcileContext,
  newlyReportedNodes: readonly Node[],
  isAfterRestore: boolean,
): void {
  for (const replica of context.state.volumeReplica.values()) if (!isAfterRestore) reconcileReplica(context, replica);
  reconcilePins(context, newlyReportedNodes, isAfterRestore);
  recordNewerBackups(context, newlyReportedNodes);
  markDataFromBeforePreviews(context);
  recordReplacedVolumes(context);
  removeLostReplacedVolumes(context);
}

/**
 * A node that the backup lists as dead may have returned since. An edge node blocks only the volumes that it may have,
 * which `reconcileVolumePin` decides.
 */
function blocksAllVolumes({ id, edge, confirmedDeadAtMs }: Node, deadInBackupNodeIds: readonly string[]): boolean {
  return edge === undefined && (confirmedDeadAtMs === undefined || deadInBackupNodeIds.includes(id));
}

/** `newlyReportedNodes` have listed their volumes for the first time since a restore, or since they were taken over. */
function reconcilePins(
  context: PinReconcileContext,
  newlyReportedNodes: readonly Node[],
  isAfterRestore: boolean,
): void {
  const { state, inventories } = context;
  for (const volume of state.volume.values()) {
    // The volume may have been deployed before the host with its data joined.
    const isFound =
      !hasRecordedData(state, volume.id) &&
      newlyReportedNodes.some(({ id }) => inventories.get(id)?.get(volume.name)?.history !== undefined);
    if (tracksDataHistory(volume)) reconcileVolumePin(context, volume, isAfterRestore || isFound, newlyReportedNodes);
  }
  for (const volume of recordUnknownVolumes(context, newlyReportedNodes)) reconcileVolumePin(context, volume, true);
}

function isSameHost({ name, address, edge }: Node, host: UnreportedHost): boolean {
  // Several sites can use the same private address.
  return (
    name === host.name ||
    (address.host === host.host && address.port === (host.port ?? address.port) && edge?.site === host.site)
  );
}

/**
 * Returns the names of the volumes that are gone from a replica (a standby copy on a second node). `syncsEmptyVolumes`
 * means that the replica was synced by a davit version that also copies empty volumes.
 */
export function lostReplicaVolumes(
  state: State,
  { volumeIds, syncsEmptyVolumes }: VolumeReplica,
  isGone: (name: string) => boolean,
): readonly string[] {
  const names = volumeIds.flatMap((id) => state.volume.get(id)?.name ?? []);
  const missing = names.filter(isGone);
  // Old replicas omit empty volumes, so some of their volumes may never have existed.
  return syncsEmptyVolumes === true || missing.length === names.length ? missing : [];
}

/**
 * Returns the time of a replica's data if its node says that the data is older than the record. That happens when the
 * node's disk goes back to an earlier state, as after the restore of a virtual machine's snapshot.
 */
export function earlierReplicaTimeMs(state: State, replica: VolumeReplica, inventory: Inventory): number | undefined {
  const reportedMs = reportedReplicaTimeMs(state, replica, inventory) ?? Infinity;
  return reportedMs < (replica.snapshotAtMs ?? 0) ? reportedMs : undefined;
}

/** Returns the time of the replica's oldest volume, according to its node. */
function reportedReplicaTimeMs(state: State, replica: VolumeReplica, inventory: Inventory): number | undefined {
  const { volumeIds, syncEndedAtMs } = replica;
  const timesMs = volumeIds.flatMap((id) => {
    const { role, usedAtMs } = inventory?.get(state.volume.get(id)?.name ?? "")?.history ?? {};
    // After a move to the replica's node, the source's data is the replica. It is current however long it was unused.
    return role === "replica" || syncEndedAtMs !== undefined ? (usedAtMs ?? []) : [];
  });
  return timesMs.length === 0 ? undefined : Math.min(...timesMs);
}

/**
 * Marks a volume replica as not yet synced if the replica is gone from its node. `docker volume prune --all` deletes
 * replicas, because no container mounts them. Corrects the replica's time if its data is older, and lets it sync at once.
 */
function reconcileReplica({ state, inventories, changeSet }: PinReconcileContext, replica: VolumeReplica): void {
  const { id, volumeIds, nodeId, snapshotAtMs, stagedAtMs } = replica;
  // Skip a replica that has no complete snapshot yet, or whose newer snapshot waits to replace the current one.
  if (snapshotAtMs === undefined || stagedAtMs !== undefined) return;
  const [name] = lostReplicaVolumes(state, replica, (volume) => isMissingOnNode(inventories, nodeId, volume));
  const earlierMs = earlierReplicaTimeMs(state, replica, inventories.get(nodeId));
  const report = (record: VolumeReplica, message: string): void => {
    changeSet.addChange({ op: "put", kind: "volumeReplica", record });
    const subject = { kind: "volume", id, name: state.volume.get(id)?.name ?? id };
    changeSet.addEvent({ type: "volume.copy_failed", subject, message: `${message}: ${record.lastError}` });
  };
  if (name !== undefined) {
    const lastError = `${nodeName(state, nodeId)} no longer has ${name}`;
    report({ id, volumeIds, nodeId, lastError }, "the second copy is gone");
  } else if (earlierMs !== undefined) {
    const { syncEndedAtMs: _syncEndedAtMs, ...rest } = replica;
    const lastError = `the disk of ${nodeName(state, nodeId)} has gone back to an earlier state`;
    report({ ...rest, snapshotAtMs: earlierMs, lastError }, "the second copy is older than davit had recorded");
  } else if (volumeIds.some((volumeId) => state.volumePin.get(volumeId)?.conflict !== undefined)) {
    // The record may be from the coordinator's backup, and the user chooses a copy by its age.
    const reportedMs = reportedReplicaTimeMs(state, replica, inventories.get(nodeId)) ?? 0;
    if (reportedMs > snapshotAtMs)
      changeSet.addChange({ op: "put", kind: "volumeReplica", record: { ...replica, snapshotAtMs: reportedMs } });
  }
}
