// Updates the coordinator's volume records from the inventories (volume lists) that nodes report. After a restore of
// the coordinator, no new task may use a volume until every node has answered or is confirmed dead. Pure.

import { ChangeSet } from "../commands/change-set.ts";
import type { CommandContext, CommandOutcome } from "../commands/command.ts";
import { remainingKeptVolumes } from "../commands/volumes/kept-volumes.ts";
import { nodeName } from "../commands/volumes/volume-deletions.ts";
import { clusterOf } from "../facts/nodes.ts";
import { hasHistory } from "../facts/volume-holds.ts";
import { deepEqual } from "../model/canonical.ts";
import type { Cluster, Node } from "../model/records.ts";
import type { UncheckedHost } from "../model/volume-pin.ts";
import type { VolumeReplica } from "../model/volume-replica.ts";
import type { State } from "../model/world.ts";
import { type Inventories, isAbsent } from "./inventory.ts";
import {
  recordEarlyAnswers,
  recordReplacedVolumes,
  recordUnknownVolumes,
  removeLostReplacedVolumes,
} from "./record-volumes.ts";
import { type Review, reviewVolume } from "./review-volume.ts";

export function reviewInventories(
  state: State,
  inventories: Inventories,
  { nowMs, newId }: Pick<CommandContext, "nowMs" | "newId">,
): CommandOutcome<void> {
  const changeSet = new ChangeSet();
  // `awaitedNodes` is set only after a restore. `formerlyDeadNodeIds` are the nodes that the backup lists as dead. They
  // may have returned since, so they are awaited too. `uncheckedHosts` have not reported their volumes since the
  // restore.
  const {
    awaitedNodes,
    formerlyDeadNodeIds = [],
    uncheckedHosts = [],
    keptVolumes: _kept,
    ...cluster
  } = clusterOf(state);
  const putCluster = (record: Cluster): void => {
    if (!deepEqual(record, clusterOf(state))) changeSet.change({ op: "put", kind: "cluster", record });
  };
  const nodes = [...state.node.values()];
  // Here, "silent" means that a node has not reported its inventory.
  const silentNodes = nodes.filter(({ id }) => !inventories.has(id));
  const isAfterRestore = awaitedNodes !== undefined;
  const stillAwaited = silentNodes.filter(
    ({ id, confirmedDeadAtMs }) => confirmedDeadAtMs === undefined || formerlyDeadNodeIds.includes(id),
  );
  const answeredNodes = nodes.filter(({ id }) => inventories.has(id));
  if (isAfterRestore && stillAwaited.length > 0) {
    recordEarlyAnswers({ state, inventories, changeSet, nowMs, newId, unknownNodes: [] }, answeredNodes);
    putCluster({ ...clusterOf(state), awaitedNodes: stillAwaited.map(({ name }) => name).sort() });
    return changeSet.finish(undefined);
  }
  const stillUnchecked: readonly UncheckedHost[] = [
    ...uncheckedHosts.filter((host) => !answeredNodes.some((node) => isHost(node, host))),
    ...(isAfterRestore ? silentNodes.map(({ name, address }) => ({ name, host: address.host })) : []),
  ];
  const keptVolumes = remainingKeptVolumes(state, inventories);
  putCluster({
    ...cluster,
    ...(keptVolumes.length === 0 ? {} : { keptVolumes }),
    ...(stillUnchecked.length === 0 ? {} : { uncheckedHosts: stillUnchecked }),
  });
  // `isUnknown` means that the host joined after the backup was made, so it has no node record.
  const unknownNodes = stillUnchecked.filter(({ isUnknown }) => isUnknown === true).map(({ name }) => name);
  const review: Review = { state, inventories, changeSet, nowMs, newId, unknownNodes };
  for (const replica of state.volumeReplica.values()) if (!isAfterRestore) reviewReplica(review, replica);
  for (const volume of state.volume.values()) if (hasHistory(volume)) reviewVolume(review, volume, isAfterRestore);
  const newlyChecked = answeredNodes.filter(
    (node) => isAfterRestore || uncheckedHosts.some((host) => isHost(node, host)),
  );
  for (const volume of recordUnknownVolumes(review, newlyChecked)) reviewVolume(review, volume, true);
  recordReplacedVolumes(review);
  removeLostReplacedVolumes(review);
  return changeSet.finish(undefined);
}

function isHost({ name, address }: Node, host: UncheckedHost): boolean {
  return name === host.name || address.host === host.host;
}

/**
 * Returns the names of the volumes that are gone from a replica (a standby copy on a second node). `hasEmptyVolumes`
 * means that the replica was synced by a davit version that also copies empty volumes.
 */
export function lostReplicaVolumes(
  state: State,
  { volumeIds, hasEmptyVolumes }: VolumeReplica,
  isGone: (name: string) => boolean,
): readonly string[] {
  const names = volumeIds.flatMap((id) => state.volume.get(id)?.name ?? []);
  const missing = names.filter(isGone);
  // Replicas made by davit 0.2.0 omit empty volumes, so some of their volumes may never have existed.
  return hasEmptyVolumes === true || missing.length === names.length ? missing : [];
}

/**
 * Marks a volume replica as not yet synced if the replica is gone from its node. `docker volume prune --all` deletes
 * replicas, because no container mounts them.
 */
function reviewReplica({ state, inventories, changeSet }: Review, replica: VolumeReplica): void {
  const { id, volumeIds, nodeId, snapshotAtMs, stagedAtMs } = replica;
  // Skip a replica that has no complete snapshot yet, or whose newer snapshot waits to replace the current one.
  if (snapshotAtMs === undefined || stagedAtMs !== undefined) return;
  const [name] = lostReplicaVolumes(state, replica, (volume) => isAbsent(inventories, nodeId, volume));
  if (name === undefined) return;
  const failure = `${nodeName(state, nodeId)} no longer has ${name}: it was deleted outside davit`;
  changeSet.change({ op: "put", kind: "volumeReplica", record: { id, volumeIds, nodeId, failure } });
  const subject = { kind: "volume", id, name: state.volume.get(id)?.name ?? name };
  changeSet.event({ type: "volume.copy_failed", subject, message: `the second copy is gone: ${failure}` });
}
