// Defines the record of a transfer of volume data to a node. Data only.

import type { Id, NodeId, VolumeId } from "./ids.ts";

/**
 * Stored until the data is in place, so that a restarted coordinator continues the transfer. Key: the transfer's id.
 */
export type VolumeTransfer = {
  readonly id: Id<"volumeTransfer">;
  /** Volumes that one service mounts are transferred together. */
  readonly volumeIds: readonly VolumeId[];
  /** The source node. Absent if a user uploaded the data, which is then already complete on the node `to`. */
  readonly from?: NodeId;
  readonly to: NodeId;
  readonly startedAtMs: number;
  /**
   * If set, no task may use the volumes until the data is in place. Otherwise their services keep running while most of
   * the data is copied.
   */
  readonly isHeld?: true;
  /** The error of the last attempt. */
  readonly failure?: string;
  /** How many tries have failed. Absent: none. */
  readonly failedTries?: number;
  /** How many tries failed while the services were stopped. Absent: none. */
  readonly failedStops?: number;
};
