// Defines the API schemas and endpoints that return a deployed stack as a Compose project, with its images and data.

import { z } from "@hono/zod-openapi";
import { MAX_EXPORT_ATTEMPTS } from "../base/constants.ts";
import { endpoint } from "../base/endpoint.ts";
import type { Infer } from "../base/infer.ts";
import { integer, optional, text } from "../base/response-fields.ts";
import { composeFileSchema } from "./service-spec.ts";

const exportedServiceSchema = z.object({
  /** Its key in the Compose file. */
  key: text,
  /** The image that it runs, with its digest if that is known. */
  image: text,
  /** Set if the cluster stores that image: the name under which it was pushed. */
  storedImageName: optional(text),
  /** The index in `files` of the file that it comes from. Absent if it comes from none. */
  file: optional(integer),
  /** The names of its environment variables. */
  variables: z.array(text),
  /** What has changed since it was deployed from that file. */
  changes: z.array(text),
});

const mountedFilesSchema = z.object({
  /** A path as the Compose file has it, or the key of a config. */
  name: text,
  /** A `volume_file` is encoded as a folder with that one file. */
  kind: z.enum(["file", "folder", "volume_file"]),
  isExecutable: optional(z.boolean()),
  /** Base64. A large folder has `image`, the reference of a stored image, instead. Lost files have neither. */
  contents: optional(text),
  image: optional(text),
});

const exportedDataSchema = z.object({
  kind: z.enum(["volume", "host_folder", "image_volume"]),
  /** A volume's name, a path on the host, or SERVICE:PATH. */
  name: text,
  node: text,
  /** The local path that the volume stands for. */
  folder: optional(text),
  isFile: optional(z.boolean()),
  isExternal: optional(z.boolean()),
  /** The services that have this data, by their keys. `target` is absent if it is not mounted under this name. */
  mounts: z.array(z.object({ service: text, target: optional(text) })),
  /** Why it cannot be exported. */
  leftOutBecause: optional(text),
});

const stackExportSchema = z
  .object({
    /** The first one describes most services. */
    files: z.array(z.object(composeFileSchema.shape)),
    services: z.array(exportedServiceSchema),
    mountedFiles: z.array(mountedFilesSchema),
    data: z.array(exportedDataSchema),
  })
  .openapi("StackExport");
export type StackExportView = Infer<typeof stackExportSchema>;
export type ExportedService = StackExportView["services"][number];
export type MountedFiles = StackExportView["mountedFiles"][number];
export type ExportedData = StackExportView["data"][number];
/** After `changed`, another attempt may succeed. `impossible` needs a stopped stack. */
export type ExportFailure = { readonly kind: "changed" | "impossible" | "unreadable"; readonly reason: string };

const params = z.object({ name: z.string().min(1).max(255) });
const archive = z.string().openapi({ format: "binary" });
const queryText = z.string().min(1).max(4_096);

export const exportStack = endpoint("GET /v1/stacks/{name}/export", {
  summary:
    "The Compose files that a stack was deployed from, its later changes and mounted files, and a list of its data",
  access: "deploy",
  answer: stackExportSchema,
  params,
});

export const exportStackImage = endpoint("GET /v1/stacks/{name}/export/image", {
  summary: "A stored image or large folder that the stack uses, as an archive for `docker load`",
  access: "deploy",
  query: z.strictObject({ reference: queryText }),
  answer: archive,
  sends: "tar",
  params,
});

export const exportStackData = endpoint("GET /v1/stacks/{name}/export/data", {
  summary:
    "All data of the stack as it was at one moment, as a tar archive with the parts of one archive for each item",
  access: "deploy",
  query: z.strictObject({
    attempt: z.exactOptional(
      z.coerce.number().pipe(z.int().min(1).max(MAX_EXPORT_ATTEMPTS)).openapi({ type: "integer" }),
    ),
  }),
  answer: archive,
  sends: "tar",
  params,
});
