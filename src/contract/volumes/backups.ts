// Defines the API schemas and endpoints for volume backups.

import { z } from "@hono/zod-openapi";
import { endpoint } from "../base/endpoint.ts";
import { shortText } from "../base/fields.ts";
import type { Infer } from "../base/infer.ts";
import { optional, text, timestamp, integer } from "../base/response-fields.ts";
import { stackSpecSchema } from "../services/service-spec.ts";

export const backupOperationSchema = z.enum(["backup", "verify", "restore"]);

const missingBackupCauseSchema = z.enum([
  "repository_gone",
  "snapshot_gone",
  "node_removed",
  "node_rejoined",
  "unreadable",
]);
export type MissingBackupCause = Infer<typeof missingBackupCauseSchema>;

const consistencySchema = z.enum(["moment", "live", "before"]).openapi({
  description:
    "moment: as a power cut would have left the files; live: read while programs could write; before: prepared by that command; absent: not known",
});

const placeFields = { repository: text, isOfCluster: optional(z.literal(true)) };
/** For a live backup: the program, such as PostgreSQL, whose database was running on the files. */
const liveDatabaseField = { liveDatabase: optional(text) };
const knownBackupSchema = z
  .object({
    ...placeFields,
    snapshot: text,
    at: timestamp,
    bytes: optional(integer),
    consistency: optional(consistencySchema),
    ...liveDatabaseField,
  })
  .openapi("KnownBackup");

export const protectionSchema = z
  .object({
    state: z.enum(["backed_up", "on_own_node", "live_database", "failed", "left_out", "none"]).openapi({
      description:
        "on_own_node: no other host has a backup; live_database: the newest backup may have a damaged database; left_out: nothing is set to back it up, for the reason in leftOut",
    }),
    /** Where its next backups go. One without `cron` runs only by hand. */
    plans: z.array(z.object({ ...placeFields, cron: optional(text), nextAt: optional(timestamp) })),
    /** The last good backup, which a restore takes. */
    last: optional(knownBackupSchema),
    /** A newer backup, which has read a running database live. */
    newerLive: optional(knownBackupSchema),
    failures: z.array(z.object({ ...placeFields, message: text, at: optional(timestamp) })),
    /** Why the backups of the whole cluster leave it out. */
    leftOut: optional(text),
  })
  .openapi("Protection");
/** What the volume's own backups and those of the whole cluster together do for a piece of data. */
export type ProtectionView = Infer<typeof protectionSchema>;

export const volumeBackupSchema = z
  .object({
    /** The repository that stores the backups. Absent if none is set yet. */
    repository: optional(text),
    /**
     * The time of the last backup. `snapshot` is the ID of that backup, and `bytes` is its size. All three are absent
     * if there is no backup.
     */
    lastAt: optional(timestamp),
    /**
     * Set if the last backup that davit made is gone from this repository, or may be. `lastAt` is then that of the newest
     * backup that is known to be left.
     */
    missing: optional(z.object({ cause: missingBackupCauseSchema, repository: text })),
    /** Set if the volume's data has been replaced since the last backup, as by an import, a restore or a promotion. */
    isOfEarlierData: optional(z.literal(true)),
    /** Set if the last backup is part of one of the whole cluster, and so not in `repository`. */
    isOfCluster: optional(z.literal(true)),
    snapshot: optional(text),
    bytes: optional(integer),
    consistency: optional(consistencySchema),
    /** The longest pause of the volume's services during the last backup. Absent if there was none. */
    pauseMs: optional(integer),
    /** What the present settings ask for. Absent for `moment`, which is the default. */
    intendedConsistency: optional(z.enum(["live", "before"])),
    /** The backup from which the volume was restored, until it has made one itself. */
    restoredFrom: optional(z.object({ repository: text, snapshot: text, at: timestamp })),
    /**
     * Set if the backups in `repository` are on the node with the data, although `otherNode` could hold them.
     * `isDeclared` means that a Compose file names the volume's repository.
     */
    onOwnNode: optional(z.object({ node: text, repository: text, otherNode: text, isDeclared: z.boolean() })),
    /** Warnings about backup settings that had no effect in the last backup. Absent if there are none. */
    warnings: optional(z.array(text)),
    /**
     * Set if most of the volume's data was deleted, rewritten or replaced with an older copy. While this field is set,
     * davit removes no old backups.
     */
    hasShrunk: optional(z.literal(true)),
    /** Set if davit holds back the setting `keep`, because backups may have data that the volume lacks. */
    hasProtectedBackups: optional(z.literal(true)),
    /** Set if the backups have the default password, and the recovery key does not open them yet. */
    lacksRecoveryPassword: optional(z.literal(true)),
    /** The reasons why backups cannot work with the current settings. Absent if none is known. */
    obstacles: optional(z.array(text)),
    /** What to do about `obstacles`, or else about `warnings`. Absent if it is to remove the cause and back up again. */
    remedy: optional(text),
    /** The schedule of the backups. */
    cron: optional(text),
    /** When the next backup is due. Absent without a schedule. */
    nextAt: optional(timestamp),
    /** When a test restore last succeeded. Absent if none has. */
    verifiedAt: optional(timestamp),
    /** The services that became ready on the files of that test restore. Without any, it has only restored the files. */
    startedServices: optional(z.array(text)),
    /** The operation that is running or waiting, if any. */
    run: optional(
      z.object({
        id: text,
        kind: backupOperationSchema,
        since: timestamp,
        /** Set if the operation has been waiting for more than an hour. */
        isOverdue: optional(z.literal(true)),
        /** Why the operation last had to wait, or why its last attempt failed. */
        message: optional(text),
        /** How much of its files a backup has read. Only the request for one volume has it. */
        progress: optional(z.object({ doneBytes: integer, totalBytes: integer })),
      }),
    ),
    /**
     * One entry for each kind of operation (backup, verify, restore) that failed the last time it ran. Absent if there
     * are none.
     */
    failures: optional(
      z.array(
        z.object({
          kind: backupOperationSchema,
          at: timestamp,
          message: text,
          /** `refused`: the volume is new or empty. `data_deleted`: a failed restore may have deleted its data. */
          cause: optional(z.enum(["refused", "data_deleted"])),
          /** Set if no schedule repeats this backup, and one of the whole cluster has succeeded since. */
          isOvertaken: optional(z.literal(true)),
          /** What to do. Absent if it is to remove the cause and try again. */
          remedy: optional(text),
        }),
      ),
    ),
  })
  .openapi("VolumeBackup");
/** The backup status of a volume in API responses. */
export type VolumeBackupView = Infer<typeof volumeBackupSchema>;

const snapshotSchema = z
  .object({
    id: text,
    at: timestamp,
    /** The total size of its files. Absent if it could not be measured in time. */
    bytes: optional(integer),
    consistency: optional(consistencySchema),
    ...liveDatabaseField,
    /** Set if the snapshot is from a failed backup and lacks files that could not be read. */
    isIncomplete: optional(z.literal(true)),
    /** Set if the `before` command did not run. `keep` counts such snapshots apart from the others. */
    isBeforeSkipped: optional(z.literal(true)),
    /** Set if the snapshot may have data that the volume lacks. The retention policy (`keep`) does not remove it. */
    isKept: optional(z.literal(true)),
    /** Set if the snapshot is part of a backup of the whole cluster. */
    isOfCluster: optional(z.literal(true)),
    /** The number of the stack's newest deployment at that time. Absent if the backup does not record it. */
    deployment: optional(integer),
    /** The ID of the stack's backup of which it is a part. A restore takes that ID too. */
    stackSnapshot: optional(text),
    /** The images that had last run on the data. */
    images: optional(z.array(text)),
  })
  .openapi("VolumeSnapshot");
export type SnapshotView = Infer<typeof snapshotSchema>;

const backupListSchema = z
  .object({ snapshots: z.array(snapshotSchema), unreadable: z.array(z.object({ repository: text, message: text })) })
  .openapi("BackupList");
export type BackupList = Infer<typeof backupListSchema>;
export type UnreadableRepository = BackupList["unreadable"][number];

const readerNodeParameter = z.exactOptional(
  shortText.openapi({ description: "the node that reads the repository; default: the volume's node" }),
);

const loginFields = {
  secretEnv: optional(
    z.record(shortText, shortText).openapi({ description: "variables for restic, with the names of their secrets" }),
  ),
  sshKey: optional(shortText.openapi({ description: "the secret with the private key for an SFTP server" })),
};

const backupSourceSchema = z
  .strictObject({
    repository: optional(shortText.openapi({ description: "default: the volume's repository, or else the cluster's" })),
    volume: optional(shortText.openapi({ description: "the volume that was backed up; it need not exist any more" })),
    password: optional(shortText.openapi({ description: "the secret with the repository's password" })),
    ...loginFields,
  })
  .openapi("BackupSource");
export type BackupSourceRequest = Infer<typeof backupSourceSchema>;

export const backUpVolume = endpoint("POST /v1/volumes/{ref}/backup", {
  summary: "Backs up a volume now. Responds immediately; the volume's backup status shows the result",
  access: "deploy",
  ifMatch: true,
  body: z
    .strictObject({
      repository: optional(shortText),
      ...loginFields,
      node: optional(shortText),
      force: optional(
        z.boolean().openapi({
          description:
            "back up even if the volume is empty, if it is new and its repository has older backups, or if its repository is gone",
        }),
      ),
    })
    .openapi("BackUpVolumeRequest"),
  answer: volumeBackupSchema,
});

export const verifyVolumeBackup = endpoint("POST /v1/volumes/{ref}/backup/verify", {
  summary:
    "Verifies the last good backup of a volume, also one of the whole cluster: restores it beside the volume, compares both, and deletes the restored data",
  access: "deploy",
  ifMatch: true,
  answer: volumeBackupSchema,
});

export const restoreVolume = endpoint("POST /v1/volumes/{ref}/restore", {
  summary:
    "Replaces the data of a volume with a backup. The volume's services are stopped after the backup is downloaded. With `from`, a missing volume is created",
  access: "deploy",
  ifMatch: true,
  body: z
    .strictObject({
      snapshot: optional(shortText),
      node: optional(shortText),
      from: optional(backupSourceSchema),
      deletePrevious: optional(
        z.boolean().openapi({
          description:
            "if the node has no space for both the backup and the volume's data, delete that data for good; no container may use or change it after this request",
        }),
      ),
    })
    .openapi("RestoreVolumeRequest"),
  answer: volumeBackupSchema,
});

export const cancelVolumeRestore = endpoint("DELETE /v1/volumes/{ref}/restore", {
  summary: "Cancels a restore that waits or is still downloading its backup",
  access: "deploy",
  ifMatch: true,
  answer: volumeBackupSchema,
});

export const listBackups = endpoint("GET /v1/volumes/{ref}/backups", {
  summary:
    "Lists a volume's own backups and those of the whole cluster, oldest first, and the repositories that cannot be read",
  access: "read",
  query: z.strictObject({ node: readerNodeParameter }),
  answer: backupListSchema,
});

export const listSnapshots = endpoint("GET /v1/volumes/{ref}/snapshots", {
  summary: "Lists the same backups, without naming the repositories that cannot be read",
  access: "read",
  query: z.strictObject({ node: readerNodeParameter }),
  answer: z.array(snapshotSchema),
});

export const searchSnapshots = endpoint("POST /v1/volumes/{ref}/snapshots/search", {
  summary: "Lists the backups of a volume in any repository, oldest first. The volume need not exist",
  access: "deploy",
  body: z.strictObject({ from: backupSourceSchema, node: readerNodeParameter }).openapi("SearchSnapshotsRequest"),
  answer: z.array(snapshotSchema),
});

const earlierBackupsRequestSchema = z
  .strictObject({ volumes: stackSpecSchema.shape.volumes, secrets: stackSpecSchema.shape.secrets })
  .openapi("EarlierBackupsRequest");
export type EarlierBackupsRequest = Infer<typeof earlierBackupsRequestSchema>;

const earlierBackupsSchema = z
  .object({
    volume: text,
    /** `unknown`: the repository could not be read. */
    result: z.enum(["found", "unknown"]),
    /** Set if an empty start is a danger. Otherwise a command has deleted the volume that made the backup. */
    needsConsent: optional(z.boolean()),
    message: text,
    hint: text,
  })
  .openapi("EarlierBackups");
export type EarlierBackupsView = Infer<typeof earlierBackupsSchema>;

export const findEarlierBackups = endpoint("POST /v1/stacks/{name}/earlier-backups", {
  summary:
    "Lists the volumes that a deployment would create although their repository has backups of them, or may have. It is empty for a confined token",
  access: "deploy",
  params: z.object({ name: shortText }),
  body: earlierBackupsRequestSchema,
  answer: z.array(earlierBackupsSchema),
});
