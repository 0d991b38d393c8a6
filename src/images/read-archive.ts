// Reads OCI archives and the output of `docker save` from either image store. All entries are decompressed into one
// temporary file and looked up by digest, so no name in the archive is ever used as a path. The file is unlinked at
// once, so nothing is left behind however the process ends.

import { createHash } from "node:crypto";
import { type FileHandle, mkdtemp, open, rm } from "node:fs/promises";
import { join, posix } from "node:path";
import { Readable } from "node:stream";
import { extract } from "tar-stream";
import { DavitError, reasonOf } from "../core/model/errors.ts";
import { type ImageBlob, type ImageContent, MAX_IMAGE_BYTES } from "../core/model/image.ts";
import { type BlobSource, field, readContent, readJson } from "./config.ts";
import { type Bytes, decompressed, rangeOf } from "./streams.ts";

/** Older engines write four entries for each layer. */
const MAX_ENTRIES = 20_000;
/** Limit for the manifests in one archive, including those of other platforms. */
const MAX_MANIFESTS = 1_000;

export type ArchivedImage = ImageContent & { readonly names: readonly string[] };
export type Archive = BlobSource &
  AsyncDisposable & { readonly images: readonly ArchivedImage[]; read(blob: ImageBlob, offset: number): Bytes };

/**
 * Unpacks an archive into a temporary file in `folder`. Throws `invalid_input`, `too_large`, `storage_failed`, or a
 * DavitError from `bytes`.
 */
export async function readArchive(bytes: Bytes, folder: string): Promise<Archive> {
  const files = new Files(await temporaryFile(folder), folder);
  try {
    await unpack(bytes, files);
    return Object.assign(files, { images: await imagesIn(files) });
  } catch (cause) {
    await files[Symbol.asyncDispose]();
    if (cause instanceof DavitError) throw cause;
    throw new DavitError("invalid_input", `it is not a complete tar archive (${reasonOf(cause)})`, { cause });
  }
}

async function temporaryFile(folder: string): Promise<FileHandle> {
  try {
    const own = await mkdtemp(join(folder, "davit-image-"));
    const file = await open(join(own, "files"), "a+", 0o600);
    await rm(own, { recursive: true });
    return file;
  } catch (cause) {
    throw notWritten(folder, cause);
  }
}

function notWritten(folder: string, cause: unknown): DavitError {
  return new DavitError("storage_failed", `cannot write a temporary copy to ${folder}: ${reasonOf(cause)}`, { cause });
}

class Files implements BlobSource {
  readonly digestOf = new Map<string, string>();
  readonly #places = new Map<string, { readonly start: number; readonly sizeBytes: number }>();
  readonly #file: FileHandle;
  readonly #folder: string;
  #end = 0;

  constructor(file: FileHandle, folder: string) {
    this.#file = file;
    this.#folder = folder;
  }

  async add(name: string, bytes: Bytes): Promise<void> {
    const start = this.#end;
    const hash = createHash("sha256");
    for await (const piece of bytes) {
      this.#end += piece.length;
      if (this.#end > MAX_IMAGE_BYTES)
        throw new DavitError("too_large", `it is larger than ${MAX_IMAGE_BYTES / 1024 ** 3} GiB`);
      hash.update(piece);
      await this.#file.appendFile(piece).catch((cause: unknown) => Promise.reject(notWritten(this.#folder, cause)));
    }
    const digest = `sha256:${hash.digest("hex")}`;
    this.digestOf.set(posix.normalize(name), digest);
    this.#places.set(digest, { start, sizeBytes: this.#end - start });
  }

  async sizeOf(digest: string): Promise<number | undefined> {
    return this.#places.get(digest)?.sizeBytes;
  }

  read({ digest, sizeBytes }: ImageBlob, offset = 0): Bytes {
    const start = this.#places.get(digest)?.start ?? this.#end;
    return rangeOf(this.#file, start + offset, start + sizeBytes);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#file.close();
  }
}

async function unpack(bytes: Bytes, files: Files): Promise<void> {
  const entries = extract();
  const source = Readable.from(decompressed(bytes), { objectMode: false });
  source.on("error", (error) => entries.destroy(error));
  source.on("data", (piece: Uint8Array) => entries.write(piece) || source.pause());
  source.on("end", () => entries.end(undefined));
  entries.on("drain", () => source.resume());
  let count = 0;
  try {
    for await (const entry of entries) {
      if (++count > MAX_ENTRIES)
        throw new DavitError("too_large", `it has more than ${MAX_ENTRIES} files, so it is not an image`);
      // skip links: they point to a duplicate layer, which is found by its digest anyway
      if (entry.header.type === "file") await files.add(entry.header.name, decompressed(entry as Bytes));
      else entry.resume();
    }
  } finally {
    source.destroy();
  }
}

type Listed = { readonly config: unknown; readonly names: readonly unknown[] };

async function imagesIn(files: Files): Promise<readonly ArchivedImage[]> {
  const docker = await listedByDocker(files);
  const listed = docker.length > 0 ? docker : await listedByIndex(files);
  if (listed.length === 0)
    throw new DavitError("invalid_input", "it contains no image: no manifest.json or index.json lists one");
  const images: ArchivedImage[] = [];
  for (const { config, names } of listed)
    images.push({
      ...(await readContent(files, String(config))),
      names: names.filter((name) => typeof name === "string"),
    });
  return images;
}

async function listedByDocker(files: Files): Promise<readonly Listed[]> {
  const manifest = files.digestOf.get("manifest.json");
  const entries = manifest === undefined ? [] : listOf(await readJson(files, manifest));
  checkCount(entries.length);
  return entries.map((entry) => ({
    config: files.digestOf.get(posix.normalize(String(field(entry, "Config")))),
    names: listOf(field(entry, "RepoTags")),
  }));
}

/**
 * Lists the images in index.json. An index can list manifests and nested indexes. This skips platforms that were not
 * saved, and attestations, whose platform is "unknown".
 */
async function listedByIndex(files: Files): Promise<readonly Listed[]> {
  const found: Listed[] = [];
  const queue: { readonly digest: unknown; readonly name?: unknown }[] = [{ digest: files.digestOf.get("index.json") }];
  for (const { digest, name } of queue) {
    checkCount(queue.length);
    if ((await files.sizeOf(String(digest))) === undefined) continue;
    const json = await readJson(files, digest);
    const config = field(json, "config", "digest");
    if (config !== undefined) found.push({ config, names: [name] });
    for (const entry of listOf(field(json, "manifests")))
      if (field(entry, "platform", "os") !== "unknown")
        queue.push({ digest: field(entry, "digest"), name: name ?? nameIn(entry) });
  }
  return found;
}

/**
 * Returns the image name of an index entry. Podman writes the full name in the standard annotation, but other tools
 * write only the tag.
 */
function nameIn(entry: unknown): unknown {
  const standard = field(entry, "annotations", "org.opencontainers.image.ref.name");
  return (
    field(entry, "annotations", "io.containerd.image.name") ?? (/[/:]/.test(String(standard)) ? standard : undefined)
  );
}

function checkCount(manifests: number): void {
  if (manifests > MAX_MANIFESTS) throw new DavitError("too_large", `it lists more than ${MAX_MANIFESTS} manifests`);
}

function listOf(json: unknown): readonly unknown[] {
  return Array.isArray(json) ? json : [];
}
