// Defines the API schemas and endpoints for images that are stored in the cluster. A push has three steps: ask which
// blobs are missing, upload them, and register the image under a name.

import { z } from "@hono/zod-openapi";
import { endpoint, integerParam } from "../base/endpoint.ts";
import type { Infer } from "../base/infer.ts";
import { optional, text, timestamp, integer } from "../base/response-fields.ts";
import { imageBuildSchema } from "./service-spec.ts";

const digest = z.string().regex(/^sha256:[0-9a-f]{64}$/);
const stack = optional(z.string().min(1).max(255));

const imageSchema = z
  .object({
    name: text,
    /** If set, the image's name applies only within this stack. */
    stack: optional(text),
    /** The image reference that service specifications and container engines use. */
    reference: text,
    /** The digest of the image's manifest. */
    digest: text,
    platform: text,
    /** The uncompressed size, including layers that are shared with other images. */
    sizeBytes: integer,
    /** False once the name has been removed, or has been given to another image. */
    isCurrent: z.boolean(),
    /**
     * False if the coordinator lacks some of the image's layers, for example after it was restored from a backup. Nodes
     * then download the image from each other.
     */
    isComplete: z.boolean(),
    pushedAt: timestamp,
    build: optional(imageBuildSchema),
    /** Names of the services whose current or earlier versions use the image. */
    services: z.array(text),
    /** Only in the answer to a push: the old images that were removed to make room for it. */
    notes: optional(z.array(text)),
  })
  .openapi("Image");
export type ImageView = Infer<typeof imageSchema>;

export const listImages = endpoint("GET /v1/images", {
  summary: "Lists the images that the cluster stores, by name, the newest first",
  access: "read",
  answer: z.array(imageSchema),
});

export const findMissingBlobs = endpoint("POST /v1/image-uploads", {
  summary: "Returns the layers and configurations that a push must upload, each with its start offset",
  access: "deploy",
  body: z.strictObject({ digests: z.array(digest).max(1_000), stack }).openapi("ImageUploadRequest"),
  answer: z.array(z.object({ digest: text, offset: integer }).openapi("MissingBlob")),
});

export const putBlob = endpoint("PUT /v1/image-uploads/{digest}", {
  summary: "Uploads a layer or configuration, or resumes its upload, uncompressed or with `Content-Encoding: gzip`",
  access: "deploy",
  params: z.object({ digest }),
  query: z.strictObject({
    size: integerParam("total uncompressed size in bytes").unwrap(),
    offset: integerParam("uncompressed bytes that are already uploaded"),
  }),
  takes: "tar",
});

export const addImage = endpoint("POST /v1/images", {
  summary: "Registers an uploaded image under a name",
  access: "deploy",
  body: z
    .strictObject({ name: z.string().max(1_024), config: digest, stack, build: optional(imageBuildSchema) })
    .openapi("ImageRequest"),
  answer: imageSchema,
});

export const removeImage = endpoint("DELETE /v1/images/{name}", {
  summary:
    "Removes an image name and the images stored under it. Returns the images that are retained because services use them",
  access: "deploy",
  query: z.strictObject({ stack }),
  answer: z.array(imageSchema),
});

const imageCheckSchema = z
  .object({
    service: text,
    image: text,
    state: z.enum(["current", "outdated", "unknown"]),
    /** The digest of the image that the service's current version runs. */
    digest: optional(text),
    /** The digest that the registry has for the tag now. */
    latestDigest: optional(text),
    /** Why the state is unknown. */
    reason: optional(text),
  })
  .openapi("ImageCheck");
export type ImageCheckView = Infer<typeof imageCheckSchema>;

export const checkImages = endpoint("GET /v1/image-checks", {
  summary: "Asks the registries whether the tags of the services have newer images",
  access: "read",
  query: z.strictObject({ stack }),
  answer: z.array(imageCheckSchema),
});

const unmountedVolumeSchema = z
  .object({
    service: text,
    path: text,
    /** Whether the service waits for the node with this data. */
    tiesService: z.boolean(),
  })
  .openapi("UnmountedVolume");
export type UnmountedVolumeView = Infer<typeof unmountedVolumeSchema>;

export const listUnmountedVolumes = endpoint("GET /v1/stacks/{name}/unmounted-volumes", {
  summary: "Lists the paths that the running images declare with VOLUME, and at which their services mount nothing",
  access: "read",
  answer: z.array(unmountedVolumeSchema),
});
