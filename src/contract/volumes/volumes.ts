// Defines the API schemas and endpoints for volumes. A volume's `index` is its version counter, which is used as its
// ETag.

import { z } from "@hono/zod-openapi";
import { endpoint, booleanParam, integerParam } from "../base/endpoint.ts";
import { acceptedRiskSchema, acceptParam, shortText } from "../base/fields.ts";
import type { Infer } from "../base/infer.ts";
import { dangersField } from "../base/problem.ts";
import { optional, text, timestamp } from "../base/response-fields.ts";
import { protectionSchema, volumeBackupSchema } from "./backups.ts";

const volumeSchema = z
  .object({
    id: text,
    name: text,
    stack: optional(text),
    driver: text,
    external: z.boolean(),
    /** Set if the stack that created the volume has since declared it as external. Only a command that names it deletes it. */
    isDeclaredExternal: optional(z.literal(true)),
    /**
     * Set if each replica of a service gets its own volume. The field lists the names of those volumes. This volume is
     * then only their template and has no data. Absent until one of those volumes exists.
     */
    replicas: optional(z.array(text)),
    /** Set if the volume belongs to one replica of a service: the number of that replica. */
    replica: optional(z.int()),
    /**
     * Set if the volume is used in place of a folder on the user's machine: that folder's path, relative to the
     * project's directory.
     */
    folder: optional(text),
    /** Set if it has only the files that were deployed, and follows its services to other nodes. */
    isConfiguration: optional(z.literal(true)),
    /** Names of the nodes that have its data. */
    nodes: z.array(text),
    /**
     * Names of the nodes whose data the volume's non-global services use. Set only if a global service mounts the
     * volume too, and has given the volume separate data on several nodes.
     */
    tiedTo: optional(z.array(text)),
    /**
     * Names of removed nodes whose hosts still have the volume's data. The volume's services cannot start until such a
     * host rejoins or the data is abandoned. Absent if there are none.
     */
    removedNodes: optional(z.array(text)),
    /** Names of the nodes that have stale (unused) data of the volume. Absent if there are none. */
    oldOn: optional(z.array(text)),
    /** Those of `oldOn` that were removed from the cluster. Absent if there are none. */
    oldOnRemoved: optional(z.array(text)),
    /** Those of `oldOnRemoved` whose host was replaced, or has joined again without its data. */
    oldOnReplaced: optional(z.array(text)),
    /** Names of the nodes with files in a Docker volume of this name that davit has neither created nor used. */
    otherDataOn: optional(z.array(text)),
    /** The nodes whose stale data or second copy has no files. */
    emptyOn: optional(z.array(text)),
    /**
     * For each node with stale data, when a task last used that data. If several nodes have conflicting data, the
     * volume's current node is listed too. `isInUse` means that a task still runs with that data.
     */
    lastUsed: optional(z.array(z.object({ node: text, at: z.iso.datetime(), isInUse: optional(z.literal(true)) }))),
    /**
     * The old copies that were in use until a promotion, a restore or `forget` left them behind, or even longer. The
     * current data lacks what was written there from `since` to `until`. Each time is absent if it is unknown.
     */
    oldCopyWrites: optional(
      z.array(z.object({ node: text, since: optional(z.iso.datetime()), until: optional(z.iso.datetime()) })),
    ),
    /** Set if the current data comes from a promotion, and this backup was newer than the second copy. */
    skippedBackup: optional(z.object({ snapshot: text, newerByMs: z.number(), promotedAt: z.iso.datetime() })),
    /**
     * Set while the volume is blocked because davit cannot tell which node has the newest data. No new task may use the
     * volume, but running tasks continue.
     */
    hold: optional(z.object({ reason: text, hint: text })),
    /** Set if the node in `nodes` no longer has the data. */
    isMissing: optional(z.literal(true)),
    /** The nodes on which the separate data of a global service was deleted outside davit. */
    missingOn: optional(z.array(text)),
    /** Set if the volume started empty after `davit volume forget`. Only its stale data has the earlier contents. */
    isForgotten: optional(z.literal(true)),
    /**
     * Why no node can hold the second copy of the data. The setting `x-davit.copies` requests that copy. Absent if a
     * node can hold it.
     */
    noCopyReason: optional(text),
    /** Paths below the volume's mount point whose files are not in the volume, because the image declares a VOLUME there. */
    outsidePaths: optional(z.array(text)),
    /**
     * Set if this volume holds the data that another volume had before an import or a restore. Gives the other volume's
     * name and the time at which its data was replaced.
     */
    replaced: optional(
      z.object({
        volume: text,
        at: z.iso.datetime(),
        /** Set if the data is a second copy which was kept because the other volume had lost most of its data. */
        isKeptCopy: optional(z.literal(true)),
      }),
    ),
    /** The volumes with this volume's replaced data, except on nodes that are down. The last to be replaced is first. */
    replacedData: optional(
      z.array(
        z.object({
          name: text,
          node: text,
          at: z.iso.datetime(),
          /** The replaced data of other volumes that belongs with it, and the services that must stop before it is used. */
          sameMoment: optional(z.object({ volumes: z.array(text), activeServices: z.array(text) })),
        }),
      ),
    ),
    /**
     * The other volumes that go back to their data on a node if this volume's old copy there is used. In the response to
     * a dry run, it is about the requested node. Absent if there are none.
     */
    switchesWith: optional(z.array(z.object({ node: text, volumes: z.array(text) }))),
    /** The second copy of the data, on another node, if `x-davit.copies` asks for one. */
    copy: optional(
      z.object({
        node: text,
        /** The time of the snapshot that the second copy holds. Absent until the first sync is complete. */
        at: optional(z.iso.datetime()),
        /** Set if the copy still has the data that an import or a restore has replaced. */
        isOfEarlierData: optional(z.literal(true)),
        /** Set if this volume's data is gone, and a promotion would also set back volumes that still have theirs. */
        includesIntactVolumes: optional(z.literal(true)),
        /** Set if other volumes are copied and promoted together with this one. */
        includesOtherVolumes: optional(z.literal(true)),
        /** Why the last sync failed. Absent if it succeeded. */
        message: optional(text),
      }),
    ),
    /** Set if davit may not know all services that need the volume, as after a restore of the coordinator. */
    mayHaveUnknownServices: optional(z.literal(true)),
    /** For a volume of a preview: when davit deletes it. */
    expiresAt: optional(text),
    /** The transfer of data into the volume that is in progress, if any. */
    transfer: optional(
      z.object({
        /** The source node. Absent if a user uploaded the data. */
        from: optional(text),
        to: text,
        /**
         * True if the volume is locked: its services are stopped until the data is in place. False if they keep running
         * during the copy.
         */
        isHeld: z.boolean(),
        /** The jobs and containers of `davit run` that use the volume and must end first. */
        waitsFor: optional(z.array(text).readonly()),
        /** What the current pass has sent of the volume that it copies. Only in the view of a single volume. */
        progress: optional(z.object({ doneBytes: z.int(), totalBytes: z.int() })),
        /** Why the last attempt failed. Absent if none has failed. */
        message: optional(text),
        /** How many attempts have failed. Absent if none has. */
        failedTries: optional(z.int()),
      }),
    ),
    /** Only present in the response to an import. */
    imported: optional(
      z.object({
        /** The number of files in the archive, not counting folders. */
        files: z.int(),
        /** The number of files that the volume had before the import. */
        replacedFiles: z.int(),
        /** Set if `deletePrevious` was given, and the previous data had to be deleted. */
        isPreviousDataDeleted: optional(z.literal(true)),
        /**
         * The name of the archive's top-level folder, if all files are inside that one folder. The folder is kept in
         * the volume, not stripped.
         */
        leadingFolder: optional(text),
      }),
    ),
    /** The volume's backup status. Absent if no backups were configured or requested. */
    backup: optional(volumeBackupSchema),
    /** Absent for old data, and for the template of per-replica volumes. */
    protection: optional(protectionSchema),
    /** Set if a service writes data to the volume that davit could back up, and no backup of it is known. */
    lacksBackup: optional(z.literal(true)),
    /** Set instead of `lacksBackup` if the cluster has backups that this confined token cannot see. */
    isBackupHidden: optional(z.literal(true)),
    /** Names of the services that mount it. */
    services: optional(z.array(text)),
    /**
     * For a volume that no service mounts: the services that mount it in another of their stored versions, as after a
     * rollback. It may have their newest data.
     */
    formerServices: optional(z.array(text)),
    index: z.int(),
  })
  .openapi("Volume");
/** A volume in API responses. */
export type VolumeView = Infer<typeof volumeSchema>;

const volumeSizeSchema = z
  .object({
    volume: text,
    node: text,
    /** The size of the volume's data on this node. If absent, `message` says why it is unknown. */
    bytes: optional(z.int()),
    /** Set if this is the last known size, and not a new one. */
    measuredAt: optional(timestamp),
    /** Set if the node answers, but does not have the volume. */
    isMissing: optional(z.literal(true)),
    /**
     * Set if the data is an old copy that a move has left, no file in it has changed since, and the current data still
     * has at least half as many files from that time.
     */
    isCoveredByCurrentData: optional(z.literal(true)),
    /** Set if the node could not be asked, or could not look at its volumes. */
    isUnreachable: optional(z.literal(true)),
    message: optional(text),
  })
  .openapi("VolumeSize");
/** The size of a volume's data on one node. */
export type VolumeSizeView = Infer<typeof volumeSizeSchema>;

/** The highest risk with which a request may delete data. */
export type AcceptedRisk = Infer<typeof acceptedRiskSchema>;

const copyRiskSchema = z
  .object({
    volume: text,
    /** Empty for replaced data whose node is unknown. */
    node: text,
    /**
     * `kept` is the data of a removed volume. `possible` is what the target of a transfer may have, or any node while
     * the volume is on hold.
     */
    kind: z.enum(["current", "second", "old", "replaced", "kept", "possible"]),
    /**
     * In rising order: the current data continues the copy; the copy may have writes that exist nowhere else; the
     * current data may have lost its contents; the current data is gone, in doubt or out of reach.
     */
    risk: z.enum([...acceptedRiskSchema.options, "current_unavailable"]),
    reason: text,
    hint: optional(text),
    bytes: optional(z.int()),
  })
  .openapi("CopyRisk");
/** What would be lost with a volume's data on one node. */
export type CopyRiskView = Infer<typeof copyRiskSchema>;

const volumeDeletionSchema = z
  .object({
    volume: text,
    stack: optional(text),
    /** Set if the volume still exists and only its stale data is deleted. Absent if the volume was removed. */
    isKept: optional(z.literal(true)),
    /**
     * Set if `volume` names a Docker volume with incomplete data. Such data is left on a node after a move or a restore
     * has ended, or after davit has stopped keeping a second copy on that node.
     */
    isPartial: optional(z.literal(true)),
    askedAt: z.iso.datetime(),
    /** The nodes that still have data to delete. */
    nodes: z.array(
      z.object({
        node: text,
        /** Why the deletion is delayed. Empty while it is in progress. */
        message: text,
        /** Why the last attempt failed. Absent if none has failed. */
        failure: optional(text),
      }),
    ),
  })
  .openapi("VolumeDeletion");
/** A deletion of volume data that has not finished on all nodes. `askedAt` is when it was requested. */
export type VolumeDeletionView = Infer<typeof volumeDeletionSchema>;

const forgetVolumeSchema = z.strictObject({ node: optional(shortText) }).openapi("ForgetVolumeRequest");

export const listVolumes = endpoint("GET /v1/volumes", {
  summary: "All volumes, sorted by name",
  access: "read",
  answer: z.array(volumeSchema),
});

export const getVolume = endpoint("GET /v1/volumes/{ref}", {
  summary: "One volume, with the nodes that have its data and the services that mount it",
  access: "read",
  answer: volumeSchema,
  etag: true,
});

export const removeVolume = endpoint("DELETE /v1/volumes/{ref}", {
  summary: "Removes an unused volume. Its data stays on the nodes unless `data` is set",
  access: "deploy",
  ifMatch: true,
  query: z.strictObject({ data: booleanParam("delete its data on all nodes"), accept: acceptParam("maybe_last") }),
});

export const removeOldCopies = endpoint("DELETE /v1/volumes/{ref}/old-copies", {
  summary: "Deletes the old data of a volume that `volume move` or `volume forget` has left on nodes",
  access: "deploy",
  query: z.strictObject({
    node: z.exactOptional(shortText.openapi({ description: "only on this node: name or ID" })),
    accept: acceptParam("own_writes"),
  }),
  ifMatch: true,
});

export const listVolumeSizes = endpoint("GET /v1/volume-sizes", {
  summary: "Returns the disk usage of volumes. It queries the nodes, which may take seconds",
  access: "read",
  query: z.strictObject({
    volume: z.exactOptional(shortText.openapi({ description: "only this volume: name or ID" })),
    lastKnown: booleanParam("answer with the last known sizes if measuring is slow"),
  }),
  answer: z.array(volumeSizeSchema),
});

export const listVolumeRisks = endpoint("GET /v1/volume-risks", {
  summary: "A dry run of deletions: what would be lost with each copy of each volume. It queries the nodes",
  access: "read",
  answer: z.array(copyRiskSchema),
});

export const forgetVolume = endpoint("POST /v1/volumes/{ref}/forget", {
  summary:
    "Abandons a volume's data on its current node: its services start with an empty volume, or with the data on another node",
  access: "deploy",
  ifMatch: true,
  body: forgetVolumeSchema,
  answer: volumeSchema,
});

export const useVolume = endpoint("POST /v1/volumes/{ref}/use", {
  summary:
    "Switches back to old data: either what the volume has left on a node, or what an import or a restore has set aside in this volume. The data that was in use is kept",
  access: "deploy",
  ifMatch: true,
  query: z.strictObject({
    dryRun: booleanParam("change nothing; `switchesWith` names the other volumes that would go back"),
  }),
  body: z
    .strictObject({
      node: optional(shortText),
      otherVolumes: optional(
        z.array(shortText).max(1_000).openapi({ description: "if set, only these other volumes may go back too" }),
      ),
    })
    .openapi("UseVolumeRequest"),
  answer: volumeSchema,
});

export const promoteVolume = endpoint("POST /v1/volumes/{ref}/promote", {
  summary:
    "Starts the services of a volume from its second copy, because its node is lost. Data written since the last sync remains only on the lost node",
  access: "deploy",
  ifMatch: true,
  query: z.strictObject({ dryRun: booleanParam("only check the promotion, and list its dangers") }),
  answer: volumeSchema.extend({ dangers: dangersField }),
});

const nodeQuery = z.strictObject({
  node: z.exactOptional(
    shortText.openapi({ description: "the node to use; needed unless exactly one node has the data" }),
  ),
});

export const exportVolume = endpoint("GET /v1/volumes/{ref}/data", {
  summary:
    "The data of a volume as a tar archive. It is not a snapshot: each file has its content from the time it was read",
  access: "deploy",
  query: nodeQuery,
  answer: z.string().openapi({ format: "binary" }),
  sends: "tar",
});

const flag = optional(z.literal(true));
/** `isTracked`: Git tracked the file when it was deployed. `isFound`: a node had it before. */
const listedFilesSchema = z.array(
  z.object({ path: text, content: text, isSqlite: flag, isTracked: flag, isFound: flag }),
);

export const listVolumeFiles = endpoint("GET /v1/volumes/{ref}/listing", {
  summary:
    "The digest of the local files that a deployment has last sent to a volume. With `node`, also the hashes of its present files",
  access: "deploy",
  query: nodeQuery,
  answer: z.object({
    sentDigest: optional(text),
    /** Set if the volume's nodes are new enough for `folder.isEdit`. */
    takesEdits: optional(z.boolean()),
    /** Set if the coordinator no longer has these files, as after its restore. */
    isLost: optional(z.boolean()),
    /** Set if the nodes can also merge an edit into a volume that tasks have written to. */
    mergesEdits: optional(z.boolean()),
    /** With `takesEdits`: whether a task has written to the volume. Without `node`, it is the last report, if there is one. */
    hasWrites: optional(z.boolean()),
    files: optional(listedFilesSchema),
    /** With `node`: the files that were last sent, unless the folder is large. */
    sentFiles: optional(listedFilesSchema),
  }),
});

export const listVolumePaths = endpoint("POST /v1/volumes/{ref}/listing", {
  summary:
    "The hashes of chosen files of a volume, with the names of some other entries of their directories. Changes nothing",
  access: "deploy",
  query: nodeQuery,
  body: z.strictObject({ paths: z.array(z.string().max(4_096)).max(100_000) }),
  answer: z.object({ files: listedFilesSchema }),
});

export const listSentFiles = endpoint("GET /v1/volumes/{ref}/sent-files", {
  summary: "The hashes of the local files that are deployed for a volume, and of their earlier versions",
  access: "deploy",
  answer: z.object({ files: listedFilesSchema, earlier: listedFilesSchema }),
});

const localPathsSchema = z.object({
  /** The names of the files and folders that services mount as read-only copies. */
  copies: z.array(text),
  /** The paths of the single files that have a volume. */
  files: z.array(text),
  /** Whether all nodes can mount a part of a volume for this stack. */
  supportsSubpaths: z.boolean(),
});
export type LocalPathsView = Infer<typeof localPathsSchema>;

export const getLocalPaths = endpoint("GET /v1/stacks/{name}/local-paths", {
  summary: "Tells which local files and folders of a stack are read-only copies, and which files have a volume",
  access: "read",
  answer: localPathsSchema,
});

export const importVolume = endpoint("PUT /v1/volumes/{ref}/data", {
  summary:
    "Replaces the data of a volume with a tar archive. The volume's services stop after the upload is complete, and start again when the data is in place",
  access: "deploy",
  ifMatch: true,
  query: nodeQuery.extend({
    allowEmpty: booleanParam("accept an archive without files, which empties the volume"),
    deletePrevious: booleanParam(
      "if the node has no space for both the archive and the volume's data, delete that data for good; no container may be using it. Needs `size`",
    ),
    size: integerParam(
      "with `deletePrevious`: the bytes that the unpacked files need. Nothing is deleted unless they fit",
    ),
  }),
  takes: "tar",
  answer: volumeSchema,
});

export const moveVolume = endpoint("POST /v1/volumes/{ref}/move", {
  summary:
    "Moves a volume to another node, by default chosen by the scheduler, together with the other volumes of its services. The services keep running while most of the data is copied. To cancel a move, specify the node that currently has the data",
  access: "deploy",
  ifMatch: true,
  query: z.strictObject({
    dryRun: booleanParam("only check the move, and whether the target can get the images; `transfer` names the target"),
  }),
  body: z
    .strictObject({
      node: optional(shortText),
      deletePrevious: optional(
        z.boolean().openapi({
          description:
            "if `node` has no space for both the volume and its old data there, delete that old data for good",
        }),
      ),
    })
    .openapi("MoveVolumeRequest"),
  answer: volumeSchema,
});

export const listVolumeDeletions = endpoint("GET /v1/volume-deletions", {
  summary: "Removed volumes whose data is still to be deleted on some nodes",
  access: "read",
  answer: z.array(volumeDeletionSchema),
});
