// Stores the layers and configurations of images (blobs) as files named by digest. An upload is written to a partial
// file and can resume after an interruption. Each uploader has its own partial files, so it cannot disturb another one.
// The file gets its final name after its digest is verified and its data is synced to disk. A file's modification time records when an image push last needed that blob.

import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, open, readdir, rename, rm, stat, statfs, utimes } from "node:fs/promises";
import { join } from "node:path";
import { DavitError, DiskFullError, reasonOf } from "#core/base/errors.ts";
import {
  blobsOf,
  digestHex,
  type ImageBlob,
  type ImageContent,
  UPLOAD_RESERVE_BYTES,
} from "#core/model/services/image.ts";
import type { BlobSource } from "./config.ts";
import { type ByteStream, readRange } from "./streams.ts";

const PARTIAL_SUFFIX = ".part";
/** How long an interrupted push can be resumed. */
export const UPLOAD_RETENTION_MS = 24 * 3_600_000;
/**
 * An upload checks the free space again after this many bytes. Between two checks, even 64 parallel uploads then use at
 * most half of the reserve.
 */
const SPACE_CHECK_BYTES = 4 * 1024 * 1024;

/** `offset` is the number of bytes that are already uploaded. */
export type MissingBlob = { readonly digest: string; readonly offset: number };

/** Tries to free space for the rest of an upload that would be refused. */
type MakeRoom = (remainingBytes: number) => Promise<void>;

export class NoRoomError extends DiskFullError {
  readonly shortfallBytes: number;

  constructor(shortfallBytes: number, place: string) {
    super(`the coordinator needs ${Math.ceil(shortfallBytes / 1024 ** 2)} MiB more free space ${place}`, {
      hint: "removing the images of old versions would not be enough. Delete other files on that disk, or enlarge it. If `davit image ls` shows images that no service uses: `davit image rm NAME`",
    });
    this.shortfallBytes = shortfallBytes;
  }
}

export class BlobStore implements BlobSource {
  readonly #folder: string;
  /** The paths of the partial files that are being written. */
  readonly #runningUploads = new Set<string>();
  readonly #measureDisk: typeof measureDisk;
  #refusedBytes: number | undefined;

  constructor(folder: string, measure = measureDisk) {
    this.#folder = folder;
    this.#measureDisk = measure;
  }

  /** The size of the last upload that found no room, until a push succeeds. */
  get refusedBytes(): number | undefined {
    return this.#refusedBytes;
  }

  hasLayersOf(image: ImageContent): boolean {
    return blobsOf(image).every(({ digest }) => existsSync(this.#path(digest)));
  }

  sizeOf(digest: string): Promise<number | undefined> {
    return sizeOfFile(this.#path(digest));
  }

  /** Returns the bytes of an uploader's unfinished upload, or undefined if there is none. */
  partialSizeOf(digest: string, uploader?: string): Promise<number | undefined> {
    return sizeOfFile(this.#partialPath(digest, uploader));
  }

  isReceiving(digest: string, uploader?: string): boolean {
    return this.#runningUploads.has(this.#partialPath(digest, uploader));
  }

  /** Deletes a blob. */
  async discard(digest: string): Promise<void> {
    await rm(this.#path(digest), { force: true });
  }

  /** Deletes an uploader's unfinished upload. */
  async discardPartial(digest: string, uploader: string): Promise<void> {
    await rm(this.#partialPath(digest, uploader), { force: true });
  }

  /** Reads a blob and verifies its digest. A corrupt file is deleted, so that the next push uploads it again. */
  async *read({ digest, sizeBytes }: ImageBlob): AsyncGenerator<Uint8Array> {
    await using file = await open(this.#path(digest));
    const hash = createHash("sha256");
    for await (const chunk of readRange(file, 0, Math.min(sizeBytes, (await file.stat()).size))) {
      hash.update(chunk);
      yield chunk;
    }
    if (hash.digest("hex") === digestHex(digest)) return;
    await rm(this.#path(digest), { force: true });
    throw new DavitError("storage_failed", `${this.#path(digest)} was damaged`, { hint: "push the image again" });
  }

  /** Throws like `read` if the blob is damaged. */
  async verify(blob: ImageBlob): Promise<void> {
    const chunks = this.read(blob);
    while ((await chunks.next()).done !== true);
  }

  /** Reads from `start` up to, but not including, `end`. It does not verify the digest. */
  async *readPart({ digest }: ImageBlob, start: number, end: number): AsyncGenerator<Uint8Array> {
    await using file = await open(this.#path(digest));
    yield* readRange(file, start, end);
  }

  /**
   * Returns the blobs that a push must upload. Updates the modification time of existing blobs, so that `deleteUnused`
   * keeps those blobs for this push.
   */
  async findMissing(digests: readonly string[], nowMs: number, uploader?: string): Promise<readonly MissingBlob[]> {
    const missingBlobs: MissingBlob[] = [];
    for (const digest of new Set(digests)) {
      if (await this.#touch(digest, nowMs)) continue;
      missingBlobs.push({ digest, offset: (await this.partialSizeOf(digest, uploader)) ?? 0 });
    }
    return missingBlobs;
  }

  /**
   * Marks these blobs as no longer needed by a push, by resetting their modification time. From now on they are kept
   * only while an image uses them.
   */
  async markPushFinished(blobs: readonly ImageBlob[]): Promise<void> {
    this.#refusedBytes = undefined;
    for (const { digest } of blobs) await this.#touch(digest, 0);
  }

  /**
   * Appends some or all of a blob's bytes, starting at `offset`. Throws `conflict` if the stored upload ends at another
   * offset, the uploader is already sending the blob, or a resumed upload turns out to have wrong data. `uploader` is an
   * ID that can be part of a file name. A store with only one source needs none.
   */
  async receive(
    blob: ImageBlob,
    offset: number,
    bytes: ByteStream,
    uploader?: string,
    makeRoom?: MakeRoom,
  ): Promise<void> {
    const { digest, sizeBytes } = blob;
    const path = this.#partialPath(digest, uploader);
    if (this.#runningUploads.has(path)) throw conflictError(`another upload of ${digest} is under way`);
    this.#runningUploads.add(path);
    try {
      await this.#checkFreeSpace(sizeBytes - offset, makeRoom);
      await this.#append(path, blob, offset, bytes, makeRoom);
    } catch (cause) {
      if (cause instanceof DavitError) throw cause;
      throw this.#storageError(cause);
    } finally {
      this.#runningUploads.delete(path);
    }
  }

  /** Deletes files that no image uses and no recent push relies on. */
  async deleteUnused(isNeeded: (digest: string) => boolean, nowMs: number): Promise<void> {
    for await (const digest of this.unclaimedFiles(nowMs)) if (!isNeeded(digest)) await this.discard(digest);
  }

  /** Yields the files that no recent push relies on, named like digests. */
  async *unclaimedFiles(nowMs: number): AsyncGenerator<string> {
    for (const name of await readdir(this.#folder).catch(() => [])) {
      const path = join(this.#folder, name);
      const { mtimeMs } = await stat(path).catch(() => ({ mtimeMs: nowMs }));
      if (nowMs - mtimeMs > UPLOAD_RETENTION_MS && !this.#runningUploads.has(path)) yield `sha256:${name}`;
    }
  }

  async #append(
    path: string,
    { digest, sizeBytes }: ImageBlob,
    offset: number,
    bytes: ByteStream,
    makeRoom: MakeRoom | undefined,
  ): Promise<void> {
    await using file = await open(path, "a+", 0o600);
    let { size } = await file.stat();
    if (size !== offset) throw conflictError(`the upload of ${digest} continues at byte ${size}, not at ${offset}`);
    let checkedSize = size;
    for await (const chunk of bytes) {
      size += chunk.length;
      if (size > sizeBytes) break;
      if (size - checkedSize > SPACE_CHECK_BYTES) {
        await this.#checkFreeSpace(sizeBytes - size, makeRoom);
        checkedSize = size;
      }
      await file.appendFile(chunk);
    }
    if (size < sizeBytes) return;
    const hash = createHash("sha256");
    if (size === sizeBytes) for await (const chunk of readRange(file, 0, size)) hash.update(chunk);
    if (size > sizeBytes || hash.digest("hex") !== digestHex(digest)) {
      await rm(path);
      // The earlier bytes may be the wrong ones. Clients answer a conflict by asking for the offset again.
      if (offset > 0)
        throw conflictError(
          `the resumed upload does not have the size and digest of ${digest}, so it must start again`,
        );
      throw new DavitError("invalid_input", `the uploaded data does not have the size and digest of ${digest}`, {
        hint: "push the image again: the upload of this layer restarts from the beginning",
      });
    }
    await file.sync();
    await rename(path, this.#path(digest));
    await using folder = await open(this.#folder);
    await folder.sync();
  }

  /**
   * Returns how much space is lacking for `remainingBytes` and the reserve. For other uploads, only the bytes already
   * written count. So a client cannot take space from other clients just by declaring a large size.
   */
  async shortfallFor(remainingBytes: number): Promise<number> {
    await mkdir(this.#folder, { recursive: true, mode: 0o700 }).catch((cause: unknown) => {
      throw this.#storageError(cause);
    });
    const { freeBytes } = await this.#measureDisk(this.#folder);
    return Math.max(0, UPLOAD_RESERVE_BYTES + Math.max(0, remainingBytes) - freeBytes);
  }

  async #checkFreeSpace(remainingBytes: number, makeRoom: MakeRoom | undefined): Promise<void> {
    if ((await this.shortfallFor(remainingBytes)) === 0) return;
    await makeRoom?.(remainingBytes);
    const shortfallBytes = await this.shortfallFor(remainingBytes);
    if (shortfallBytes === 0) return;
    this.#refusedBytes = remainingBytes;
    throw new NoRoomError(shortfallBytes, `in ${this.#folder}`);
  }

  #storageError(cause: unknown): DavitError {
    return new DavitError("storage_failed", `cannot store a layer in ${this.#folder}: ${reasonOf(cause)}`, { cause });
  }

  /** Sets the blob's modification time. Returns false if the blob does not exist. */
  #touch(digest: string, atMs: number): Promise<boolean> {
    return utimes(this.#path(digest), atMs / 1_000, atMs / 1_000).then(
      () => true,
      () => false,
    );
  }

  #path(digest: string): string {
    return join(this.#folder, digestHex(digest));
  }

  #partialPath(digest: string, uploader: string | undefined): string {
    return `${this.#path(digest)}${uploader === undefined ? "" : `.${uploader}`}${PARTIAL_SUFFIX}`;
  }
}

async function measureDisk(folder: string): Promise<{ readonly freeBytes: number }> {
  const { bavail, bsize } = await statfs(folder);
  return { freeBytes: bavail * bsize };
}

function sizeOfFile(path: string): Promise<number | undefined> {
  return stat(path).then(
    ({ size }) => size,
    () => undefined,
  );
}

function conflictError(message: string): DavitError {
  return new DavitError("conflict", message, { hint: "push the image again" });
}
