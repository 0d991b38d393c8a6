// Plans volume replicas on a second node (`x-davit.copies: 2`): which volumes get one, on which node, and which sync
// stage is next. `VolumeReplicaController` copies the data, and `promoteVolumeReplica` handles failover. Pure.

import { volumeReplicaOf, primaryNodeOf, staleDataNodesOf } from "../../facts/volume-replicas.ts";
import { transferOf } from "../../facts/volume-transfers.ts";
import { deepEqual } from "../../model/canonical.ts";
import type { NodeId } from "../../model/ids.ts";
import type { Change, Volume } from "../../model/records.ts";
import { DEFAULT_REPLICA_SYNC_INTERVAL_MS, type VolumeReplica } from "../../model/volume-replica.ts";
import type { State, World } from "../../model/world.ts";
import { bestNodeFor } from "../../place/volume-move.ts";
import { type CommandOutcome, unchanged } from "../command.ts";
import { ChangeSet } from "../change-set.ts";
import { putPin } from "./node-data.ts";
import { FIRST_PROTOCOL_WITH_COMMANDS } from "./volume-deletions.ts";
import { volumeGroupOf } from "./volume-transfers.ts";

/** Returns the changes that make the replica records (`volumeCopy`) match the volumes' replica settings (`copy`). */
export function planVolumeReplicas(world: World, nowMs: number): readonly Change[] {
  const { state } = world;
  const changes: Change[] = [];
  const replicatedVolumes = [...state.volume.values()].filter(
    ({ copy: replica, perReplica }) => replica !== undefined && perReplica !== true,
  );
  for (const replica of state.volumeCopy.values())
    if (!replicatedVolumes.some(({ id }) => replica.volumeIds.includes(id)))
      changes.push({ op: "delete", kind: "volumeCopy", id: replica.id });
  const plannedIds = new Set<string>();
  for (const volume of replicatedVolumes.sort((a, b) => (a.name < b.name ? -1 : 1))) {
    const { nodeIds = [], madeOn: createdOnNodeIds = [] } = state.volumePin.get(volume.id) ?? {};
    const [primaryNodeId] = nodeIds;
    // Leave the replica unchanged unless the volume has been created (`madeOn`) on exactly one existing node.
    if (
      plannedIds.has(volume.id) ||
      nodeIds.length !== 1 ||
      primaryNodeId === undefined ||
      !createdOnNodeIds.includes(primaryNodeId)
    )
      continue;
    if (!state.node.has(primaryNodeId)) continue;
    const volumes = volumeGroupOf(state, volume, primaryNodeId);
    for (const { id } of volumes) plannedIds.add(id);
    changes.push(...planReplica(world, nowMs, volumes, primaryNodeId));
  }
  return changes;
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
  const existing = volumeIds.flatMap((volumeId) => volumeReplicaOf(state, volumeId) ?? [])[0];
  const isNodeValid = existing !== undefined && existing.nodeId !== primaryNodeId && state.node.has(existing.nodeId);
  if (id === undefined || (isNodeValid && deepEqual(existing.volumeIds, volumeIds))) return [];
  // Never overwrite stale data, or data that is pending deletion.
  const hasOtherData = (nodeId: NodeId): boolean =>
    volumes.some(
      (volume) =>
        staleDataNodesOf(state, volume).includes(nodeId) ||
        state.volumeDeletion.get(volume.name)?.copies.some((deletion) => deletion.nodeId === nodeId) === true,
    );
  const placement = isNodeValid ? existing : bestNodeFor(world, nowMs, volumeIds, primaryNodeId, hasOtherData);
  const deletions = existing === undefined ? [] : [{ op: "delete", kind: "volumeCopy", id: existing.id } as const];
  if (!("nodeId" in placement)) return deletions;
  return [...deletions, { op: "put", kind: "volumeCopy", record: { id, volumeIds, nodeId: placement.nodeId } }];
}

/** The next action for a replica. */
export type ReplicaStage =
  | { readonly kind: "wait" }
  /** New data is staged and must now replace the previous replica. */
  | { readonly kind: "place"; readonly atMs: number }
  | { readonly kind: "copy"; readonly from: NodeId };

/**
 * Returns the next action for a replica. `doneAtMs` is when its last sync ended. A replica without `hasEmptyVolumes`
 * was made by version 0.2.0, which skipped empty volumes, so it is synced at once.
 */
export function replicaStage({ state, presence }: World, replica: VolumeReplica, nowMs: number): ReplicaStage {
  const canRunCommands = (id: NodeId): boolean =>
    presence.get(id) === "ready" && (state.nodeStatus.get(id)?.protocol ?? 1) >= FIRST_PROTOCOL_WITH_COMMANDS;
  if (!canRunCommands(replica.nodeId)) return { kind: "wait" };
  if (replica.arrivedAtMs !== undefined) return { kind: "place", atMs: replica.arrivedAtMs };
  const from = primaryNodeOf(state, replica);
  if (
    from === undefined ||
    !canRunCommands(from) ||
    replica.volumeIds.some((id) => transferOf(state, id) !== undefined)
  )
    return { kind: "wait" };
  const intervalsMs = replica.volumeIds.flatMap((id) => {
    const settings = state.volume.get(id)?.copy;
    return settings === undefined ? [] : (settings.everyMs ?? DEFAULT_REPLICA_SYNC_INTERVAL_MS);
  });
  const isDue =
    replica.doneAtMs === undefined ||
    replica.hasEmptyVolumes !== true ||
    nowMs - replica.doneAtMs >= Math.min(...intervalsMs);
  return isDue ? { kind: "copy", from } : { kind: "wait" };
}

type Update = (state: State) => CommandOutcome<void>;

/** Updates the record, but only if it still refers to the same volumes on the same node. */
function updateReplica(
  replica: VolumeReplica,
  change: (existing: VolumeReplica, changeSet: ChangeSet, state: State) => VolumeReplica,
): Update {
  return (state) => {
    const existing = state.volumeCopy.get(replica.id);
    const isDifferent = existing?.nodeId !== replica.nodeId || !deepEqual(existing.volumeIds, replica.volumeIds);
    if (existing === undefined || isDifferent) return unchanged(undefined);
    const changeSet = new ChangeSet();
    const record = change(existing, changeSet, state);
    if (deepEqual(record, existing)) return unchanged(undefined);
    changeSet.change({ op: "put", kind: "volumeCopy", record });
    return changeSet.finish(undefined);
  };
}

/** Records that all changes up to `atMs` are staged on the replica's node (stored as `arrivedAtMs`). */
export function recordReplicaStaged(replica: VolumeReplica, atMs: number): Update {
  return updateReplica(replica, (existing) => ({ ...existing, arrivedAtMs: atMs }));
}

/**
 * Records that the staged data has replaced the previous replica. The replica's node is added to the pin's `old` list,
 * which holds the nodes with data other than the primary data.
 */
export function recordReplicaSynced(replica: VolumeReplica, nowMs: number): Update {
  return updateReplica(replica, ({ failure, arrivedAtMs: stagedAtMs, ...existing }, changeSet, state) => {
    for (const id of existing.volumeIds) {
      const pin = state.volumePin.get(id);
      const { old: staleNodeIds = [] } = pin ?? {};
      if (pin !== undefined && !staleNodeIds.includes(existing.nodeId))
        changeSet.change(putPin({ ...pin, old: [...staleNodeIds, existing.nodeId] }));
    }
    if (existing.atMs === undefined || failure !== undefined)
      addReplicaEvents(state, changeSet, existing, "volume.copied", "is complete");
    return {
      ...existing,
      doneAtMs: nowMs,
      hasEmptyVolumes: true,
      ...(stagedAtMs === undefined ? {} : { atMs: stagedAtMs }),
    };
  });
}

export function recordReplicaFailure(replica: VolumeReplica, failure: string): Update {
  return updateReplica(replica, (existing, changeSet, state) => {
    if (existing.failure === undefined)
      addReplicaEvents(state, changeSet, existing, "volume.copy_failed", `could not be synced: ${failure}`);
    return { ...existing, failure };
  });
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
    changeSet.event({
      type,
      subject: { kind: "volume", id, name },
      message: `copy of volume ${name} on ${node} ${text}`,
    });
  }
}
