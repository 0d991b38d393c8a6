// Keeps the parts of an image in one temporary file, and finds them by digest. The file is unlinked immediately, so it
// disappears even if the process crashes.

import { createHash, type Hash } from "node:crypto";
import { type FileHandle, mkdtemp, open, rm } from "node:fs/promises";
import { join, posix } from "node:path";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { type ImageBlob, MAX_IMAGE_BYTES } from "#core/model/services/image.ts";
import type { BlobSource } from "./config.ts";
import { type ByteStream, decompressed, isCompressed, MAGIC_LENGTH, readRange } from "./streams.ts";

export type Range = { readonly start: number; readonly sizeBytes: number };

/** Thrown on an attempt to read a layer that was skipped. */
export class SkippedLayerError extends Error {}

export async function openUnpackedFiles(folder: string): Promise<UnpackedFiles> {
  try {
    const tempFolder = await mkdtemp(join(folder, "davit-image-"));
    const file = await open(join(tempFolder, "files"), "a+", 0o600);
    await rm(tempFolder, { recursive: true });
    return new UnpackedFiles(file, folder);
  } catch (cause) {
    throw writeError(folder, cause);
  }
}

function writeError(folder: string, cause: unknown): DavitError {
  return new DavitError("storage_failed", `cannot write a temporary copy to ${folder}: ${reasonOf(cause)}`, { cause });
}

export class UnpackedFiles implements BlobSource {
  readonly digestByName = new Map<string, string>();
  readonly #ranges = new Map<string, Range>();
  readonly skippedSizes = new Map<string, number>();
  readonly #file: FileHandle;
  readonly #folder: string;
  #end = 0;
  /** The bytes of compressed layers that have also been stored decompressed. */
  #replacedBytes = 0;

  constructor(file: FileHandle, folder: string) {
    this.#file = file;
    this.#folder = folder;
  }

  async add(name: string, bytes: ByteStream): Promise<void> {
    const hash = createHash("sha256");
    const range = await this.append(bytes, hash);
    this.#register(name, `sha256:${hash.digest("hex")}`, range);
  }

  /** Like `add`, for bytes that `append` has stored. */
  async addStored(name: string, range: Range): Promise<void> {
    const read = (length: number): ByteStream => readRange(this.#file, range.start, range.start + length);
    if (isCompressed(Buffer.concat(await Array.fromAsync(read(MAGIC_LENGTH))))) {
      this.#replacedBytes += range.sizeBytes;
      return await this.add(name, decompressed(read(range.sizeBytes)));
    }
    const hash = createHash("sha256");
    for await (const chunk of read(range.sizeBytes)) hash.update(chunk);
    this.#register(name, `sha256:${hash.digest("hex")}`, range);
  }

  async append(bytes: ByteStream, hash?: Hash): Promise<Range> {
    const start = this.#end;
    for await (const chunk of bytes) {
      this.#end += chunk.length;
      if (this.#end - this.#replacedBytes > MAX_IMAGE_BYTES)
        throw new DavitError("too_large", `it is larger than ${MAX_IMAGE_BYTES / 1024 ** 3} GiB`);
      hash?.update(chunk);
      await this.#file.appendFile(chunk).catch((cause: unknown) => Promise.reject(writeError(this.#folder, cause)));
    }
    return { start, sizeBytes: this.#end - start };
  }

  #register(name: string, digest: string, range: Range): void {
    this.digestByName.set(posix.normalize(name), digest);
    this.#ranges.set(digest, range);
  }

  async sizeOf(digest: string): Promise<number | undefined> {
    return this.#ranges.get(digest)?.sizeBytes ?? this.skippedSizes.get(digest);
  }

  read({ digest, sizeBytes }: ImageBlob, offset = 0): ByteStream {
    if (this.skippedSizes.has(digest)) throw new SkippedLayerError(`the layer ${digest} was skipped`);
    const start = this.#ranges.get(digest)?.start ?? this.#end;
    return readRange(this.#file, start + offset, start + sizeBytes);
  }

  readAll(): ByteStream {
    return readRange(this.#file, 0, this.#end);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#file.close();
  }
}
