// Defines the agent operations that copy volume data: between nodes for moves and replicas, and as tar archives for
// imports and exports. One pass of a copy calls `describeCopy`, `scanChanges`, `prepareCopy`, `sendFiles` with
// `receiveFiles`, and `saveListing`, in this order.

import type { PeerListener, PeerRoute } from "./peer-route.ts";

/** The disk space that files occupy, or that is free. */
export type DiskSpace = { readonly bytes: number; readonly inodes: number };

/** A volume, and the staging volume that receives its data on the target node. */
export type CopyNames = { readonly volume: string; readonly staging: string };

/**
 * `isFinal` marks the last pass of a copy. A service is waiting for that pass, so the programs that copy the data run
 * with the agent's process priority. In all other passes they run with a low priority.
 */
export type PassOptions = { readonly isFinal?: boolean };

/**
 * `isReplica` means that the copy is for a replica (a standby copy). The staging volume then starts with hard links to
 * the files that the volume already has on the target node.
 */
type CopyTarget = CopyNames & PassOptions & { readonly isReplica: boolean };

/** The data that the target node already has. */
export type CopyState = {
  /**
   * The ID of the folder that holds this data, and the ID of the folder from which its files were hard-linked. Empty if
   * there is no data.
   */
  readonly folderIds: readonly string[];
  /** A hash of the files' names, types, modes, owners, sizes and times. */
  readonly digest?: string;
};

export type ScanResult = {
  /** False if the source has no saved file list for the target's folder. Then all files count as changed. */
  readonly isIncremental: boolean;
  readonly hasChanges: boolean;
  /** The space of all files that are to be sent. */
  readonly space: DiskSpace;
  /** The total size of the regular files among them. An older agent leaves it out. */
  readonly sizeBytes?: number;
  readonly largestFileBytes: number;
  /** The total size of the holes (the unallocated parts of sparse files) in the files to be sent. */
  readonly holeBytes: number;
  /** The `CopyState.digest` of a complete copy. */
  readonly digest: string;
};

/** With `isFinal`, nothing may write to the volume, so a file that changes or vanishes is an error. */
type CopySource = CopyNames & { readonly isFinal: boolean };

/** `delete` removes the files that the source no longer has. `update` sends the files that the last scan selected. */
export type SendStep =
  | { readonly kind: "delete" }
  | ({ readonly kind: "update" } & Pick<ScanResult, "holeBytes" | "space">);

/**
 * The containers that `pauseUsers` has paused. "Users" are the containers that use the volumes. `timer` is a systemd
 * timer that resumes them if `resumeUsers` is never called.
 */
export type PausedContainers = { readonly containerIds: readonly string[]; readonly timer: string };

/** Allows an import to delete the volume's data. `neededBytes` is the disk space that the archive's files need. */
export type DeletePreviousOptions = { readonly neededBytes: number };

export type ImportedArchive = { readonly replacedFiles: number; readonly isPreviousDataDeleted: boolean };

/** Operations that lack space reject with the code `conflict` and the kind `no_space`. */
export type TransferOperations = {
  /** Deletes a staging volume, if it exists. */
  discardStaging: { request: { readonly staging: string }; result: null };
  /** With `skipsDigest`, it reads no files. An older agent ignores that field. */
  describeCopy: { request: CopyTarget & { readonly skipsDigest?: true }; result: CopyState };
  /**
   * Lists the source's files, and selects those that have changed since they were sent to the target. `folderIds`
   * identifies the target's folders that may have received them.
   */
  scanChanges: { request: CopySource & Pick<CopyState, "folderIds">; result: ScanResult };
  /** Checks the free space, and creates the staging volume unless it exists. */
  prepareCopy: { request: CopyTarget & { readonly needed: DiskSpace }; result: { readonly folderId: string } };
  /** Unless it `isFinal`, the step `update` reports the bytes that it has sent, without a total. */
  sendFiles: { request: CopySource & { readonly step: SendStep; readonly peer: PeerRoute }; result: null };
  receiveFiles: { request: CopyNames & PassOptions & { readonly peer: PeerListener }; result: null };
  /**
   * Saves the file list of the last scan, as a record of what the target folder `folderId` now contains. Deletes the
   * saved lists of all folders not in `keep`.
   */
  saveListing: { request: CopyNames & { readonly folderId: string; readonly keep: readonly string[] }; result: null };
  /** Deletes the source's saved file lists, so that the next pass sends all files. */
  discardListings: { request: CopyNames; result: null };
  /** Rejects with `conflict` if the volume cannot leave this node. Returns its size. */
  checkMoveSource: { request: { readonly volume: string }; result: DiskSpace };
  /**
   * Rejects with `conflict` if the volumes cannot move to this node. `isKnown` is true if the coordinator's records
   * list this node as having current or outdated data of the volume. Data under the volume's name on this node then
   * belongs to the cluster.
   */
  checkMoveTarget: {
    request: { readonly volumes: readonly (CopyNames & { readonly size: DiskSpace; readonly isKnown: boolean })[] };
    result: null;
  };
  /** Returns the IDs of the volume's latest backups, which this node has recorded next to the data. */
  listRecordedSnapshots: { request: { readonly volume: string }; result: readonly string[] };
  /** Returns a value that changes when a task has had the volume, or when any of its files has changed. */
  fingerprintData: { request: { readonly volume: string }; result: string };
  /** Outputs one `ListedFile` in each line, as JSON. */
  listFiles: { request: { readonly volume: string }; result: null };
  /** The same for the paths in the input, which is a JSON array, and for their directories. */
  listPaths: { request: { readonly volume: string }; result: null };
  /** Rejects with `conflict` if a full disk or a container keeps the node from using its old copy or `replaced` data. */
  checkOldData: { request: { readonly volume: string; readonly replaced?: string | undefined }; result: null };
  pauseUsers: { request: { readonly volumes: readonly string[]; readonly limitMs: number }; result: PausedContainers };
  /**
   * Resumes the paused containers. Rejects if something else has resumed one of them earlier, because that container
   * may have written during the copy.
   */
  resumeUsers: { request: PausedContainers & { readonly volumes: readonly string[] }; result: null };
  /** Outputs the files of a volume, or of a folder on the host, as a tar archive. */
  exportArchive: {
    /** With `momentId`, reads a moment that the agent holds. With `mayPause`, it makes its own. */
    request: { readonly volume: string; readonly mayPause?: boolean; readonly momentId?: string | undefined };
    /** `liveReason` says why the archive does not show one moment. Null if the agent has not tried. */
    result: { readonly liveReason?: string | undefined } | null;
  };
  /**
   * Unpacks the input into a new staging volume. With `deletePrevious`, deletes the volume's current files if the new
   * files fit on the disk only without them. The operation outputs one byte before this deletion, so that
   * the user learns of the deletion even if the upload breaks.
   */
  importArchive: {
    request: CopyNames & { readonly deletePrevious?: DeletePreviousOptions | undefined };
    result: ImportedArchive;
  };
};
