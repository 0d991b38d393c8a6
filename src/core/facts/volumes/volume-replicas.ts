// Looks up volume replicas (second copies of a volume on another node), their lag, and stale data (outdated copies of a
// volume that were left on a node). Pure.

import { DavitError } from "../../base/errors.ts";
import type { NodeId, VolumeId } from "../../base/ids.ts";
import { withSetFields } from "../../base/set-fields.ts";
import type { Node, Volume } from "../../model/records.ts";
import type { InactiveCopy } from "../../model/volumes/volume-pin.ts";
import type { VolumeReplica } from "../../model/volumes/volume-replica.ts";
import type { State } from "../../model/world.ts";
import { copiesWith, copyOn, isWithoutCurrentCopy, nodesWith, pinOf } from "./copies.ts";

/** Why davit does not choose a node with stale data for a move or a replica. */
export const OLD_COPY_REASON = "it has old data, which `davit volume prune VOLUME` deletes";
export const OTHER_DATA_REASON = "it has a Docker volume of that name that davit did not make";

/**
 * How much later than its reported time a copy may have been used before a power failure. A node saves that time about
 * once a minute.
 */
const LAST_USE_UNCERTAINTY_MS = 120_000;

/** Returns the volume replica that includes this volume. */
export function volumeReplicaOf({ volumeReplica: replicaRecords }: State, id: VolumeId): VolumeReplica | undefined {
  if (replicaRecords.size === 0) return undefined;
  return replicaRecords.get(id) ?? [...replicaRecords.values()].find(({ volumeIds }) => volumeIds.includes(id));
}

/** Returns the old data of a volume: its inactive copies, apart from the second copy. */
export function oldCopiesOf(state: State, { id }: Pick<Volume, "id">): readonly InactiveCopy[] {
  return copiesWith(pinOf(state, id), "inactive").filter(({ nodeId }) => nodeId !== volumeReplicaOf(state, id)?.nodeId);
}

export function oldDataNodesOf(state: State, volume: Pick<Volume, "id">): readonly NodeId[] {
  return oldCopiesOf(state, volume).map(({ nodeId }) => nodeId);
}

type OldCopyWrites = { readonly nodeId: NodeId; readonly sinceMs?: number; readonly untilMs?: number };

/**
 * Returns the stale data that was given up with writes that the current data lacks. Data counts once its node has
 * reported it. `untilMs` is absent if the reported time of the last use is too old to be exact.
 */
export function writesInOldCopiesOf(state: State, volume: Pick<Volume, "id">): readonly OldCopyWrites[] {
  return oldCopiesOf(state, volume).flatMap(({ nodeId, cause, sinceMs, usedAtMs, isEmpty }) => {
    if (cause !== "given_up" || isEmpty || !state.node.has(nodeId)) return [];
    if (usedAtMs === undefined || usedAtMs + LAST_USE_UNCERTAINTY_MS <= (sinceMs ?? 0)) return [];
    return withSetFields<OldCopyWrites>({ nodeId, sinceMs, untilMs: usedAtMs > (sinceMs ?? 0) && usedAtMs });
  });
}

/** Whether the node has a Docker volume with the name of one of these volumes, and with data that is not davit's. */
export function hasOtherDataOn({ volumePin }: State, volumes: readonly Pick<Volume, "id">[], nodeId: NodeId): boolean {
  return volumes.some(({ id }) => copyOn(volumePin.get(id), nodeId, "foreign"));
}

/** Throws `conflict` if an import or a restore would take the Docker volume of another application away from it. */
export function checkNoOtherData(
  state: State,
  { volume, node }: { readonly volume: Volume; readonly node: Node },
  prefix: string,
): void {
  if (!hasOtherDataOn(state, [volume], node.id)) return;
  throw new DavitError("conflict", `${prefix}: ${node.name} has a Docker volume of that name that davit did not make`, {
    hint: `choose another node. Or, if that data is not needed, run \`docker volume rm ${volume.name}\` on ${node.name}, and try again in a minute`,
  });
}

/** Whether the node's data of this volume is stale data or the volume replica. */
export function hasOnlyStaleOrReplicaData({ volumePin }: State, { id }: Volume, nodeId: NodeId): boolean {
  return copyOn(volumePin.get(id), nodeId, "current", "inactive")?.role === "inactive";
}

/**
 * Throws `conflict` if `--delete-previous` of an import or a restore would delete a replica or stale data.
 * After the loss of a node, that copy may be the newest data that is left.
 */
export function checkDeletesOnlyCurrentData(
  state: State,
  { volume, node }: { readonly volume: Volume; readonly node: Node },
  prefix: string,
): void {
  if (!hasOnlyStaleOrReplicaData(state, volume, node.id)) return;
  const copy = volumeReplicaOf(state, volume.id)?.nodeId === node.id ? "the second copy" : "old data";
  throw new DavitError(
    "conflict",
    `${prefix}: --delete-previous would delete ${copy} on ${node.name}, which may have newer data`,
    {
      hint: `choose another node, or use that data: \`davit volume use ${volume.name} --node ${node.name}\`. After that, --delete-previous may delete it`,
    },
  );
}

/** Returns the node that currently holds the primary data of the replicated volumes. */
export function primaryNodeOf({ volumePin }: State, { volumeIds }: VolumeReplica): NodeId | undefined {
  return nodesWith(volumePin.get(volumeIds[0] ?? ""), "current")[0];
}

/**
 * Returns how far a volume replica lags behind: the time from its snapshot until now. If the primary node is lost, the
 * lag ends when that node was last seen. Returns undefined if no sync has completed.
 */
export function replicationLagMs(state: State, replica: VolumeReplica, nowMs: number): number | undefined {
  if (replica.snapshotAtMs === undefined) return undefined;
  const { lastSeenAtMs = nowMs } = state.nodeStatus.get(primaryNodeOf(state, replica) ?? "") ?? {};
  return Math.max(0, lastSeenAtMs - replica.snapshotAtMs);
}

/**
 * Whether the volume's data was deleted with its node, while its second copy is complete. Its services then wait until a
 * user promotes that copy or accepts an empty volume.
 */
export function isOnlyReplicaLeft(state: State, id: VolumeId): boolean {
  if (!isWithoutCurrentCopy(state, id)) return false;
  const replica = volumeReplicaOf(state, id);
  return replica?.snapshotAtMs !== undefined && replica.isSourceAbandoned !== true && state.node.has(replica.nodeId);
}

/**
 * Whether the primary data was given up or deleted before the replica's first sync was complete. The partial copy must
 * then be saved as a separate volume ("replaced data"), so the replica's record must not change in any other way.
 */
export function isAbandonedFirstCopy(replica: VolumeReplica | undefined): boolean {
  return replica?.isSourceAbandoned === true && replica.snapshotAtMs === undefined;
}

/** Whether the replica still has the data that an import or a restore has replaced. */
export function hasEarlierData({ snapshotAtMs, sourceReplacedAtMs }: VolumeReplica): boolean {
  return snapshotAtMs !== undefined && sourceReplacedAtMs !== undefined && snapshotAtMs <= sourceReplacedAtMs;
}
