// Volumes and networks over HTTP.

import { z } from "@hono/zod-openapi";
import { optional, text } from "./answer-fields.ts";
import { volumeBackupSchema } from "./backups.ts";
import { endpoint, flag } from "./endpoint.ts";
import { short } from "./fields.ts";
import type { Of } from "./of.ts";

const volumeSchema = z
  .object({
    id: text,
    name: text,
    stack: optional(text),
    driver: text,
    external: z.boolean(),
    /** Names of the volumes that replicas have of their own. Then this one has no data. Absent: it has, or there are none yet. */
    replicas: optional(z.array(text)),
    /** It belongs to the replica with this number. Absent: to none alone. */
    replica: optional(z.int()),
    /** The folder that it stands for, from the project's directory; absent: none. */
    folder: optional(text),
    /** Names of the nodes that have its data. */
    nodes: z.array(text),
    /** Names of removed nodes whose hosts have its data: its services wait for them. Absent: none. */
    removedNodes: optional(z.array(text)),
    /** Names of nodes with an old copy of its data, which nothing uses. Absent: none. */
    oldOn: optional(z.array(text)),
    /** It holds the data that an import or a restore replaced in another volume at that time. Absent: an ordinary volume. */
    replaced: optional(z.object({ volume: text, at: z.iso.datetime() })),
    /** The second copy of its data, if it has one (`x-davit.copies`). */
    copy: optional(
      z.object({
        node: text,
        /** The moment that it shows. Absent: it is not complete yet. */
        at: optional(z.iso.datetime()),
        /** Why it was not renewed when that was tried last. Absent: it was. */
        message: optional(text),
      }),
    ),
    /** Data that is on its way into it. Absent: none. */
    transfer: optional(
      z.object({
        /** Absent: a user uploaded it. */
        from: optional(text),
        to: text,
        /** Its services have stopped until the data is in place. Otherwise they run while it is copied. */
        isHeld: z.boolean(),
        /** Why the last try failed. Absent: none has. */
        message: optional(text),
      }),
    ),
    /** Only in the answer to an import. */
    imported: optional(
      z.object({
        /** Files in the archive, without folders. */
        files: z.int(),
        /** Files that the volume had. */
        replacedFiles: z.int(),
        /** The folder that holds all files of the archive. It becomes a folder in the volume. Absent: there is none. */
        leadingFolder: optional(text),
      }),
    ),
    /** Its backups. Absent: none were asked for. */
    backup: optional(volumeBackupSchema),
    /** Names of the services that mount it. */
    services: optional(z.array(text)),
    index: z.int(),
  })
  .openapi("Volume");
/** A volume as the API shows it. */
export type VolumeView = Of<typeof volumeSchema>;

const volumeSizeSchema = z
  .object({
    volume: text,
    node: text,
    /** What its data takes up there. Absent: `message` says why it is not known. */
    bytes: optional(z.int()),
    message: optional(text),
  })
  .openapi("VolumeSize");
/** How much room the data of a volume takes up on a node. */
export type VolumeSizeView = Of<typeof volumeSizeSchema>;

const volumeDeletionSchema = z
  .object({
    volume: text,
    stack: optional(text),
    /** The volume is still there, and only old copies of its data are deleted. Absent: it was removed. */
    isKept: optional(z.literal(true)),
    askedAt: z.iso.datetime(),
    /** Where it has data still. */
    nodes: z.array(
      z.object({
        node: text,
        /** What is waited for; empty: it is being deleted. */
        message: text,
      }),
    ),
  })
  .openapi("VolumeDeletion");
/** A removed volume whose data is not deleted everywhere yet. */
export type VolumeDeletionView = Of<typeof volumeDeletionSchema>;

const forgetVolumeSchema = z.strictObject({ node: optional(short) }).openapi("ForgetVolumeRequest");

const networkSchema = z
  .object({ id: text, name: text, stack: optional(text), driver: text, external: z.boolean() })
  .openapi("Network");
export type NetworkView = Of<typeof networkSchema>;

export const listVolumes = endpoint("GET /v1/volumes", {
  summary: "All volumes, by name",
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
  summary: "Removes a volume that nothing uses. Its data stays on the nodes, unless it is to be deleted too",
  access: "deploy",
  ifMatch: true,
  query: z.strictObject({ data: flag("delete its data on all nodes") }),
});

export const removeOldCopies = endpoint("DELETE /v1/volumes/{ref}/old-copies", {
  summary: "Deletes old copies of a volume's data, which a move or a forget has left on nodes",
  access: "deploy",
  ifMatch: true,
});

export const listVolumeSizes = endpoint("GET /v1/volume-sizes", {
  summary: "How much room the data of volumes takes up; the nodes are asked now, which may take seconds",
  access: "read",
  query: z.strictObject({
    volume: z.exactOptional(short.openapi({ description: "name or id of the only volume to ask for" })),
  }),
  answer: z.array(volumeSizeSchema),
});

export const forgetVolume = endpoint("POST /v1/volumes/{ref}/forget", {
  summary: "Gives up a volume's data where it is: its services start empty, or with what another node has",
  access: "deploy",
  ifMatch: true,
  body: forgetVolumeSchema,
  answer: volumeSchema,
});

export const promoteVolume = endpoint("POST /v1/volumes/{ref}/promote", {
  summary:
    "Starts the services of a volume from its second copy, because its node is lost. What was written since that copy stays on the lost node alone",
  access: "deploy",
  ifMatch: true,
  answer: volumeSchema,
});

const onNode = z.strictObject({
  node: z.exactOptional(short.openapi({ description: "the node, if the data is on several or on none" })),
});

export const exportVolume = endpoint("GET /v1/volumes/{ref}/data", {
  summary:
    "The data of a volume as a tar archive. Files that change meanwhile are in it as they were when they were read",
  access: "deploy",
  query: onNode,
  answer: z.string().openapi({ format: "binary" }),
  sends: "tar",
});

export const importVolume = endpoint("PUT /v1/volumes/{ref}/data", {
  summary:
    "Replaces the data of a volume by a tar archive. Its services stop once all of it has arrived, and start when it is in place",
  access: "deploy",
  ifMatch: true,
  query: onNode.extend({ allowEmpty: flag("accept an archive without files, which empties the volume") }),
  takes: "tar",
  answer: volumeSchema,
});

export const moveVolume = endpoint("POST /v1/volumes/{ref}/move", {
  summary:
    "Moves a volume to another node, by default the best one, with those that its services mount beside it. They run while most of the data is copied. To cancel a move, give the node that has the data now",
  access: "deploy",
  ifMatch: true,
  body: z.strictObject({ node: optional(short) }).openapi("MoveVolumeRequest"),
  answer: volumeSchema,
});

export const listVolumeDeletions = endpoint("GET /v1/volume-deletions", {
  summary: "Removed volumes whose data is still to be deleted on some nodes",
  access: "read",
  answer: z.array(volumeDeletionSchema),
});

export const listNetworks = endpoint("GET /v1/networks", {
  summary: "All networks, by name",
  access: "read",
  answer: z.array(networkSchema),
});
