// Provides helpers for byte streams of any size: compression, decompression, file ranges and an idle timeout. All
// respect backpressure.

import type { FileHandle } from "node:fs/promises";
import { Readable, type Transform } from "node:stream";
import { createGunzip, createGzip, createZstdDecompress } from "node:zlib";
import { DavitError } from "#core/base/errors.ts";
import type { Clock } from "#ports/clock.ts";

export type ByteStream = AsyncIterable<Uint8Array>;

const CHUNK_BYTES = 256 * 1024;
const ZLIB_OPTIONS = { chunkSize: CHUNK_BYTES };
/** The formats gzip and zstd. */
const COMPRESSION_FORMATS: readonly {
  readonly magicBytes: readonly number[];
  readonly createDecompressor: () => Transform;
}[] = [
  { magicBytes: [0x1f, 0x8b], createDecompressor: () => createGunzip(ZLIB_OPTIONS) },
  { magicBytes: [0x28, 0xb5, 0x2f, 0xfd], createDecompressor: () => createZstdDecompress(ZLIB_OPTIONS) },
];
export const MAGIC_LENGTH = 4;

export function isCompressed(head: Uint8Array): boolean {
  return formatOf(head) !== undefined;
}

function formatOf(head: Uint8Array): (typeof COMPRESSION_FORMATS)[number] | undefined {
  return COMPRESSION_FORMATS.find(({ magicBytes }) => magicBytes.every((byte, index) => head[index] === byte));
}

/** Compresses with gzip. `level` 1 is the fastest, 9 the smallest. */
export function gzipped(bytes: ByteStream, level: number): ByteStream {
  return pipeThrough(bytes, createGzip({ ...ZLIB_OPTIONS, level }));
}

/** Decompresses the stream if it starts with the magic bytes of gzip or zstd. Otherwise passes it through unchanged. */
export async function* decompressed(bytes: ByteStream): AsyncGenerator<Uint8Array> {
  const iterator = bytes[Symbol.asyncIterator]();
  let head: Uint8Array = new Uint8Array();
  let hasEnded = false;
  while (!hasEnded && head.length < MAGIC_LENGTH) {
    const { done, value } = await iterator.next();
    if (done === true) hasEnded = true;
    else head = Buffer.concat([head, value]);
  }
  async function* replayFromStart(): AsyncGenerator<Uint8Array> {
    if (head.length > 0) yield head;
    if (!hasEnded) yield* { [Symbol.asyncIterator]: () => iterator };
  }
  const format = formatOf(head);
  yield* format === undefined ? replayFromStart() : pipeThrough(replayFromStart(), format.createDecompressor());
}

async function* pipeThrough(bytes: ByteStream, transform: Transform): AsyncGenerator<Uint8Array> {
  const source = Readable.from(bytes, { objectMode: false });
  source.on("error", (error) => transform.destroy(error));
  try {
    yield* source.pipe(transform) as ByteStream;
  } finally {
    source.destroy();
  }
}

/**
 * Joins the small chunks of a pipe, because each chunk costs every later step about the same time. What has arrived
 * before an error is passed on too: tar accepts an empty archive, but not one that is cut off.
 */
export async function* inLargeChunks(bytes: ByteStream): AsyncGenerator<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let size = 0;
  try {
    for await (const chunk of bytes) {
      chunks.push(chunk);
      size += chunk.length;
      if (size < CHUNK_BYTES) continue;
      size = 0;
      yield Buffer.concat(chunks.splice(0));
    }
  } finally {
    // The size is 0 when the reader ends early, so nothing is yielded then.
    if (size > 0) yield Buffer.concat(chunks);
  }
}

/** Reads a file from `start` up to, but not including, `end`. Throws if the file is shorter. */
export async function* readRange(file: FileHandle, start: number, end: number): AsyncGenerator<Uint8Array> {
  for (let position = start; position < end;) {
    const chunk = Buffer.allocUnsafe(Math.min(CHUNK_BYTES, end - position));
    const { bytesRead } = await file.read(chunk, 0, chunk.length, position);
    if (bytesRead === 0) throw new DavitError("storage_failed", "a file of the image is shorter than expected");
    position += bytesRead;
    yield chunk.subarray(0, bytesRead);
  }
}

/**
 * Throws `timeout` if the next chunk takes too long. This is needed because a sender that loses power does not close
 * its connection.
 */
export async function* withIdleTimeout(
  bytes: ByteStream,
  clock: Pick<Clock, "after">,
  timeoutMs: number,
): AsyncGenerator<Uint8Array> {
  const iterator = bytes[Symbol.asyncIterator]();
  for (;;) {
    const { promise, resolve, reject } = Promise.withResolvers<IteratorResult<Uint8Array>>();
    const timer = clock.after(timeoutMs, () =>
      reject(new DavitError("timeout", `no data received for ${timeoutMs / 1_000} s`)),
    );
    iterator.next().then(resolve, reject);
    const { done, value } = await promise.finally(() => timer.cancel());
    if (done === true) return;
    yield value;
  }
}

/** Passes the stream through. Once the stream exceeds `maxBytes`, stops reading and throws `tooLarge()`. */
export async function* limited(bytes: ByteStream, maxBytes: number, tooLarge: () => Error): AsyncGenerator<Uint8Array> {
  let size = 0;
  for await (const chunk of bytes) {
    size += chunk.length;
    if (size > maxBytes) throw tooLarge();
    yield chunk;
  }
}

/** Reads the whole stream into a string. Use it for small streams only. */
export async function readAsText(bytes: ByteStream): Promise<string> {
  return Buffer.concat(await Array.fromAsync(bytes)).toString();
}

/**
 * Runs `action` for the items, `count` at a time. After a failure, it starts no further action, waits for the running
 * ones, and rejects with the first error.
 */
export async function forEachConcurrently<Item>(
  items: readonly Item[],
  count: number,
  action: (item: Item) => Promise<void>,
): Promise<void> {
  const iterator = items.values();
  const errors: unknown[] = [];
  const work = async (): Promise<void> => {
    for (const item of iterator)
      if (errors.length === 0) await action(item).catch((error: unknown) => errors.push(error));
  };
  await Promise.all(Array.from({ length: count }, work));
  if (errors.length > 0) throw errors[0];
}

/** Splits a stream into parts of known sizes. What the caller leaves of a part is skipped. Rejects if the stream does. */
export async function* inParts<Part extends { readonly sizeBytes: number }>(
  bytes: ByteStream,
  parts: readonly Part[],
): AsyncGenerator<readonly [Part, ByteStream]> {
  const chunks = bytes[Symbol.asyncIterator]();
  let rest: Uint8Array = new Uint8Array();
  let leftBytes = 0;
  async function* readPart(): AsyncGenerator<Uint8Array> {
    while (leftBytes > 0) {
      const next = rest.length > 0 ? { done: false, value: rest } : await chunks.next();
      if (next.done === true) return;
      const chunk = next.value.subarray(0, leftBytes);
      rest = next.value.subarray(chunk.length);
      leftBytes -= chunk.length;
      yield chunk;
    }
  }
  try {
    for (const part of parts) {
      leftBytes = part.sizeBytes;
      yield [part, readPart()];
      for await (const _ of readPart());
    }
    await chunks.next();
  } finally {
    await chunks.return?.();
  }
}
