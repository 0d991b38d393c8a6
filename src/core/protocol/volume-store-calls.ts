// Defines four requests from the coordinator to an agent. The first lists the node's volumes. The second records
// whether a volume's data is current, in the history that is stored with the data. The third activates new data: it
// replaces a volume's data with that of a temporary (staging) volume. The fourth asks whether a task has written to the
// files that a deployment has sent. Data only.

import type { DataHistory, Lineage } from "../model/volumes/data-history.ts";
import type { CopyContent, KnownFiles } from "../model/volumes/sent-files.ts";
import type { BackupNote } from "../model/volumes/volume-backup.ts";

/** A Docker volume on a node. */
export type StoredVolume = {
  readonly name: string;
  /** Absent if no agent has recorded a history, or if the data was replaced without it afterwards. */
  readonly history?: DataHistory;
  readonly labels: Readonly<Record<string, string>>;
  /** Paths near the volume's mount point whose files are not in the volume, because the image declares a VOLUME there. */
  readonly outsidePaths?: readonly string[];
  /** The last backup that this node has made of the volume. */
  readonly lastBackup?: BackupNote;
  /**
   * When the volume's top folder last changed, or any file if the data is davit's and has no history. Absent if the agent
   * is too old to report it.
   */
  readonly modifiedAtMs?: number;
  /**
   * Set if the data is mounted from somewhere else, through a volume driver or a mount option. Such a volume has no
   * history. This field does not say whether a container uses the volume.
   */
  readonly isMounted?: true;
  /** Set if the volume has no files. */
  readonly isEmpty?: true;
  /** Set if the volume has no label of davit and no history file, not even an invalid one. */
  readonly unmarked?: { readonly isEmpty: boolean };
};

export type ListVolumesResponse = { readonly volumes: readonly StoredVolume[] };

/**
 * The role that the coordinator gives to the data of a volume on a node: the current data ("primary"), a copy of it
 * ("replica"), or outdated data ("stale").
 */
export type RoleAssignment =
  /**
   * `hadHistory` means that the data had a history before. The node then refuses a volume that was deleted and that
   * Docker has created again. `hadGeneration` means that the data had the generation in `lineage` before. The node then
   * refuses data of an earlier generation. `isCopied` increments the history's `copyCount`.
   */
  | {
      readonly role: "primary";
      readonly lineage?: Lineage;
      readonly hadHistory?: true;
      readonly hadGeneration?: true;
      readonly isCopied?: true;
    }
  /**
   * Used only for a replica that is older than histories. `lineage` is the version of the data.
   * `dataId` identifies the primary data that the replica was copied from.
   */
  | { readonly role: "replica"; readonly lineage: Lineage; readonly dataId: string }
  | { readonly role: "stale"; readonly supersededBy: NonNullable<DataHistory["supersededBy"]> };

export type AssignRoleRequest = { readonly volume: string; readonly assignment: RoleAssignment };

/** What a staging volume holds. */
export type StagedContent =
  /**
   * A copy of another node's data, for a move or a replica. It gets the role "replica" in both cases. The data of a
   * move becomes primary only after the coordinator has committed the move.
   */
  | { readonly kind: "copy"; readonly source: DataHistory; readonly copiedAtMs: number }
  /** Imported, restored or reactivated data. It becomes the primary data. */
  | { readonly kind: "new"; readonly lineage: Lineage }
  /** The data that an unfinished move of `volume` has copied. The data is saved as a separate volume. */
  | { readonly kind: "unfinished"; readonly volume: string };

export type ActivateRequest = {
  readonly volume: string;
  /** The labels for the volume, if it has to be created. */
  readonly labels: Readonly<Record<string, string>>;
  readonly staging: string;
  readonly content: StagedContent;
  /** Lets a retry detect that an earlier attempt has completed. */
  readonly operationId: string;
  /** The name of the volume that receives the replaced data. */
  readonly keepAs: string;
  /**
   * Applies if the volume already has data without a history. It says what the coordinator knows about that data: it is
   * a replica, it is other data of this volume, or it is unknown. Unknown data is not touched, and the request fails.
   */
  readonly existingData: "replica" | "known" | "unknown";
  /** Set if the staging volume may be absent, because the sync found that the volume already equals its source. */
  readonly mayBeUnchanged?: true;
};

/** `keptAs` names the volume that holds the replaced data. It is absent if nothing had to be kept. */
export type ActivateResponse = { readonly keptAs?: string };

export type CheckFilesRequest = { readonly volume: string; readonly known: KnownFiles };

/** Without `content`, the volume is gone or has only placeholders. */
export type CheckFilesResponse = { readonly content?: CopyContent };
