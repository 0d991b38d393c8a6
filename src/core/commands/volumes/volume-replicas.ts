// Plans volume replicas (standby copies on a second node, `x-davit.copies: 2`): which volumes get one, on which node,
// and what the next sync step is. A sync first copies the data to a staging area on that node, then activates it by
// swapping it into place. `VolumeReplicaController` executes the steps, and `promoteVolumeReplica` handles failover.
// Pure.

import { deepEqual } from "../../base/canonical.ts";
import type { NodeId, VolumeId } from "../../base/ids.ts";
import { mayRunOn } from "../../facts/nodes/node-constraints.ts";
import { isLost } from "../../facts/nodes/nodes.ts";
import { specOf } from "../../facts/services/current-version.ts";
import { volumeBlockReason } from "../../facts/volumes/blocked-volumes.ts";
import {
  copyOn,
  createdNodesOf,
  isDataMissing,
  isGlobalService,
  nodesWith,
  pinOf,
} from "../../facts/volumes/copies.ts";
import { hasUnfinishedMove } from "../../facts/volumes/staging-volumes.ts";
import {
  hasOtherDataOn,
  isAbandonedFirstCopy,
  OLD_COPY_REASON,
  volumeReplicaOf,
  primaryNodeOf,
  oldDataNodesOf,
} from "../../facts/volumes/volume-replicas.ts";
import { NO_SPACE_REASON } from "../../facts/volumes/volume-transfers.ts";
import { mountsVolume, servicesMounting } from "../../facts/volumes/volume-users.ts";
import { hasOutdatedAgent } from "../../model/features.ts";
import type { Change, Node, Volume } from "../../model/records.ts";
import type { DataHistory } from "../../model/volumes/data-history.ts";
import { DEFAULT_REPLICA_SYNC_INTERVAL_MS, type VolumeReplica } from "../../model/volumes/volume-replica.ts";
import type { State, World } from "../../model/world.ts";
import { bestNodeFor } from "../../place/volume-move.ts";
import { putPin, withFields } from "../../volumes/copy-list.ts";
import { observe } from "../../volumes/observe.ts";
import { volumeGroupOf } from "../../volumes/volume-groups.ts";
import { ChangeSet } from "../base/change-set.ts";
import { eventOf, unchanged, type Update } from "../base/command.ts";
import { MAX_FAILED_TRIES, mustWaitForTransfer } from "./transfer-stages.ts";

/**
 * Returns the changes that make the replica records match the volumes' replica settings (`copy`). Template volumes are
 * skipped, because they have no data.
 */
export function planVolumeReplicas(world: World, nowMs: number): readonly Change[] {
  const { state } = world;
  const changes: Change[] = [];
  const replicatedVolumes = [...state.volume.values()].filter(
    ({ copy: copySettings, perReplica: isTemplate }) => copySettings !== undefined && isTemplate !== true,
  );
  for (const replica of state.volumeReplica.values())
    if (!state.node.has(replica.nodeId) || !replicatedVolumes.some(({ id }) => replica.volumeIds.includes(id)))
      changes.push({ op: "delete", kind: "volumeReplica", id: replica.id });
    else if (hasLostSourceOfFirstCopy(state, replica))
      changes.push({ op: "put", kind: "volumeReplica", record: { ...replica, isSourceAbandoned: true } });
  for (const pin of state.volumePin.values())
    if (pin.noReplicaReason !== undefined && !replicatedVolumes.some(({ id }) => id === pin.id))
      changes.push(...setNoReplicaReason(state, [pin.id], undefined));
  const plannedIds = new Set<string>();
  for (const volume of replicatedVolumes.sort((a, b) => (a.name < b.name ? -1 : 1))) {
    const pin = pinOf(state, volume.id);
    const nodeIds = nodesWith(pin, "current");
    const [primaryNodeId] = nodeIds;
    if (nodeIds.length > 1 && pin.isShared)
      changes.push(
        ...setNoReplicaReason(state, [volume.id], "a global service has given it separate data on each node"),
      );
    // Leave the replica unchanged unless the volume has been created on exactly one existing node.
    if (
      plannedIds.has(volume.id) ||
      nodeIds.length !== 1 ||
      primaryNodeId === undefined ||
      !createdNodesOf(pin).includes(primaryNodeId)
    )
      continue;
    const volumes = replicaGroupOf(state, volume, primaryNodeId);
    if (!state.node.has(primaryNodeId) || !volumes.every((member) => canSyncFrom(state, member))) continue;
    for (const { id } of volumes) plannedIds.add(id);
    changes.push(...planReplica(world, nowMs, volumes, primaryNodeId));
  }
  // Deletions come first. If a replica's volumes split into two groups, both groups delete the replica's record, and
  // one group writes a new record under the same ID.
  return [...changes.filter(({ op }) => op === "delete"), ...changes.filter(({ op }) => op !== "delete")];
}

/** Whether the primary data was deleted before the first sync was complete, so that no sync can complete the replica. */
function hasLostSourceOfFirstCopy({ volumePin }: State, replica: VolumeReplica): boolean {
  const { volumeIds, snapshotAtMs, stagedAtMs, isSourceAbandoned } = replica;
  if ((snapshotAtMs ?? stagedAtMs ?? isSourceAbandoned) !== undefined) return false;
  return volumeIds.some((id) => isDataMissing(volumePin.get(id)));
}

/**
 * Returns the volumes that are copied together with this one, sorted by name. Volumes that no service mounts stay in
 * their replica, so that the replica is still complete when their stack is deployed again.
 */
function replicaGroupOf(state: State, volume: Volume, primaryNodeId: NodeId): readonly Volume[] {
  const isUnused = (member: Volume): boolean => servicesMounting(state, member).length === 0;
  if (!isUnused(volume)) return volumeGroupOf(state, volume, primaryNodeId);
  return (volumeReplicaOf(state, volume.id)?.volumeIds ?? [volume.id])
    .flatMap((id) => state.volume.get(id) ?? [])
    .filter((member) => isUnused(member) && nodesWith(pinOf(state, member.id), "current").includes(primaryNodeId));
}

/**
 * Whether the volume's data may be copied to its replica. False if the data is missing, or if another node may have
 * newer data.
 */
function canSyncFrom(state: State, volume: Volume | undefined): boolean {
  return (
    volume !== undefined && volumeBlockReason(state, volume) === undefined && !isDataMissing(pinOf(state, volume.id))
  );
}

/** Stores the reason why these volumes have no usable replica, or clears it if `reason` is undefined. */
function setNoReplicaReason(
  state: State,
  volumeIds: readonly VolumeId[],
  reason: string | undefined,
): readonly Change[] {
  return volumeIds.flatMap((id) => {
    const existing = state.volumePin.get(id);
    const nextReason = state.volume.get(id)?.copy === undefined ? undefined : reason;
    if (existing === undefined || existing.noReplicaReason === nextReason) return [];
    return putPin(withFields(existing, { noReplicaReason: nextReason }));
  });
}

function planReplica(
  world: World,
  nowMs: number,
  volumes: readonly Volume[],
  primaryNodeId: NodeId,
): readonly Change[] {
  const { state } = world;
  const volumeIds = volumes.map(({ id }) => id);
  const [id] = volumeIds;
  // There are several records if a service has begun to mount volumes that were copied separately.
  const records = [...state.volumeReplica.values()].filter((record) =>
    record.volumeIds.some((volumeId) => volumeIds.includes(volumeId)),
  );
  const existing = volumeIds.flatMap((volumeId) => volumeReplicaOf(state, volumeId) ?? [])[0];
  if (id === undefined || records.some(isAbandonedFirstCopy)) return [];
  // A node that has just joined may be chosen before it has listed its volumes.
  const isUnusable =
    existing === undefined ||
    existing.nodeId === primaryNodeId ||
    ((existing.snapshotAtMs ?? existing.stagedAtMs) === undefined && hasOtherDataOn(state, volumes, existing.nodeId));
  const replicaNode = isUnusable ? undefined : state.node.get(existing.nodeId);
  const fullNodeIds = existing?.fullNodeIds;
  const isDiskFull = (nodeId: NodeId): boolean => fullNodeIds?.includes(nodeId) === true;
  const assignReplicaTo = (nodeId: NodeId): readonly Change[] =>
    existing?.nodeId === nodeId && deepEqual(existing.volumeIds, volumeIds)
      ? deletions.filter((deletion) => deletion.id !== existing.id)
      : [
          ...deletions,
          { op: "put", kind: "volumeReplica", record: { id, volumeIds, nodeId, ...(fullNodeIds && { fullNodeIds }) } },
        ];
  const deletions = records.map((record) => ({ op: "delete", kind: "volumeReplica", id: record.id }) as const);
  if (existing?.isSourceAbandoned === true) return deletions;
  // A complete replica stays assigned to a lost node, which may return. A first sync must not wait for a lost node.
  const isStuck =
    replicaNode !== undefined &&
    isLost(world, replicaNode.id) &&
    (existing?.snapshotAtMs ?? existing?.stagedAtMs) === undefined;
  if (
    replicaNode !== undefined &&
    mayBePromotedOn(state, volumes, replicaNode) &&
    !isStuck &&
    !isDiskFull(replicaNode.id)
  )
    return [...assignReplicaTo(replicaNode.id), ...setNoReplicaReason(state, volumeIds, undefined)];
  // Drop an existing replica only while the primary node is connected, so that a new replica can be made.
  if (replicaNode !== undefined && world.presence.get(primaryNodeId) !== "ready") return [];
  const placement = bestNodeFor(world, nowMs, volumeIds, primaryNodeId, (nodeId) =>
    isDiskFull(nodeId) ? NO_SPACE_REASON : staleDataReason(state, volumes, nodeId),
  );
  if ("nodeId" in placement)
    return [...assignReplicaTo(placement.nodeId), ...setNoReplicaReason(state, volumeIds, undefined)];
  return [
    ...(replicaNode === undefined ? deletions : assignReplicaTo(replicaNode.id)),
    ...setNoReplicaReason(state, volumeIds, placement.reason),
  ];
}

/** No task can start on a draining or dead node, or on one that its constraints exclude. */
function mayBePromotedOn(state: State, volumes: readonly Volume[], node: Node): boolean {
  if (node.availability === "drain" || node.confirmedDeadAtMs !== undefined) return false;
  return state.service
    .values()
    .filter((service) => !isGlobalService(service) && volumes.some((volume) => mountsVolume(state, service, volume)))
    .every((service) => mayRunOn(state, specOf(state, service).template.placement, node));
}

/**
 * A node cannot hold the replica while it still has old data of these volumes. Returns the reason in that case, and
 * otherwise undefined.
 */
function staleDataReason(state: State, volumes: readonly Volume[], nodeId: NodeId): string | undefined {
  if (volumes.some((volume) => oldDataNodesOf(state, volume).includes(nodeId))) return OLD_COPY_REASON;
  const deletions = volumes.flatMap(({ name }) => state.volumeDeletion.get(name)?.targets ?? []);
  return deletions.some((deletion) => deletion.nodeId === nodeId) ? "its old data is being deleted" : undefined;
}

/** The next action for a replica. */
export type ReplicaAction =
  | { readonly kind: "wait" }
  /** New data is staged and must now replace the previous replica. */
  | { readonly kind: "activate"; readonly atMs: number }
  | { readonly kind: "copy"; readonly from: NodeId };

/**
 * Returns the next action for a replica. `isSourceAbandoned` means that a user has abandoned the primary data, so the replica
 * is no longer synced. `syncsEmptyVolumes` means that the last sync also covered any empty volumes. Old syncs skipped
 * those, so a replica without this flag is synced immediately.
 */
export function nextReplicaAction(world: World, replica: VolumeReplica, nowMs: number): ReplicaAction {
  const { state, presence } = world;
  const canRunCommands = (id: NodeId): boolean => presence.get(id) === "ready" && !hasOutdatedAgent(state, id);
  const isStagingTaken = replica.volumeIds.some((id) => hasUnfinishedMove(state, id, replica.nodeId, "copying"));
  if (!canRunCommands(replica.nodeId) || isStagingTaken) return { kind: "wait" };
  if (replica.stagedAtMs !== undefined) return { kind: "activate", atMs: replica.stagedAtMs };
  const primaryNodeId = primaryNodeOf(state, replica);
  if (
    primaryNodeId === undefined ||
    replica.isSourceAbandoned === true ||
    !canRunCommands(primaryNodeId) ||
    replica.volumeIds.some(
      (id) =>
        mustWaitForTransfer(world, id, [primaryNodeId, replica.nodeId]) || !canSyncFrom(state, state.volume.get(id)),
    )
  )
    return { kind: "wait" };
  const intervalsMs = replica.volumeIds.flatMap((id) => {
    const settings = state.volume.get(id)?.copy;
    return settings === undefined ? [] : (settings.everyMs ?? DEFAULT_REPLICA_SYNC_INTERVAL_MS);
  });
  if (nowMs - (replica.gaveUpAtMs ?? -Infinity) < Math.min(DEFAULT_REPLICA_SYNC_INTERVAL_MS, ...intervalsMs))
    return { kind: "wait" };
  const isDue =
    replica.syncEndedAtMs === undefined ||
    replica.syncsEmptyVolumes !== true ||
    nowMs - replica.syncEndedAtMs >= Math.min(...intervalsMs);
  return isDue ? { kind: "copy", from: primaryNodeId } : { kind: "wait" };
}

/** Updates the record, but only if it still refers to the same volumes on the same node. */
function updateReplica(
  replica: VolumeReplica,
  change: (existing: VolumeReplica, changeSet: ChangeSet, state: State) => VolumeReplica,
): Update {
  return (state) => {
    const existing = state.volumeReplica.get(replica.id);
    const isDifferent = existing?.nodeId !== replica.nodeId || !deepEqual(existing.volumeIds, replica.volumeIds);
    if (existing === undefined || isDifferent || isAbandonedFirstCopy(existing)) return unchanged(undefined);
    const changeSet = new ChangeSet();
    const record = change(existing, changeSet, state);
    if (deepEqual(record, existing)) return unchanged(undefined);
    changeSet.addChange({ op: "put", kind: "volumeReplica", record });
    return changeSet.finish(undefined);
  };
}

/**
 * Records that all changes up to `atMs` are staged on the replica's node. `histories` are the records that identify
 * each source volume's data at that time.
 */
export function recordReplicaStaged(replica: VolumeReplica, atMs: number, histories: readonly DataHistory[]): Update {
  return updateReplica(replica, (existing) => ({ ...existing, stagedAtMs: atMs, stagedHistories: histories }));
}

/** Records that the staged data has replaced the previous replica, which is then an inactive copy of each volume. */
export function recordReplicaSynced(replica: VolumeReplica, nowMs: number): Update {
  return updateReplica(
    replica,
    (
      {
        lastError,
        stagedAtMs,
        stagedHistories: _histories,
        failedAttempts: _failedAttempts,
        gaveUpAtMs: _gaveUp,
        fullNodeIds: _full,
        ...existing
      },
      changeSet,
      state,
    ) => {
      for (const id of existing.volumeIds) {
        const pin = state.volumePin.get(id);
        if (pin !== undefined && copyOn(pin, existing.nodeId, "inactive") === undefined)
          changeSet.addChange(putPin(observe(pin, { kind: "inactive", nodeIds: [existing.nodeId] })));
      }
      if (existing.snapshotAtMs === undefined || lastError !== undefined)
        addReplicaEvents(state, changeSet, existing, "volume.copied", "is complete");
      return {
        ...existing,
        syncEndedAtMs: nowMs,
        syncsEmptyVolumes: true,
        ...(stagedAtMs === undefined ? {} : { snapshotAtMs: stagedAtMs }),
      };
    },
  );
}

export type SyncFailure = {
  readonly reason: string;
  readonly isDiskFull: boolean;
  /** Set if the node with the primary data does not answer any more. */
  readonly isSourceDown?: boolean;
  readonly nowMs: number;
};

/**
 * Records a failed attempt. The sync is given up after `MAX_FAILED_TRIES` failures, or immediately if the node has no
 * space. A new sync starts later. Completely staged data is not deleted, and `recordActivationFailure` limits the
 * attempts to activate that data. The partial data of a first sync is not deleted while the source node is down,
 * because that data may be all that is left.
 */
export function recordReplicaFailure(
  replica: VolumeReplica,
  { reason, isDiskFull, isSourceDown = false, nowMs }: SyncFailure,
): Update {
  return updateReplica(replica, ({ failedAttempts: earlierAttempts = 0, ...existing }, changeSet, state) => {
    const report = (text: string): void => addReplicaEvents(state, changeSet, existing, "volume.copy_failed", text);
    const failedAttempts = earlierAttempts + 1;
    const keepsData = existing.stagedAtMs !== undefined || (isSourceDown && existing.snapshotAtMs === undefined);
    if (keepsData || (failedAttempts < MAX_FAILED_TRIES && !isDiskFull)) {
      if (existing.lastError === undefined) report(`could not be synced: ${reason}`);
      return { ...existing, lastError: reason, failedAttempts: Math.min(failedAttempts, MAX_FAILED_TRIES) };
    }
    if (existing.gaveUpAtMs === undefined) report(`could not be synced, and its partial data is deleted: ${reason}`);
    const record = { ...existing, lastError: reason, gaveUpAtMs: nowMs };
    // Do not look for another node if this one has a complete replica: old data is better than none.
    if (!isDiskFull || existing.snapshotAtMs !== undefined) return record;
    // If this node is already in the list of full nodes, it was tried again because all other nodes were full too.
    // Remove the others from the list then, because they may have space by now.
    const { nodeId, fullNodeIds = [] } = existing;
    return { ...record, fullNodeIds: fullNodeIds.includes(nodeId) ? [nodeId] : [...fullNodeIds, nodeId] };
  });
}

export type ActivationFailure = {
  readonly reason: string;
  readonly nowMs: number;
  readonly worldOf: (state: State) => World;
};

/**
 * Records a failed attempt to activate staged data. After MAX_FAILED_TRIES the sync is given up, and the next sync
 * starts from the staged data. The attempts continue, however, while the primary data is unavailable, because the
 * staged data is then the newest copy.
 */
export function recordActivationFailure(replica: VolumeReplica, { reason, nowMs, worldOf }: ActivationFailure): Update {
  return (state) => {
    const primaryNodeId = primaryNodeOf(state, replica);
    const isPrimaryDataAvailable =
      primaryNodeId !== undefined &&
      worldOf(state).presence.get(primaryNodeId) === "ready" &&
      replica.volumeIds.every((id) => canSyncFrom(state, state.volume.get(id)));
    const { failedAttempts = 0, isSourceAbandoned } = state.volumeReplica.get(replica.id) ?? {};
    if (failedAttempts + 1 < MAX_FAILED_TRIES || !isPrimaryDataAvailable || isSourceAbandoned === true)
      return recordReplicaFailure(replica, { reason, isDiskFull: false, nowMs })(state);
    return updateReplica(replica, (existing, changeSet) => {
      const {
        stagedAtMs: _staged,
        stagedHistories: _histories,
        failedAttempts: _failedAttempts,
        snapshotAtMs,
        ...rest
      } = existing;
      if (existing.gaveUpAtMs === undefined)
        addReplicaEvents(
          state,
          changeSet,
          existing,
          "volume.copy_failed",
          `is not retried until the next sync: ${reason}`,
        );
      // If the replica has several volumes, some may already have the new data. Drop `snapshotAtMs` in that case, so
      // that the replica cannot be promoted with data from different times.
      const snapshot = existing.volumeIds.length > 1 || snapshotAtMs === undefined ? {} : { snapshotAtMs };
      return { ...rest, ...snapshot, lastError: reason, gaveUpAtMs: nowMs };
    })(state);
  };
}

function addReplicaEvents(
  state: State,
  changeSet: ChangeSet,
  { volumeIds, nodeId }: VolumeReplica,
  type: string,
  text: string,
): void {
  const node = state.node.get(nodeId)?.name ?? "a removed node";
  for (const id of volumeIds) {
    const name = state.volume.get(id)?.name ?? id;
    changeSet.addEvent(eventOf(type, { id, name }, `copy of volume ${name} on ${node} ${text}`));
  }
}
