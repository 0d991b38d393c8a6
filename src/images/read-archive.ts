// Reads OCI archives and the output of `docker save`, from Docker's classic image store or containerd. All entries are
// decompressed into one temporary file and looked up by digest, so no name in the archive is ever used as a path.

import { posix } from "node:path";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { ImageBlob, ImageContent } from "#core/model/services/image.ts";
import { type BlobSource, jsonField, MAX_JSON_BYTES, readImageContent, readJson } from "./config.ts";
import { type ByteStream, decompressed } from "./streams.ts";
import { tarEntries } from "./tar-entries.ts";
import { openUnpackedFiles, type Range, type UnpackedFiles } from "./unpacked-files.ts";

/** The maximum number of entries in an archive. Older engines write four entries for each layer. */
const MAX_ENTRIES = 20_000;
/** Limit for the manifests in one archive, including those of other platforms. */
const MAX_MANIFESTS = 1_000;

/** Larger entries can only be layers. */
const MAX_SMALL_ENTRY_BYTES = MAX_JSON_BYTES;

export type ArchivedImage = ImageContent & { readonly names: readonly string[] };
export type Archive = BlobSource &
  AsyncDisposable & { readonly images: readonly ArchivedImage[]; read(blob: ImageBlob, offset: number): ByteStream };

/**
 * Unpacks an archive into a temporary file in `folder`. Throws `invalid_input`, `too_large`, `storage_failed`, or a
 * DavitError from `bytes`. Large layers whose digests are in `skipped` cannot be read, and have the size that they
 * have in the archive.
 */
export async function readArchive(
  bytes: ByteStream,
  folder: string,
  skipped: ReadonlySet<string> = new Set(),
): Promise<Archive> {
  const files = await openUnpackedFiles(folder);
  try {
    await addLayers(files, await unpack(bytes, files, skipped), skipped);
    return Object.assign(files, { images: await readImages(files) });
  } catch (cause) {
    await files[Symbol.asyncDispose]();
    if (cause instanceof DavitError) throw cause;
    throw new DavitError("invalid_input", `it is not a complete tar archive (${reasonOf(cause)})`, { cause });
  }
}

/** Entries that may turn out to be skipped layers are only stored, and returned by name. */
async function unpack(
  bytes: ByteStream,
  files: UnpackedFiles,
  skipped: ReadonlySet<string>,
): Promise<ReadonlyMap<string, Range>> {
  const stored = new Map<string, Range>();
  let count = 0;
  for await (const { name, isFile, sizeBytes, content } of tarEntries(decompressed(bytes))) {
    if (++count > MAX_ENTRIES)
      throw new DavitError("too_large", `it has more than ${MAX_ENTRIES} files, so it is not an image`);
    // skip links: they point to a duplicate layer, which is found by its digest anyway
    if (!isFile) continue;
    // Since Docker 25, the name of an uncompressed layer is its digest.
    const digest = name.replace("blobs/sha256/", "sha256:");
    if (skipped.size === 0 || sizeBytes <= MAX_SMALL_ENTRY_BYTES) await files.add(name, decompressed(content));
    else if (skipped.has(digest)) files.skippedSizes.set(digest, await countBytes(content));
    else stored.set(posix.normalize(name), await files.append(content));
  }
  return stored;
}

async function countBytes(bytes: ByteStream): Promise<number> {
  let count = 0;
  for await (const chunk of bytes) count += chunk.length;
  return count;
}

async function addLayers(
  files: UnpackedFiles,
  layers: ReadonlyMap<string, Range>,
  skipped: ReadonlySet<string>,
): Promise<void> {
  if (layers.size === 0) return;
  const digestByName = await readDeclaredDigests(files);
  for (const [name, range] of layers) {
    const digest = digestByName.get(name);
    if (digest !== undefined && skipped.has(digest)) files.skippedSizes.set(digest, range.sizeBytes);
    else await files.addStored(name, range);
  }
}

/** manifest.json lists the files of an image's layers in the order in which its configuration lists their digests. */
async function readDeclaredDigests(files: UnpackedFiles): Promise<ReadonlyMap<string, string>> {
  const [image] = await listFromDockerManifest(files);
  if (image?.configDigest === undefined) return new Map();
  const digests = asArray(jsonField(await readJson(files, image.configDigest), "rootfs", "diff_ids"));
  return new Map(digests.map((digest, index) => [posix.normalize(String(image.layerNames?.[index])), String(digest)]));
}

type ListedImage = {
  readonly configDigest: unknown;
  readonly names: readonly unknown[];
  readonly layerNames?: readonly unknown[];
};

async function readImages(files: UnpackedFiles): Promise<readonly ArchivedImage[]> {
  const dockerImages = await listFromDockerManifest(files);
  const indexedImages = await listFromOciIndex(files);
  const listedImages = dockerImages.length > 0 ? dockerImages : indexedImages;
  if (listedImages.length === 0)
    throw new DavitError("invalid_input", "it contains no image: no manifest.json or index.json lists one");
  const images: ArchivedImage[] = [];
  for (const listed of listedImages) images.push(await readImage(files, listed));
  // With the containerd image store, manifest.json lists only the platform of the machine that saved the archive.
  for (const listed of indexedImages.filter(
    ({ configDigest }) => !listedImages.some((other) => other.configDigest === configDigest),
  )) {
    // The index may also list platforms whose layers were never pulled.
    const image = await readImage(files, listed).catch(() => undefined);
    if (image !== undefined) images.push(image);
  }
  return images;
}

async function readImage(files: UnpackedFiles, { configDigest, names }: ListedImage): Promise<ArchivedImage> {
  const content = await readImageContent(files, String(configDigest));
  return { ...content, names: names.filter((name) => typeof name === "string") };
}

async function listFromDockerManifest(files: UnpackedFiles): Promise<readonly ListedImage[]> {
  const manifest = files.digestByName.get("manifest.json");
  const entries = manifest === undefined ? [] : asArray(await readJson(files, manifest));
  checkManifestCount(entries.length);
  return entries.map((entry) => ({
    configDigest: files.digestByName.get(posix.normalize(String(jsonField(entry, "Config")))),
    names: asArray(jsonField(entry, "RepoTags")),
    layerNames: asArray(jsonField(entry, "Layers")),
  }));
}

/**
 * Lists the images in index.json. An index can list manifests and nested indexes. This skips platforms that were not
 * saved, and attestations, whose platform is "unknown".
 */
async function listFromOciIndex(files: UnpackedFiles): Promise<readonly ListedImage[]> {
  const images: ListedImage[] = [];
  const queue: { readonly digest: unknown; readonly name?: unknown }[] = [
    { digest: files.digestByName.get("index.json") },
  ];
  for (const { digest, name } of queue) {
    checkManifestCount(queue.length);
    if ((await files.sizeOf(String(digest))) === undefined) continue;
    const json = await readJson(files, digest);
    const configDigest = jsonField(json, "config", "digest");
    if (configDigest !== undefined) images.push({ configDigest, names: [name] });
    for (const entry of asArray(jsonField(json, "manifests")))
      if (jsonField(entry, "platform", "os") !== "unknown")
        queue.push({ digest: jsonField(entry, "digest"), name: name ?? imageNameOf(entry) });
  }
  return images;
}

/**
 * Returns the image name of an index entry. Podman writes the full name in the standard annotation, but other tools
 * write only the tag.
 */
function imageNameOf(entry: unknown): unknown {
  const refName = jsonField(entry, "annotations", "org.opencontainers.image.ref.name");
  return (
    jsonField(entry, "annotations", "io.containerd.image.name") ?? (/[/:]/.test(String(refName)) ? refName : undefined)
  );
}

function checkManifestCount(manifests: number): void {
  if (manifests > MAX_MANIFESTS) throw new DavitError("too_large", `it lists more than ${MAX_MANIFESTS} manifests`);
}

function asArray(json: unknown): readonly unknown[] {
  return Array.isArray(json) ? json : [];
}
