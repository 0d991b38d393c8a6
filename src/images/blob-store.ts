// The layers and configurations of stored images, as files by digest. An upload grows in a file of its own, continues where it was cut off, and
// gets its final name once its digest is right and it is on the disk. A file's modification time says when a push last counted on it.

import { createHash } from "node:crypto";
import { mkdir, open, readdir, rename, rm, stat, statfs, utimes } from "node:fs/promises";
import { join } from "node:path";
import { DavitError, reasonOf } from "../core/model/errors.ts";
import { hexOf, type ImageBlob } from "../core/model/image.ts";
import type { BlobSource } from "./config.ts";
import { type Bytes, rangeOf } from "./streams.ts";

const UNFINISHED = ".part";
/** So long an interrupted push can continue. */
export const KEEP_UPLOADS_MS = 24 * 3_600_000;
/** Stays free for the database, which is on the same disk. */
const RESERVED_BYTES = 512 * 1024 * 1024;

/** `offset`: how many of its bytes have arrived. */
export type MissingBlob = { readonly digest: string; readonly offset: number };

export class BlobStore implements BlobSource {
  readonly #folder: string;
  /** Bytes that uploads under way may still write, by digest. */
  readonly #arriving = new Map<string, number>();

  constructor(folder: string) {
    this.#folder = folder;
  }

  sizeOf(digest: string): Promise<number | undefined> {
    return sizeOfFile(this.#path(digest));
  }

  /** A file that the disk has damaged is deleted, so that the next push sends it again. */
  async *read({ digest, sizeBytes }: ImageBlob): AsyncGenerator<Uint8Array> {
    await using file = await open(this.#path(digest));
    const hash = createHash("sha256");
    for await (const piece of rangeOf(file, 0, Math.min(sizeBytes, (await file.stat()).size))) {
      hash.update(piece);
      yield piece;
    }
    if (hash.digest("hex") === hexOf(digest)) return;
    await rm(this.#path(digest), { force: true });
    throw new DavitError("storage_failed", `${this.#path(digest)} was damaged`, { wayOut: "push the image again" });
  }

  /** What a push must send. The others are kept for it. */
  async missing(digests: readonly string[], nowMs: number): Promise<readonly MissingBlob[]> {
    const missing: MissingBlob[] = [];
    for (const digest of new Set(digests)) {
      if (await this.#mark(digest, nowMs)) continue;
      missing.push({ digest, offset: (await sizeOfFile(this.#path(digest) + UNFINISHED)) ?? 0 });
    }
    return missing;
  }

  /** The push is over: from now on only an image keeps these. */
  async release(blobs: readonly ImageBlob[]): Promise<void> {
    for (const { digest } of blobs) await this.#mark(digest, 0);
  }

  /** Takes the bytes of a blob from `offset` on, all or some. Throws `conflict` if the upload is at another place, or somebody else sends it now. */
  async receive(blob: ImageBlob, offset: number, bytes: Bytes): Promise<void> {
    const { digest, sizeBytes } = blob;
    if (this.#arriving.has(digest)) throw conflict(`another upload of ${digest} is under way`);
    this.#arriving.set(digest, Math.max(0, sizeBytes - offset));
    try {
      await mkdir(this.#folder, { recursive: true, mode: 0o700 });
      await this.#checkRoom();
      await this.#append(blob, offset, bytes);
    } catch (cause) {
      if (cause instanceof DavitError) throw cause;
      throw new DavitError("storage_failed", `cannot store a layer in ${this.#folder}: ${reasonOf(cause)}`, { cause });
    } finally {
      this.#arriving.delete(digest);
    }
  }

  /** Deletes what no image has and no push counts on. */
  async sweep(isNeeded: (digest: string) => boolean, nowMs: number): Promise<void> {
    for (const name of await readdir(this.#folder).catch(() => [])) {
      const path = join(this.#folder, name);
      const { mtimeMs } = await stat(path).catch(() => ({ mtimeMs: nowMs }));
      const isArriving = this.#arriving.has(`sha256:${name.replace(UNFINISHED, "")}`);
      if (nowMs - mtimeMs > KEEP_UPLOADS_MS && !isArriving && !isNeeded(`sha256:${name}`))
        await rm(path, { force: true });
    }
  }

  async #append({ digest, sizeBytes }: ImageBlob, offset: number, bytes: Bytes): Promise<void> {
    const path = this.#path(digest) + UNFINISHED;
    await using file = await open(path, "a+", 0o600);
    let { size } = await file.stat();
    if (size !== offset) throw conflict(`the upload of ${digest} continues at byte ${size}, not at ${offset}`);
    for await (const piece of bytes) {
      size += piece.length;
      if (size > sizeBytes) break;
      await file.appendFile(piece);
    }
    if (size < sizeBytes) return;
    const hash = createHash("sha256");
    if (size === sizeBytes) for await (const piece of rangeOf(file, 0, size)) hash.update(piece);
    if (size > sizeBytes || hash.digest("hex") !== hexOf(digest)) {
      await rm(path);
      throw new DavitError("invalid_input", `what arrived does not have the size and digest of ${digest}`, {
        wayOut: "push the image again: this layer starts from its beginning",
      });
    }
    await file.sync();
    await rename(path, this.#path(digest));
    await using folder = await open(this.#folder);
    await folder.sync();
  }

  async #checkRoom(): Promise<void> {
    const { bavail, bsize } = await statfs(this.#folder);
    const lackingBytes =
      [...this.#arriving.values()].reduce((sum, bytes) => sum + bytes, RESERVED_BYTES) - bavail * bsize;
    if (lackingBytes <= 0) return;
    throw new DavitError(
      "storage_failed",
      `the coordinator needs ${Math.ceil(lackingBytes / 1024 ** 2)} MiB more free space in ${this.#folder}`,
      {
        wayOut: "free space there, or remove images: davit image ls, davit image rm",
      },
    );
  }

  /** False if there is no such blob. */
  #mark(digest: string, atMs: number): Promise<boolean> {
    return utimes(this.#path(digest), atMs / 1_000, atMs / 1_000).then(
      () => true,
      () => false,
    );
  }

  #path(digest: string): string {
    return join(this.#folder, hexOf(digest));
  }
}

function sizeOfFile(path: string): Promise<number | undefined> {
  return stat(path).then(
    ({ size }) => size,
    () => undefined,
  );
}

function conflict(message: string): DavitError {
  return new DavitError("conflict", message, { wayOut: "push the image again" });
}
