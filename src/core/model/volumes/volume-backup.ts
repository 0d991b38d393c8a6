// Defines the backup state of a volume: the last results, the current operation and the next scheduled times. Data
// only.

import type { Id, NodeId, VolumeId } from "../../base/ids.ts";
import type { BackupSpec } from "../services/service-spec.ts";
import type { Verification } from "./verification.ts";

/** The environment variable that passes the private key for an SFTP server to a node. */
export const SSH_KEY_VARIABLE = "DAVIT_SSH_KEY";

export type BackupOperation = "backup" | "verify" | "restore";

/** The names of the secrets that open an SFTP or S3 server. */
export type BackupLogin = Pick<BackupSpec, "secretEnv" | "sshKey">;

/**
 * Identifies a volume's backups in a repository, and the secrets needed to read them. `password` is the name of the
 * secret that holds the repository's password. The volume itself does not need to exist.
 */
export type BackupSource = Pick<BackupSpec, "repository" | "secretEnv" | "sshKey"> & {
  /** The name of the volume that the backups were made of. */
  readonly volume: string;
  readonly password: string;
  /** Set for the backups of the whole cluster, whose setting has the login and the password. */
  readonly isOfCluster?: true;
};

/**
 * `moment`: the files are as a power cut would have left them. `live`: they were read one by one while programs could
 * write. `before`: the `before` command has prepared them.
 */
export type BackupConsistency = "moment" | "live" | "before";

/** The stack's newest deployment at the time of a backup, and the images that had last run on the data. */
export type WrittenBy = { readonly deployment?: number; readonly images?: readonly string[] };

/** The fields of `WrittenBy` are absent for old snapshots. */
export type Snapshot = WrittenBy & {
  readonly id: string;
  readonly atMs: number;
  /** The total size of its files. Absent if it was not requested or could not be measured in time. */
  readonly bytes?: number;
  /** True if the snapshot is from a failed backup and lacks files that could not be read. */
  readonly isIncomplete?: true;
  /** True if the `before` command did not run, because no container was running. */
  readonly isBeforeSkipped?: true;
  /** The ID of the volume that made it. Absent for old snapshots, and for those that were made with restic alone. */
  readonly volumeId?: string;
  /** Absent for incomplete snapshots, if `before` did not run, and for old snapshots. */
  readonly consistency?: BackupConsistency;
  /** For a live snapshot: the program, such as PostgreSQL, whose database was running on the files. */
  readonly liveDatabase?: string;
  /** The moment that the snapshot shows, which is shortly before `atMs`. */
  readonly momentMs?: number;
  /** The ID of the stack's backup of which it is a part. */
  readonly stackSnapshot?: string;
  /** The ID that it had before its tags were changed. */
  readonly originalId?: string;
};

/** What the record of a backup says about its state. */
export type BackupSoundness = {
  readonly consistency?: BackupConsistency;
  /** As in `Snapshot`. */
  readonly liveDatabase?: string;
  /** With `liveDatabase`: the last crash-consistent backup before this one, which stays in the repository. */
  readonly lastConsistent?: SnapshotSize & { readonly atMs: number };
};

/** How much of a volume's files a backup has read. The total grows while restic is still counting. It is not stored. */
export type BackupProgress = { readonly doneBytes: number; readonly totalBytes: number };

/** A pending or running operation. It is stored until it has finished, so that a restarted coordinator repeats it. */
export type BackupRun = {
  readonly id: Id<"backupRun">;
  readonly kind: BackupOperation;
  readonly requestedAtMs: number;
  readonly isScheduled?: true;
  /** The node that has the data or is to receive it. If absent, the only node that has the data is used. */
  readonly nodeId?: NodeId;
  /** For a restore: the node that had the volume's current data when the restore was requested. */
  readonly replacedNodeId?: NodeId;
  /** For a restore: the id of the backup, or "latest". */
  readonly snapshot?: string;
  /** What "latest" meant when a restore replaced a running backup. That backup may still save the damaged data. */
  readonly latestAtRequest?: string;
  /** For a restore: the backups to read instead of the volume's own. */
  readonly source?: BackupSource;
  /**
   * For a restore: the user has agreed that the volume's current data is deleted if the node has no space for both the
   * current and the restored data.
   */
  readonly mayDeletePrevious?: true;
  /** With `mayDeletePrevious`: the node's fingerprint of the data at the request. No other data may be deleted. */
  readonly deletableFingerprint?: string;
  /**
   * For a backup: the user has confirmed that it should run although the volume is new or empty. This needs
   * confirmation because new snapshots may cause the retention policy to delete the existing backups.
   */
  readonly isForced?: true;
  /** The number of failed attempts. */
  readonly failures?: number;
  /** The last error, or the reason for waiting. */
  readonly message?: string;
  /** Set once the overdue event has been emitted. */
  readonly wasReportedOverdue?: true;
};

export type RestoreRequest = Pick<BackupRun, "snapshot" | "nodeId" | "source">;

/** The next run time of a schedule. `atMs` is absent if the schedule has no further runs. */
export type NextScheduledRun = { readonly schedule: string; readonly atMs?: number };

/**
 * The error of a failed operation. `madeNoSnapshot` is set for a backup that failed before it wrote to the repository.
 */
export type RunFailure = {
  readonly atMs: number;
  readonly message: string;
  readonly cause?: BackupFailureCause;
  /** Set if the cause is that the repository has the backups of an earlier volume. */
  readonly hasEarlierBackups?: true;
  readonly madeNoSnapshot?: true;
  /** For a restore: what was asked for. Earlier releases omit it. */
  readonly restore?: RestoreRequest;
};

export type BackupFailureText = Pick<RunFailure, "message" | "hasEarlierBackups">;

/**
 * `refused`: a backup of a new or empty volume could have displaced earlier backups. `data_deleted`: a failed restore
 * may have deleted the volume's data.
 */
export type BackupFailureCause = "refused" | "data_deleted";

export type TimeSpan = { readonly fromMs: number; readonly untilMs: number };

/**
 * Identifies the incomplete snapshots of failed backups. They may not be marked as incomplete in the backup repository
 * yet.
 */
export type FailedBackups = {
  /** The volume whose backups have failed. */
  readonly volumeId?: string;
  /** The ID of the last complete snapshot. */
  readonly lastCompleteSnapshotId?: string | undefined;
  /** The period in which backups have failed since that snapshot. */
  readonly span?: TimeSpan | undefined;
  /** The IDs of incomplete snapshots before `lastCompleteSnapshotId` that still lack their tag in the repository. */
  readonly untaggedSnapshotIds: readonly string[];
};

/** A complete snapshot, and the total size of its files. */
export type SnapshotSize = { readonly snapshot: string; readonly bytes: number };

/** Identifies the data that a backup was made of. `generation` is the data's version in its `VolumePin`. */
export type DataOrigin = { readonly nodeId: NodeId; readonly generation?: string };

/** The backups of data that is no longer in use: `snapshot`, which was made at `untilMs`, and all older ones. */
export type KeptBackups = {
  readonly snapshot: string;
  readonly untilMs: number;
  /** Set if `snapshot` is from a failed backup. Its ID changes when it is tagged as incomplete. */
  readonly isIncomplete?: true;
  /** Set if the volume did not make all of them, so that another cluster may still need them. */
  readonly mayBeForeign?: true;
  /** Set if they are kept only because their origin is not recorded, and nothing suggests that the data has changed. */
  readonly isOnlyForOldVersion?: true;
};

/** A volume's last backup, as its node has recorded it beside the data. `repository` is as the user wrote it. */
export type BackupNote = { readonly repository: string; readonly snapshot: string; readonly atMs: number };

/** What holds a repository that is a folder of a node: that node's own disk, or a mounted share. */
export type BackupStorage = { readonly kind: "disk"; readonly nodeId: NodeId } | { readonly kind: "share" };

/** See `lastBackupBeforeDataLoss` and `isRetentionUnconfirmed`. */
export type RetentionPause = "data_loss" | "unconfirmed";

/**
 * What a listing has found in place of the last backup. `isLasting` is set once the repository has been unreadable for so
 * long that the backup no longer counts.
 */
export type BackupAbsence =
  | { readonly kind: "repository_gone" }
  | { readonly kind: "snapshot_gone"; readonly newestLeft?: { readonly snapshot: string; readonly atMs: number } }
  | { readonly kind: "unreadable"; readonly sinceMs: number; readonly isLasting?: true };

/** How many backups in a row have paused services without getting one moment, and the time and reason of the last. */
export type FutilePauses = { readonly count: number; readonly atMs: number; readonly reason: string };

/** The backup state of one volume. Key: the volume's id. */
export type VolumeBackup = {
  readonly id: VolumeId;
  /** The repository that a user named in a command. A repository in the Compose file takes precedence. */
  readonly repository?: string;
  /** The login that a user named for `repository`. It never goes to another server. */
  readonly login?: BackupLogin;
  /**
   * The settings with which the existing backups were made: the repository, and the secret that holds its password.
   * After this field is set, davit expects the repository to exist, and only a forced backup creates it again.
   */
  readonly usedSettings?: Pick<BackupSpec, "repository" | "secretEnv" | "sshKey"> & { readonly password: string };
  readonly run?: BackupRun;
  /** The repositories whose backups belong to this volume, as opposed to an earlier volume with the same name. */
  readonly ownedRepositories?: readonly string[];
  /** The newest snapshot that the repository had before the volume's first backup there. */
  readonly inheritedSnapshot?: string;
  /**
   * Set while a restored backup waits to replace the volume's data: the ID of the transfer that replaces it, and the
   * repository that the backup came from.
   */
  readonly stagedRestore?: { readonly transferId: string; readonly repository: string; readonly backup?: BackupNote };
  /** The last successful backup. `warnings` describes the backup settings that had no effect. */
  readonly lastBackup?: BackupSoundness & {
    readonly atMs: number;
    readonly snapshot: string;
    readonly bytes: number;
    readonly warnings?: readonly string[];
    /** The longest pause of the volume's services during the backup. Absent if there was none. */
    readonly pauseMs?: number;
    readonly futilePauses?: FutilePauses;
    /** Why the backup has removed no old ones. Read it with `lastBackupWarnings`. */
    readonly retentionPauses?: readonly RetentionPause[];
    /** The newest snapshots that the repository had after this backup. They reveal those of somebody else. */
    readonly seenSnapshots?: readonly string[];
    /** Set when the coordinator is restored from a backup, which may not know the volume's latest backups. */
    readonly mayBeOutdated?: true;
    /** The number of regular files. Absent if the agent did not count them. */
    readonly files?: number;
    /** Set if nearly all files were deleted or rewritten since the previous backup. */
    readonly isRewritten?: true;
    readonly origin?: DataOrigin;
    /** Set if the backup recorded none, so that `origin` is only the data that the volume had at the upgrade. */
    readonly isOriginAssumed?: true;
    /** Set if the node in `origin` has saved a note about this snapshot next to the volume's data. */
    readonly isNotedOnNode?: true;
    /** Set if the cluster's recovery key opens the repository. */
    readonly hasRecoveryPassword?: true;
    /** For a repository on a node: the node that had its name when the repository was last read. */
    readonly repositoryNodeId?: NodeId;
    readonly storage?: BackupStorage;
    readonly absence?: BackupAbsence;
  };
  /**
   * Set after a restore of the coordinator if a node has reported a backup that is newer than `lastBackup`. The next
   * backup clears it.
   */
  readonly newerBackup?: BackupNote;
  /** The backup from which the volume was restored. It counts only until the volume has a `lastBackup`. */
  readonly restoredBackup?: BackupNote;
  /** The backups that the retention policy does not remove, in the repository of `lastBackup`. */
  readonly keptBackups?: KeptBackups;
  /**
   * The last backup before the volume lost most of its data. While this field is set, the retention policy removes
   * nothing. A forced backup or a restore clears the field.
   */
  readonly lastBackupBeforeDataLoss?: SnapshotSize;
  /**
   * Set when the coordinator is restored from a backup, which may have an older and shorter retention policy. While
   * set, the policy removes nothing. A deployment of the backup settings or a forced backup clears it.
   */
  readonly isRetentionUnconfirmed?: true;
  /**
   * The period in which backups have failed since `lastBackup`: from the start of the first failed attempt to the end
   * of the last.
   */
  readonly failurePeriod?: TimeSpan;
  /**
   * The IDs of snapshots before `lastBackup` that could not be marked as incomplete in the repository, for example
   * because it was locked.
   */
  readonly untaggedSnapshotIds?: readonly string[];
  /** The last successful test restore. */
  readonly lastVerification?: Verification;
  /** The error of each operation whose last run failed. */
  readonly lastFailures?: Readonly<Partial<Record<BackupOperation, RunFailure>>>;
  /** The last check of the repository. `settingsKey` identifies the settings and secrets that it was made with. */
  readonly repositoryCheck?: {
    readonly settingsKey: string;
    readonly atMs: number;
    readonly failure?: string;
    readonly hasEarlierBackups?: true;
  };
  /** The next scheduled backup and verification. */
  readonly nextRuns?: Readonly<Partial<Record<"backup" | "verify", NextScheduledRun>>>;
};

/** The name of the secret that holds the generated repository password. */
export const PASSWORD_SECRET = "volume_backup_password";

export type SnapshotResult = {
  readonly snapshot: string;
  readonly bytes: number;
  /** The number of bytes that were not yet in the repository. */
  readonly addedBytes: number;
  /** The number of regular files, and how many of them are unchanged.  */
  readonly files?: number;
  readonly unchangedFiles?: number;
  /**
   * The most recent earlier snapshots, as the node recorded them with the data. Absent if the node cannot record them.
   */
  readonly earlierSnapshots?: readonly string[];
  /** As in `Snapshot`. */
  readonly liveDatabase?: string;
  /** Says what has changed, if the snapshot does not show the requested moment. */
  readonly change?: string;
  /** Names the files that are missing from the snapshot, if there are any. */
  readonly readFailure?: string;
  /** Set if a command in the `before` text failed, but the text went on and ended with success. */
  readonly beforeFailure?: string;
  /** Parts of the settings that had no effect. */
  readonly warnings: readonly string[];
  /** Remarks for the result, such as the error output of a command that succeeded. */
  readonly notes: readonly string[];
};
