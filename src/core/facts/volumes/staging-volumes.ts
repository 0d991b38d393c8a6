// Finds the staging volumes (temporary volumes that receive copied data) that are in use according to the stored
// records. Pure.

import { idSourceFrom, type NodeId, type VolumeId } from "../../base/ids.ts";
import type { RollbackItem } from "../../model/cluster/data-rollback.ts";
import { listOf } from "../../model/lists.ts";
import { type StagingKind, stagingName } from "../../model/volumes/staging-volume.ts";
import type { UnfinishedMove } from "../../model/volumes/volume-transfer.ts";
import type { State } from "../../model/world.ts";
import { dataRollbacksOf, isUnfinished } from "../cluster/data-rollbacks.ts";

/**
 * Returns the names of the staging volumes that a transfer, a restore or a volume replica (a standby copy) may own on
 * this node.
 */
export function ownedStagingNames(state: State, nodeId: NodeId): readonly string[] {
  const { volumeTransfer, volumeBackup, volumeReplica } = state;
  const transferred = [...volumeTransfer.values()].flatMap(({ to, volumeIds }) => (to === nodeId ? volumeIds : []));
  const restored = [...volumeBackup.values()].flatMap(({ id, run }) =>
    run !== undefined && run.kind !== "backup" && (run.nodeId ?? nodeId) === nodeId ? [id] : [],
  );
  const replicated = [...volumeReplica.values()].flatMap((replica) =>
    replica.nodeId === nodeId ? replica.volumeIds : [],
  );
  const rolledBack = dataRollbacksOf(state)
    .flatMap((rollback) => (isUnfinished(rollback) ? rollback.items : []))
    .filter((item) => item.nodeId === nodeId && item.kind !== "host_folder" && item.state !== "swapped");
  return [
    ...[...transferred, ...restored, ...rolledBack.map(stagingIdOf)].map((id) => stagingName("incoming", id)),
    ...replicated.map((id) => stagingName("copying", id)),
    ...unfinishedStagingNames(state, nodeId),
  ];
}

/** An image's volume has no ID of its own. */
export function stagingIdOf({ source, volumeId }: RollbackItem): VolumeId {
  return volumeId ?? idSourceFrom(source)<"volume">();
}

/**
 * Like `ownedStagingNames`, but leaves out the names for volume replicas whose last sync was complete. Those replicas
 * have no staging volume.
 */
export function stagingNamesWithData(state: State, nodeId: NodeId): readonly string[] {
  const unusedNames = [...state.volumeReplica.values()]
    .filter(
      ({ snapshotAtMs, stagedAtMs, lastError }) =>
        snapshotAtMs !== undefined && (stagedAtMs ?? lastError) === undefined,
    )
    .flatMap(({ volumeIds }) => volumeIds.map((id) => stagingName("copying", id)));
  return ownedStagingNames(state, nodeId).filter((name) => !unusedNames.includes(name));
}

export function unfinishedMovesOf(state: State): readonly UnfinishedMove[] {
  return listOf(state, "unfinishedMove");
}

function unfinishedStagingNames(state: State, nodeId: NodeId): readonly string[] {
  return unfinishedMovesOf(state).flatMap(({ to, volumeIds, staging = "incoming" }) =>
    to === nodeId ? volumeIds.map((id) => stagingName(staging, id)) : [],
  );
}

/** Whether an unfinished move left data in the volume's staging volume on this node. Do not overwrite that data. */
export function hasUnfinishedMove(
  state: State,
  volumeId: VolumeId,
  nodeId: NodeId,
  staging: StagingKind = "incoming",
): boolean {
  return unfinishedStagingNames(state, nodeId).includes(stagingName(staging, volumeId));
}
