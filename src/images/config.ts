// Reads the platform and layers from an image's configuration. The data comes from users' files, so it is validated.

import { DavitError } from "#core/base/errors.ts";
import { plainPath } from "#core/facts/volumes/local-data.ts";
import { blobsOf, DIGEST_PATTERN, type ImageBlob, type ImageContent, MAX_LAYERS } from "#core/model/services/image.ts";
import { type ByteStream, readAsText } from "./streams.ts";

/** The maximum size of a manifest or configuration. Registries have the same limit for manifests. */
export const MAX_JSON_BYTES = 4 * 1024 * 1024;

/** Provides blobs by digest, from an unpacked archive or the coordinator's blob store. */
export type BlobSource = {
  /** Returns undefined if the blob does not exist. */
  sizeOf(digest: string): Promise<number | undefined>;
  read(blob: ImageBlob): ByteStream;
};

/**
 * Reads the image whose configuration has this digest. Throws `invalid_input` if the configuration is invalid or a blob
 * is missing.
 */
export async function readImageContent(source: BlobSource, digest: string): Promise<ImageContent> {
  const config = await requireBlob(source, digest);
  const json = await readJson(source, digest);
  const digests = jsonField(json, "rootfs", "diff_ids");
  const platform = [jsonField(json, "os"), jsonField(json, "architecture")];
  if (!Array.isArray(digests) || !platform.every((part) => typeof part === "string" && /^\w{1,32}$/.test(part)))
    throw new DavitError("invalid_input", "the image's configuration does not name its platform and layers");
  if (digests.length > MAX_LAYERS) throw new DavitError("too_large", `the image has more than ${MAX_LAYERS} layers`);
  const layers = await Promise.all(digests.map((layer) => requireBlob(source, layer)));
  return { config, layers, platform: platform.join("/") };
}

export async function hasAllBlobs(source: BlobSource, image: ImageContent): Promise<boolean> {
  const sizes = await Promise.all(blobsOf(image).map(({ digest }) => source.sizeOf(digest)));
  return !sizes.includes(undefined);
}

export async function readJson(source: BlobSource, digest: unknown): Promise<unknown> {
  const blob = await requireBlob(source, digest);
  if (blob.sizeBytes > MAX_JSON_BYTES)
    throw new DavitError("too_large", "a manifest or configuration of the image is larger than 4 MiB");
  const text = await readAsText(source.read(blob));
  try {
    return JSON.parse(text);
  } catch {
    throw new DavitError("invalid_input", "a manifest or configuration of the image is not JSON");
  }
}

/** Returns the paths of the VOLUME instructions in an image's configuration. */
export function declaredPathsOf(config: unknown): readonly string[] {
  return Object.keys(jsonField(config, "config", "Volumes") ?? {}).map(plainPath);
}

/** Returns the value at a path in unvalidated JSON, or undefined. */
export function jsonField(json: unknown, ...path: readonly string[]): unknown {
  let value = json;
  for (const key of path) value = typeof value === "object" && value !== null ? Reflect.get(value, key) : undefined;
  return value;
}

async function requireBlob(source: BlobSource, digest: unknown): Promise<ImageBlob> {
  if (typeof digest !== "string" || !DIGEST_PATTERN.test(digest))
    throw new DavitError("invalid_input", "a part of the image is missing, or has no SHA-256 digest");
  const sizeBytes = await source.sizeOf(digest);
  if (sizeBytes === undefined)
    throw new DavitError("invalid_input", `a part of the image is missing or damaged: ${digest}`);
  return { digest, sizeBytes };
}
