// Defines the record of a rollback that returns a stack's data too, or only the data: a restore. It is stored, so a
// restarted coordinator finishes it. Data only.

import type { Id, NodeId, ServiceId, VolumeId } from "../../base/ids.ts";
import type { DataName } from "./cluster-backup.ts";

/**
 * `preparing`: the backup and the images arrive, while the stack runs as before. Only this stage can end as `failed`.
 * `stopping`: the services have their earlier versions, and no task may run. `swapping`: none runs, and the data is
 * exchanged. `starting`: the services start in the order of `depends_on`.
 */
export type DataRollbackStage = "preparing" | "stopping" | "swapping" | "starting" | "done" | "failed";

export type RollbackItem = DataName & {
  /** The ID of its transfer. The IDs of one rollback begin alike, so the names of its kept data end alike. */
  readonly id: Id<"volumeTransfer">;
  /** The name of the Docker volume, or the path on the host. */
  readonly source: string;
  readonly nodeId: NodeId;
  /** For a named volume. */
  readonly volumeId?: VolumeId;
  readonly snapshot: string;
  /** Absent if the repository does not say. */
  readonly bytes?: number;
  /** Set if the snapshot is that of a host's folder, and goes to a volume. */
  readonly isOfFolder?: true;
  /** `staged`: the backup is beside the data. `given_up`: a user has removed the data or its node, or chosen other data. */
  readonly state: "pending" | "staged" | "swapped" | "given_up";
  /** The volume or the path that has the newer data. */
  readonly keptAs?: string;
};

/** A stack keeps the record of its last one. */
export type DataRollback = {
  readonly id: string;
  readonly stack: string;
  readonly stage: DataRollbackStage;
  readonly stageSinceMs: number;
  /** Set if the code stays. `from` is the stack that has written the backup, and `migrations` run again on it. */
  readonly restore?: { readonly from: string; readonly migrations: readonly ServiceId[] };
  /** The ID of the `UpdateBackup` or the `StackSnapshot`, the time of its data, and the deployment that runs on it. */
  readonly backupId: string;
  readonly backupAtMs: number;
  readonly returnsTo: number;
  /** The number of the stack's newest deployment: at the request, and from `stopping` on the rollback's own. */
  readonly deployment: number;
  readonly createdBy?: string;
  readonly person?: string;
  readonly items: readonly RollbackItem[];
  /** The services that it has removed. Their tasks must end too. */
  readonly removedServiceIds?: readonly ServiceId[];
  /** Why it has failed, or why the last attempt of a step has. */
  readonly failure?: string;
};
