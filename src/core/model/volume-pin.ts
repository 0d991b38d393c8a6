// Defines the record that lists the nodes with the data of a pinned volume, which is a volume on a node's local disk.
// Data only.

import type { Lineage } from "./data-history.ts";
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
  readonly createdOnNodeIds?: readonly NodeId[];
  /** Nodes with stale data that a user has abandoned. No task starts on that data unless the user requests it. */
  readonly staleNodeIds?: readonly NodeId[];
  /**
   * Set if the volume's earlier data was abandoned or moved. Normally an ended task shows that the volume was created
   * on its node. With this flag it does not, because the task may have used the earlier data.
   */
  readonly hasReplacedData?: true;
  /** The generation of the current data. Absent until a node has reported the data, and after davit 0.2.0 changed the pin. */
  readonly lineage?: Lineage;
  /** When a task last had the stale data, by node ID. During a conflict, it covers the current data too. */
  readonly staleUsedAtMs?: Readonly<Record<string, number>>;
  /** Set if the node on which the volume was created no longer has it. */
  readonly isMissing?: true;
  /** Set while davit cannot tell which copy is the newest. */
  readonly conflict?: DataConflict;
  /** Why the replica that the volume's settings ask for has no usable node. */
  readonly noReplicaReason?: string;
};

export type DataConflict = {
  /**
   * `diverged`: several copies may have been written, so a user must choose. `missing`: a node that has not answered may
   * have newer data.
   */
  readonly kind: "diverged" | "missing";
  /** The names of the nodes concerned. */
  readonly nodes: readonly string[];
  /** The lineages of all copies. The generation that the user chooses supersedes them. */
  readonly lineages: readonly Lineage[];
};

/** A host that has not reported its volumes since the coordinator was restored. */
export type UncheckedHost = {
  readonly name: string;
  readonly host: string;
  /** Set if it joined after the backup was made. Otherwise it was confirmed dead. */
  readonly isUnknown?: true;
};
