// Defines the requests from the coordinator to an agent to run restic on a volume's backup repository. Pure.

import type { BackupRepository } from "../model/volumes/backup-repository.ts";
import type { Snapshot, SnapshotResult, WrittenBy } from "../model/volumes/volume-backup.ts";
import type { ClusterBackupOperations, ClusterResticOperations } from "./cluster-backup-calls.ts";
import type { PeerListener, PeerRoute } from "./peer-route.ts";
import type { VerifyOptions, VerifyResult } from "./verify-calls.ts";

/** The folder of one volume in a repository, as the node that runs restic reaches it. */
export type RepositoryLocation =
  /** A local path or an S3 URL, in restic's syntax. */
  | { readonly kind: "direct"; readonly url: string }
  | {
      readonly kind: "sftp";
      readonly host: string;
      readonly user: string;
      readonly port: number;
      readonly path: string;
    }
  /** A path on another node. The coordinator connects the request to an SFTP server there. */
  | { readonly kind: "peer"; readonly path: string };

/** `isOwnFolder` says whether a repository on a node is on the one that runs restic. */
export function locationIn(repository: BackupRepository, folder: string, isOwnFolder: boolean): RepositoryLocation {
  if (repository.kind === "s3") return { kind: "direct", url: `${repository.url}/${folder}` };
  const path = `${repository.path}/${folder}`;
  if (repository.kind !== "sftp") return isOwnFolder ? { kind: "direct", url: path } : { kind: "peer", path };
  const { host, user = "root", port = 22 } = repository;
  return { kind: "sftp", host, user, port, path };
}

export type RepositoryAccess = {
  /** Used to name the volume's temporary files on the node. Only one write operation per volume runs at a time. */
  readonly volumeId: string;
  readonly location: RepositoryLocation;
  /**
   * The host name that restic records in snapshots. It does not change when the volume moves, so the next backup is
   * still incremental.
   */
  readonly label: string;
  /** The environment variables for restic, with Base64 values. */
  readonly secrets: Readonly<Record<string, string>>;
  /** Set if the owner of a confined token may be able to write the repository directly. */
  readonly isUntrusted?: boolean;
};

/** The commands that run before and after a backup, in a running container that mounts the volume. */
export type BackupHooks = {
  /** The full names of the services whose containers may run them. */
  readonly services: readonly string[];
  readonly before?: readonly string[] | undefined;
  readonly after?: readonly string[] | undefined;
};

export type SnapshotRequest = {
  readonly volume: string;
  readonly hooks: BackupHooks;
  /** The repository as the user wrote it. The node records it, so that a restored coordinator can find the backup. */
  readonly repository?: string;
  /** If true, a volume whose files hold no data is refused with `conflict`. */
  readonly refuseIfEmpty: boolean;
  /** The time of the previous backup. Files that were last modified before it count as unchanged. */
  readonly previousAtMs?: number | undefined;
  /** If true, restic also reads the files whose size and times have not changed. */
  readonly readsAllFiles?: boolean;
  /** The moment of `holdMoment` to read. The snapshot is then marked as incomplete until `confirmSnapshot`. */
  readonly momentId?: string;
  /**
   * Set for a backup of the whole cluster. Its index says which snapshots count, so they get no mark, and the node
   * records nothing beside the data. `volume` may then be a path on the host.
   */
  readonly isIndexed?: true;
  /** The snapshot records it. */
  readonly writtenBy?: WrittenBy;
};

export type RestoreRequest = {
  readonly volume: string;
  readonly snapshot: Snapshot;
  /**
   * A restore may delete the volume's files first if `fingerprintData` still returns this value. It does so only if
   * there is not enough space for the snapshot otherwise.
   */
  readonly deletableFingerprint?: string | undefined;
  /** Set if the user's command has `--delete-previous`, so that a lack of space may advise it. */
  readonly offersDeletion?: true;
  /** Set if the snapshot is that of a host's folder. */
  readonly isOfFolder?: true;
};

/** `path` begins at the folder that was backed up, which itself is "/". `name` is its name in the archive. */
export type SnapshotFilesRequest = { readonly snapshot: string; readonly path: string; readonly name: string };
/** Only with `read` is there any output. `special` is a symbolic link, a pipe or a device. */
export type SnapshotFilesResult = "read" | "missing" | "special";
export type SnapshotFiles = AsyncGenerator<Uint8Array, SnapshotFilesResult>;

/** A retention policy, such as `{ daily: 7 }`. */
export type Retention = Readonly<Record<string, number>>;

/**
 * The operations on a repository. Each operation opens the repository only one time, because a connection to another
 * node cannot be reused.
 */
export type ResticOperations = ClusterResticOperations & {
  /** Creates the repository with this format version, unless it exists. */
  initRepository: { input: { readonly format: number }; result: null };
  /** Removes the locks whose process has ended on this node, or that nobody has renewed for 30 minutes. */
  unlockRepository: { input: object; result: null };
  /** Lets a further password open the repository. `password` is in Base64. */
  addPassword: { input: { readonly password: string }; result: null };
  /** Lists the snapshots, oldest first, with the sizes that are known. */
  listSnapshots: { input: object; result: readonly Snapshot[] };
  /** Returns the total size of a snapshot's files. */
  measureSnapshot: { input: { readonly snapshot: string }; result: number };
  createSnapshot: { input: SnapshotRequest; result: SnapshotResult };
  /** Removes the mark as incomplete, which gives the snapshot a new ID. */
  confirmSnapshot: { input: { readonly snapshot: string }; result: null };
  /** Lists the snapshots, and records the new ID of `snapshot` beside the volume's data. */
  recordConfirmedSnapshot: {
    input: Pick<SnapshotRequest, "volume" | "repository"> & Pick<SnapshotResult, "snapshot" | "bytes">;
    result: readonly Snapshot[];
  };
  markSnapshotIncomplete: { input: { readonly snapshot: string }; result: null };
  /** Lists the snapshots that a retention policy would remove. */
  listExpiredSnapshots: { input: { readonly keep: Retention }; result: readonly Snapshot[] };
  removeSnapshots: { input: { readonly snapshots: readonly string[] }; result: null };
  /**
   * Outputs a file or folder of a snapshot as a tar archive. It needs the feature `clusterBackups`. It opens the
   * repository several times, so that must not be on another node.
   */
  readSnapshotFiles: { input: SnapshotFilesRequest; result: SnapshotFilesResult };
  /** Restores a snapshot into the staging volume, a temporary volume whose data later replaces the volume's data. */
  restoreSnapshot: { input: RestoreRequest; result: null };
  /**
   * Restores a snapshot to a temporary place, and compares the restored files with the volume's files. Files that have
   * changed since the snapshot are not compared.
   */
  verifySnapshot: { input: RestoreRequest & VerifyOptions; result: VerifyResult };
};

export type ResticOperation = keyof ResticOperations;
export type ResticInput<Name extends ResticOperation> = ResticOperations[Name]["input"];
export type ResticResult<Name extends ResticOperation> = ResticOperations[Name]["result"];

/** `peer` is set for a repository on another node. */
export type ResticRequest<Input> = {
  readonly access: RepositoryAccess;
  readonly peer?: PeerRoute;
  readonly input: Input;
};

/** `volume` is the name of the volume that is backed up to `path`. */
export type BackupFolderRequest = { readonly path: string; readonly volume: string };
/**
 * `risk` is the reason why the folder is unsafe for backups, for example that it is in memory. Otherwise `realPath` is
 * the part of the path that exists, with its symbolic links resolved. `isOnDisk` is false for a mounted share.
 */
export type BackupFolderResponse = { readonly risk?: string; readonly realPath?: string; readonly isOnDisk?: boolean };

/**
 * The two files of an empty repository. `config` and `key` are their encrypted contents, in Base64. `keyName` is the
 * name of the key file.
 */
export type EmptyRepository = { readonly config: string; readonly keyName: string; readonly key: string };

export type BackupOperations = {
  [Name in ResticOperation]: { request: ResticRequest<ResticInput<Name>>; result: ResticResult<Name> };
} & ClusterBackupOperations & {
    /**
     * For a repository on another node, two operations replace `initRepository`: `draftRepository` returns the files of
     * an empty repository, and `storeRepository` then writes them to `path`.
     */
    draftRepository: { request: ResticRequest<ResticInput<"initRepository">>; result: EmptyRepository };
    /** Returns true if the repository is new. */
    storeRepository: { request: { readonly path: string; readonly files: EmptyRepository }; result: boolean | null };
    /** Serves this node's files to restic on another node. A backup names its folder, and stops if that disk fills up. */
    serveSftp: {
      request: { readonly listener: PeerListener; readonly backupFolder?: string | undefined };
      result: null;
    };
    /** Runs the `after` command, which a successful `createSnapshot` of one moment leaves out. */
    runAfterHook: {
      request: { readonly volumeId: string; readonly volume: string; readonly hooks: BackupHooks };
      result: Pick<SnapshotResult, "warnings" | "notes">;
    };
    checkBackupFolder: { request: BackupFolderRequest; result: BackupFolderResponse };
  };

/** The tag of a snapshot that lacks files, or whose check has failed or is still to come. */
export const INCOMPLETE_TAG = "davit-incomplete";
/** The tag of a snapshot whose `before` command did not run. Its dump may be missing, outdated or cut off. */
export const BEFORE_SKIPPED_TAG = "davit-before-skipped";

/**
 * A snapshot names the volume that made it in an exclude pattern, which matches no file. A tag would not do, because the
 * retention policy counts snapshots with different tags apart.
 */
export const VOLUME_ID_PATTERN_PREFIX = "/made-by-davit-volume/";
/**
 * A pattern of the same kind holds the snapshot's consistency: "before", "moment/" and its time in ms, "live", or
 * "live/" and the name of the database that was running.
 */
export const CONSISTENCY_PATTERN_PREFIX = "/davit-consistency/";
