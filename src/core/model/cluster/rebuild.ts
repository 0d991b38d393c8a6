// Defines the record of a cluster that is being rebuilt from its backup on new hosts. Data only.

import type { NodeId, ServiceId } from "../../base/ids.ts";
import type { Labels } from "../services/service-spec.ts";
import type { DataKind } from "./cluster-backup.ts";

/** A node's label that lists the old nodes whose place it has taken. It meets their `node.hostname` constraints. */
export const FORMER_NAMES_LABEL = "davit.former-names";

export type OldNode = {
  readonly name: string;
  readonly id?: NodeId;
  readonly labels: Labels;
  readonly isManager?: true;
  readonly architecture?: string;
  /** The node that takes its place. */
  readonly successorId?: NodeId;
};

/**
 * While an item is `pending`, no service of its stacks starts. Otherwise only its own services wait: for a place that is
 * `occupied` by other files, and for data that was `left_out` of the backup.
 */
export type RebuildItemState = "pending" | "restored" | "occupied" | "left_out";

export type RebuildItem = {
  readonly kind: DataKind | "image";
  readonly name: string;
  /** The name of the Docker volume, the path on the host, or the reference of the stored image. */
  readonly source: string;
  /** The old node. An image has none. */
  readonly node?: string;
  readonly stacks: readonly string[];
  readonly services: readonly string[];
  readonly snapshot?: string;
  readonly isFile?: true;
  readonly bytes: number;
  readonly state: RebuildItemState;
  /** Why it was left out, or why the last attempt to restore it has failed. */
  readonly reason?: string;
};

export type Rebuild = {
  readonly backupAtMs: number;
  /** Until the user confirms that the old hosts are off, the cluster makes no backups, orders and notifications. */
  readonly isRehearsal?: true;
  /** Set once each old node has its successor. No service starts before. */
  readonly hasNodes?: true;
  readonly oldNodes: readonly OldNode[];
  readonly items: readonly RebuildItem[];
  /** The services that a rehearsal has stopped. */
  readonly stoppedServiceIds?: readonly ServiceId[];
  /** What does not return as it was, apart from the items. */
  readonly notes: readonly string[];
};
