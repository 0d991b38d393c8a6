// Defines the record of a volume replica and the default interval between its syncs. A volume replica is a standby copy
// of one or more volumes on a second node. Data only.

import type { NodeId, VolumeId, WallMs } from "../../base/ids.ts";
import type { DataHistory } from "./data-history.ts";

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
  /** The time of a newer snapshot that is fully copied to the node but has not replaced the current one yet. */
  readonly stagedAtMs?: WallMs;
  /**
   * The data histories (records that identify a volume's data) of the source volumes at `stagedAtMs`, in the order of
   * `volumeIds`.
   */
  readonly stagedHistories?: readonly DataHistory[];
  /** When an import or a restore last replaced the source data. An earlier snapshot has none of the new data. */
  readonly sourceReplacedAtMs?: WallMs;
  /** When the last sync ended. */
  readonly syncEndedAtMs?: WallMs;
  /**
   * Set if the replica was synced by a davit version that also copies empty volumes. It does not mean that any volume
   * is empty. Old syncs omitted empty volumes, so a replica without this flag is synced immediately.
   */
  readonly syncsEmptyVolumes?: true;
  /**
   * Set if a user has abandoned the replica's source data. The replica is no longer synced. It can still be promoted to
   * the primary copy until a task creates new data; after that it counts as stale data. Also set if the source
   * data was deleted before the first sync was complete.
   */
  readonly isSourceAbandoned?: true;
  /** The error of the last attempt. */
  readonly lastError?: string;
  /** The number of failed attempts of the current sync. Absent means 0. */
  readonly failedAttempts?: number;
  /** When davit stopped retrying the last sync. Absent if a sync has succeeded since. */
  readonly gaveUpAtMs?: WallMs;
  /** The nodes that had no space for the first sync. The replica is placed on another node if possible. */
  readonly fullNodeIds?: readonly NodeId[];
};
