// Defines the record of a volume replica, which holds the data of volumes on a second node, and its default sync
// interval. Data only.

import type { DataHistory } from "./data-history.ts";
import type { NodeId, VolumeId, WallMs } from "./ids.ts";

export const DEFAULT_REPLICA_SYNC_INTERVAL_MS = 300_000;

/** The replica of a group of volumes. Key: the id of the first volume. */
export type VolumeReplica = {
  readonly id: VolumeId;
  /**
   * The replicated volumes. Volumes that one service mounts are copied at the same point in time, because the service
   * needs them to be consistent.
   */
  readonly volumeIds: readonly VolumeId[];
  /** The node that stores the replica. */
  readonly nodeId: NodeId;
  /** The time of the replica's snapshot. Absent until the first one is complete. */
  readonly snapshotAtMs?: WallMs;
  /** The time of a newer snapshot that has arrived and is replacing the current one. */
  readonly stagedAtMs?: WallMs;
  /** The histories that the sources had at `stagedAtMs`, in the order of `volumeIds`. Agents of 0.2.0 have none. */
  readonly stagedHistories?: readonly DataHistory[];
  /** When the last sync ended. */
  readonly syncEndedAtMs?: WallMs;
  /**
   * Set if the replica includes empty volumes. Version 0.2.0 omitted them, so a replica without this flag is synced
   * immediately.
   */
  readonly hasEmptyVolumes?: true;
  /**
   * Set if a user has given up the data that the replica was made from. It is not synced any more. It can be promoted
   * until a task has created new data, and then becomes stale data.
   */
  readonly isAbandoned?: true;
  /** The error of the last attempt. */
  readonly failure?: string;
  /** The number of failed attempts of the current sync. Absent means 0. */
  readonly failedTries?: number;
  /** When the last sync was given up. Absent if a sync has succeeded since. */
  readonly gaveUpAtMs?: WallMs;
  /** The nodes that had no space for the first sync. Another node takes the replica if it can. */
  readonly fullNodeIds?: readonly NodeId[];
};
