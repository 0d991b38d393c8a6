// Uploads the large local folders that a stack's services mount, before the stack is deployed. The cluster stores each
// such folder in the same way as a pushed image.

import { formatBytes } from "#core/base/format-bytes.ts";
import { blobsOf, type ImageBlob, totalBytes } from "#core/model/services/image.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { type PackedFolder, storedFoldersOf } from "#core/model/volumes/stored-folder.ts";
import { type CliContext, printInfo } from "../../base/context.ts";

const CHUNK_BYTES = 256 * 1024;

/** Sends only what the coordinator lacks, and nothing in a dry run. */
export async function uploadFolders(
  context: CliContext,
  stack: StackSpec,
  folders: readonly PackedFolder[],
  isDryRun: boolean,
  beforeUpload?: () => Promise<void>,
): Promise<void> {
  const containers = stack.services.map(({ template }) => template.container);
  const references = new Set([...containers.flatMap(storedFoldersOf), ...(await foldersForVolumes(context, stack))]);
  if (isDryRun || references.size === 0) return;
  const client = await context.client();
  const { tagImages, uploadImage } = await import("../images/upload.ts");
  const inUse = (await client("GET /v1/images")).filter(
    ({ isComplete, services }) => isComplete && services.length > 0,
  );
  for (const folder of folders) {
    const { name, label, reference, content } = folder;
    if (
      !references.has(reference) ||
      inUse.some((image) => image.reference === reference && image.stack === stack.name)
    )
      continue;
    await beforeUpload?.();
    const source = { read: (blob: ImageBlob, offset: number) => readInChunks(folder, blob, offset) };
    const uploaded = await uploadImage(context, source, content, { name, stack: stack.name });
    await tagImages(context, [uploaded]);
    printInfo(
      context,
      `files of ${label}: ${formatBytes(totalBytes(blobsOf(content)))}, ${formatBytes(uploaded.sentBytes)} sent`,
    );
  }
}

/** A volume that exists takes files only together with their digest, or if a restore of the coordinator has lost them. */
async function foldersForVolumes(context: CliContext, { name, volumes }: StackSpec): Promise<readonly string[]> {
  const large = volumes.flatMap(({ folder }) =>
    folder?.image === undefined ? [] : { ...folder, image: folder.image },
  );
  if (large.length === 0) return [];
  const client = await context.client();
  const [deployed, images] = await Promise.all([client("GET /v1/volumes"), client("GET /v1/images")]);
  const isLost = (image: string): boolean =>
    images.some(({ reference, isComplete }) => reference === image && !isComplete);
  const exists = (path: string): boolean => deployed.some(({ stack, folder }) => stack === name && folder === path);
  return large
    .filter(({ path, digest, image }) => digest !== undefined || !exists(path) || isLost(image))
    .map(({ image }) => image);
}

async function* readInChunks(folder: PackedFolder, blob: ImageBlob, offset: number): AsyncGenerator<Uint8Array> {
  const bytes = folder.read(blob);
  for (let start = offset; start < bytes.length; start += CHUNK_BYTES) yield bytes.subarray(start, start + CHUNK_BYTES);
}
