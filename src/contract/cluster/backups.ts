// Defines the API schemas and endpoints for the backups of the whole cluster, and for a rebuild from them.

import { z } from "@hono/zod-openapi";
import { endpoint } from "../base/endpoint.ts";
import { shortText, text as longText, texts } from "../base/fields.ts";
import type { Infer } from "../base/infer.ts";
import { integer, optional, text, timestamp } from "../base/response-fields.ts";

const DATA_KINDS = ["volume", "host_folder", "image_volume"] as const;

const dataFields = {
  kind: z.enum(DATA_KINDS),
  /** A volume's name, a path on the host, or SERVICE:PATH for an image's volume. */
  name: text,
  /** Empty if the data is on no single node. */
  node: text,
};

const clusterBackupSchema = z
  .object({
    /** Absent, like all other fields but `stacks` and `excluded`, unless the cluster is backed up. */
    repository: optional(text),
    /** The schedule, in UTC. */
    cron: optional(text),
    nextAt: optional(timestamp),
    included: optional(z.array(text)),
    excluded: optional(z.array(text)),
    run: optional(
      z.object({
        id: text,
        since: timestamp,
        /** A stack, or another part of the run. */
        step: optional(text),
        stepKind: optional(z.enum(["repository", "stack", "index", "image", "settings", "removal"])),
        /** Why the step waits, or is tried again. */
        message: optional(text),
        doneBytes: optional(integer),
        totalBytes: optional(integer),
      }),
    ),
    /** With `failure`, the run has written no index, so a rebuild would use an earlier one. */
    lastRun: optional(z.object({ since: timestamp, at: timestamp, failure: optional(text), warnings: z.array(text) })),
    /** When all stored data was last read without an error. */
    verifiedAt: optional(timestamp),
    stacks: z.array(
      z.object({
        stack: text,
        /** The time of its last complete backup. */
        at: optional(timestamp),
        /** Why its last run has failed. */
        failure: optional(text),
        pauseMs: optional(integer),
        /** `liveDatabase` names the program of a running database that was read live, and so may be damaged. */
        data: z.array(
          z.object({ ...dataFields, bytes: integer, snapshot: optional(text), liveDatabase: optional(text) }),
        ),
        warnings: z.array(text),
        notes: z.array(text),
      }),
    ),
  })
  .openapi("ClusterBackup");
export type ClusterBackupView = Infer<typeof clusterBackupSchema>;

const loginSchema = z
  .strictObject({
    sshKey: optional(longText.openapi({ description: "the private key for an SFTP server" })),
    accessKeyId: optional(shortText),
    secretAccessKey: optional(shortText),
    region: optional(shortText),
  })
  .openapi("RepositoryLogin");
export type RepositoryLogin = Infer<typeof loginSchema>;

const changeSchema = z
  .strictObject({
    repository: optional(shortText),
    login: optional(loginSchema),
    cron: optional(shortText),
    include: optional(texts),
    exclude: optional(texts),
  })
  .openapi("ClusterBackupChange");
export type ClusterBackupChange = Infer<typeof changeSchema>;

const previewSchema = z
  .object({
    repository: text,
    cron: text,
    data: z.array(
      z.object({
        ...dataFields,
        stack: text,
        /** Absent if it was not measured in time. */
        bytes: optional(integer),
        leftOut: optional(z.object({ reason: text, canInclude: z.boolean() })),
      }),
    ),
    imageCount: integer,
  })
  .openapi("ClusterBackupPreview");
export type ClusterBackupPreview = Infer<typeof previewSchema>;

export const getClusterBackup = endpoint("GET /v1/cluster-backup", {
  summary: "The setting that backs up the whole cluster, its active run, and the last backup of each stack",
  access: "read",
  answer: clusterBackupSchema,
});

export const previewClusterBackup = endpoint("POST /v1/cluster-backup/preview", {
  summary: "Lists what a backup of the cluster would save and leave out after this change. Changes nothing",
  access: "admin",
  body: changeSchema,
  answer: previewSchema,
});

export const changeClusterBackup = endpoint("PATCH /v1/cluster-backup", {
  summary: "Sets or changes the backups of the whole cluster. A new repository or login is tried first",
  access: "admin",
  body: changeSchema,
  answer: clusterBackupSchema,
});

export const endClusterBackups = endpoint("DELETE /v1/cluster-backup", {
  summary: "Ends the backups of the whole cluster. The repository keeps those that it has",
  access: "admin",
  answer: z.object({ repository: text }).openapi("EndedClusterBackup"),
});

export const runClusterBackup = endpoint("POST /v1/cluster-backup/runs", {
  summary: "Backs up the whole cluster now. Responds immediately; `lastRun` shows the result",
  access: "admin",
  body: z
    .strictObject({
      force: optional(
        z
          .boolean()
          .openapi({ description: "go on after another cluster's backups, and end the holds of data that has shrunk" }),
      ),
    })
    .openapi("ClusterBackupRequest"),
  answer: clusterBackupSchema,
});

const rebuildSchema = z
  .object({
    backupAt: timestamp,
    isRehearsal: optional(z.literal(true)),
    oldNodes: z.array(
      z.object({
        name: text,
        id: optional(text),
        labels: z.record(text, text),
        architecture: optional(text),
        /** The node that has taken its place. */
        successor: optional(text),
      }),
    ),
    items: z.array(
      z.object({
        kind: z.enum([...DATA_KINDS, "image"]),
        name: text,
        /** The name of the Docker volume, the path on the host, or the reference of the image. */
        source: text,
        node: optional(text),
        stacks: z.array(text),
        services: z.array(text),
        bytes: integer,
        state: z.enum(["pending", "restored", "occupied", "left_out"]),
        /** Why it was left out, or why the last attempt has failed. */
        reason: optional(text),
      }),
    ),
    /** How much of all items has arrived. */
    doneBytes: integer,
    /** What each service needs of its host. `platform` is that of its stored image. */
    services: z.array(z.object({ name: text, constraints: z.array(text), platform: optional(text) })),
    notes: z.array(text),
  })
  .openapi("Rebuild");
export type RebuildView = Infer<typeof rebuildSchema>;

export const getRebuild = endpoint("GET /v1/rebuild", {
  summary: "The progress of a rebuild by `davit init --from`",
  access: "admin",
  answer: rebuildSchema,
});

export const startRebuild = endpoint("POST /v1/rebuild", {
  summary: "Lets a rebuilt cluster restore its data on its nodes. A repeat tries again what has failed",
  access: "admin",
  body: z
    .strictObject({
      repository: shortText,
      login: loginSchema,
      successors: z.record(shortText, shortText).openapi({ description: "the new node for each old one" }),
      areOldHostsOff: z.boolean().openapi({ description: "false makes it a rehearsal" }),
    })
    .openapi("RebuildRequest"),
  answer: rebuildSchema,
});
