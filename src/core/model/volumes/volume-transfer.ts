// Defines the record of a transfer of volume data to a node. Data only.

import type { Id, NodeId, VolumeId } from "../../base/ids.ts";
import type { StagingKind } from "./staging-volume.ts";

/**
 * A transfer in progress. It is stored until the data is in place, so that a restarted coordinator continues it. Key:
 * the transfer's id.
 */
export type VolumeTransfer = {
  readonly id: Id<"volumeTransfer">;
  /** Volumes that one service mounts are transferred together. */
  readonly volumeIds: readonly VolumeId[];
  /** The source node. Absent if a user uploaded the data, which is then already complete on the node `to`. */
  readonly from?: NodeId;
  readonly to: NodeId;
  /**
   * Set if the transfer undoes an import or a restore by bringing back the volume's old data. The value is the name of
   * the volume that holds the old data. That volume is on the node `to`.
   */
  readonly undoFromVolume?: string;
  /** With `undoFromVolume`: the node that had the volume's current data when the transfer was requested. */
  readonly replacedNodeId?: NodeId;
  /** Set if the transfer replaces an outdated copy with an empty volume, for `davit volume forget`. */
  readonly replacesWithEmptyVolume?: true;
  /** Set if davit has begun the move, because the volumes are configuration and their services must leave the node. */
  readonly isAutomatic?: true;
  readonly startedAtMs: number;
  /**
   * Set while the volumes are locked: no task may use them until the data is in place. Until the lock is set, their
   * services keep running while most of the data is copied.
   */
  readonly isLocked?: true;
  /** The error of the last attempt. */
  readonly lastError?: string;
  /** The number of failed attempts. Absent means 0. */
  readonly failedAttempts?: number;
};

/**
 * A move, or the first sync of a volume replica (a standby copy), that ended before it was complete. Its data is still
 * in temporary staging volumes on the node `to`. davit has yet to save that data as separate volumes ("replaced data").
 */
export type UnfinishedMove = Pick<VolumeTransfer, "id" | "volumeIds" | "to"> & {
  /** Absent means "incoming", as for a move. */
  readonly staging?: StagingKind;
};
