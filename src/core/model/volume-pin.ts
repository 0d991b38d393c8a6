// Defines the record that lists the nodes with the data of a pinned volume, which is a volume on a node's local disk.
// Data only.

import type { NodeId, VolumeId } from "./ids.ts";

/**
 * The location of a pinned volume's data. The control loop writes it at the first placement, and again once a task has
 * run with the volume. Key: the volume's id.
 */
export type VolumePin = {
  readonly id: VolumeId;
  /** May include a removed node whose host still has the data. */
  readonly nodeIds: readonly NodeId[];
  /**
   * Nodes on which a task has run with the volume. The volume must exist there: no task starts on an empty replacement.
   */
  readonly madeOn?: readonly NodeId[];
  /** Nodes with stale data that a user has abandoned. No task starts on that data unless the user requests it. */
  readonly old?: readonly NodeId[];
  /**
   * Set after a user abandoned data of the volume. Tasks that have ended then no longer prove that the current data
   * exists.
   */
  readonly isRenewed?: true;
};
