// Data of volumes on its way to a node. Data only.

import type { Id, NodeId, VolumeId } from "./ids.ts";

/** Kept until the data is in place, so that a coordinator that starts in the middle continues. Key: its own id. */
export type VolumeTransfer = {
  readonly id: Id<"volumeTransfer">;
  /** Volumes that one service mounts go together. */
  readonly volumeIds: readonly VolumeId[];
  /** The node that has the data. Absent: a user uploaded it, and it lies whole on the other node. */
  readonly from?: NodeId;
  readonly to: NodeId;
  readonly startedAtMs: number;
  /** No task has the volumes until the data is in place. Absent: their services run, and most of the data is copied meanwhile. */
  readonly isHeld?: true;
  /** Why the last try failed. */
  readonly failure?: string;
  /** How many tries failed while the services were stopped. Absent: none. */
  readonly failedStops?: number;
};
