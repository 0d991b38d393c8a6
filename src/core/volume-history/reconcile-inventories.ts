// Updates the coordinator's volume records from the inventories (volume lists) that nodes report. After a restore of
// the coordinator, no new task may use a volume until every node has answered or is confirmed dead. Pure.

import { ChangeSet } from "../commands/change-set.ts";
import type { CommandContext, CommandOutcome } from "../commands/command.ts";
import { remainingRemovedVolumesWithData } from "../commands/volumes/kept-volumes.ts";
import { nodeName } from "../commands/volumes/volume-deletions.ts";
import { clusterOf } from "../facts/nodes.ts";
import { hasRecordedData, tracksDataHistory } from "../facts/blocked-volumes.ts";
import { deepEqual } from "../model/canonical.ts";
import type { Cluster, Node } from "../model/records.ts";
import type { UnreportedHost } from "../model/volume-pin.ts";
import type { VolumeReplica } from "../model/volume-replica.ts";
import type { State } from "../model/world.ts";
import { type Inventories, isMissingOnNode } from "./inventory.ts";
import {
  markDataFromBeforePreviews,
  recordEarlyAnswers,
  recordReplacedVolumes,
  recordUnknownVolumes,
  removeLostReplacedVolumes,
} from "./record-volumes.ts";
import { type PinReconcileContext, reconcileVolumePin } from "./reconcile-pin.ts";

export function reconcileInventories(
  state: State,
  inventories: Inventories,
  { nowMs, newId }: Pick<CommandContext, "nowMs" | "newId">,
): CommandOutcome<void> {
  const changeSet = new ChangeSet();
  // `nodesUnreportedSinceRestore` is set only after a restore. `deadInBackupNodeIds` are the nodes that the backup
  // lists as dead. Those nodes may have returned since, so davit waits for their inventories too. `unreportedHosts`
  // have not reported their volumes since the restore.
  const {
    nodesUnreportedSinceRestore,
    deadInBackupNodeIds = [],
    unreportedHosts = [],
    removedVolumesWithData: _kept,
    ...cluster
  } = clusterOf(state);
  const putCluster = (record: Cluster): void => {
    if (!deepEqual(record, clusterOf(state))) changeSet.addChange({ op: "put", kind: "cluster", record });
  };
  const nodes = [...state.node.values()];
  const nodesWithoutInventory = nodes.filter(({ id }) => !inventories.has(id));
  const isAfterRestore = nodesUnreportedSinceRestore !== undefined;
  const stillAwaited = nodesWithoutInventory.filter(
    ({ id, confirmedDeadAtMs }) => confirmedDeadAtMs === undefined || deadInBackupNodeIds.includes(id),
  );
  const nodesWithInventory = nodes.filter(({ id }) => inventories.has(id));
  if (isAfterRestore && stillAwaited.length > 0) {
    recordEarlyAnswers({ state, inventories, changeSet, nowMs, newId, unknownNodes: [] }, nodesWithInventory);
    putCluster({ ...clusterOf(state), nodesUnreportedSinceRestore: stillAwaited.map(({ name }) => name).sort() });
    return changeSet.finish(undefined);
  }
  const stillUnreported: readonly UnreportedHost[] = [
    ...unreportedHosts.filter((host) => !nodesWithInventory.some((node) => isSameHost(node, host))),
    ...(isAfterRestore ? nodesWithoutInventory.map(({ name, address }) => ({ name, host: address.host })) : []),
  ];
  const removedVolumesWithData = remainingRemovedVolumesWithData(state, inventories);
  putCluster({
    ...cluster,
    ...(removedVolumesWithData.length === 0 ? {} : { removedVolumesWithData }),
    ...(stillUnreported.length === 0 ? {} : { unreportedHosts: stillUnreported }),
  });
  // `hasJoinedAfterBackup` means that the host joined after the backup was made, so it has no node record.
  const unknownNodes = stillUnreported
    .filter(({ hasJoinedAfterBackup }) => hasJoinedAfterBackup === true)
    .map(({ name }) => name);
  const context: PinReconcileContext = { state, inventories, changeSet, nowMs, newId, unknownNodes };
  for (const replica of state.volumeReplica.values()) if (!isAfterRestore) reconcileReplica(context, replica);
  const newlyReportedNodes = nodesWithInventory.filter(
    (node) => isAfterRestore || unreportedHosts.some((host) => isSameHost(node, host)),
  );
  for (const volume of state.volume.values()) {
    // The volume may have been deployed before the host with its data joined.
    const isFound =
      !hasRecordedData(state, volume.id) &&
      newlyReportedNodes.some(({ id }) => inventories.get(id)?.get(volume.name)?.history !== undefined);
    if (tracksDataHistory(volume)) reconcileVolumePin(context, volume, isAfterRestore || isFound);
  }
  for (const volume of recordUnknownVolumes(context, newlyReportedNodes)) reconcileVolumePin(context, volume, true);
  markDataFromBeforePreviews(context);
  recordReplacedVolumes(context);
  removeLostReplacedVolumes(context);
  return changeSet.finish(undefined);
}

function isSameHost({ name, address }: Node, host: UnreportedHost): boolean {
  return name === host.name || address.host === host.host;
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
  // Replicas made by davit 0.2.0 omit empty volumes, so some of their volumes may never have existed.
  return syncsEmptyVolumes === true || missing.length === names.length ? missing : [];
}

/**
 * Marks a volume replica as not yet synced if the replica is gone from its node. `docker volume prune --all` deletes
 * replicas, because no container mounts them.
 */
function reconcileReplica({ state, inventories, changeSet }: PinReconcileContext, replica: VolumeReplica): void {
  const { id, volumeIds, nodeId, snapshotAtMs, stagedAtMs } = replica;
  // Skip a replica that has no complete snapshot yet, or whose newer snapshot waits to replace the current one.
  if (snapshotAtMs === undefined || stagedAtMs !== undefined) return;
  const [name] = lostReplicaVolumes(state, replica, (volume) => isMissingOnNode(inventories, nodeId, volume));
  if (name === undefined) return;
  const lastError = `${nodeName(state, nodeId)} no longer has ${name}: it was deleted outside davit`;
  changeSet.addChange({ op: "put", kind: "volumeReplica", record: { id, volumeIds, nodeId, lastError } });
  const subject = { kind: "volume", id, name: state.volume.get(id)?.name ?? name };
  changeSet.addEvent({ type: "volume.copy_failed", subject, message: `the second copy is gone: ${lastError}` });
}
