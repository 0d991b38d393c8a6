// Defines the record that lists the nodes with the data of a pinned volume, which is a volume on a node's local disk.
// Data only.

import type { NodeId, VolumeId } from "./ids.ts";

/**
 * The location of a pinned volume's data. The control loop writes it at the first placement, and again once a task has
 * run with the volume. Key: the volume's id.
 */
export type VolumePin = {
  readonly id: VolumeId;
  /** The nodes that the volume is pinned to. May include a removed node whose host still has the data. */
  readonly nodeIds: readonly NodeId[];
  /**
   * The nodes where the volume was created, because a task has run with it there. If the volume is missing on such a
   * node, tasks fail instead of starting with an empty volume.
   */
  readonly madeOn?: readonly NodeId[];
  /** Nodes with stale data that a user has abandoned. No task starts on that data unless the user requests it. */
  readonly old?: readonly NodeId[];
  /**
   * Set if the volume's earlier data was abandoned or moved. Normally an ended task shows that the volume was created
   * on its node. With this flag it does not, because the task may have used the earlier data.
   */
  readonly isRenewed?: true;
};
