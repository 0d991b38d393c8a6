// Provides helpers for byte streams of any size: compression, decompression, file ranges and an idle timeout. All
// respect backpressure.

import type { FileHandle } from "node:fs/promises";
import { Readable, type Transform } from "node:stream";
import { createGunzip, createGzip, createZstdDecompress } from "node:zlib";
import { DavitError } from "../core/model/errors.ts";
import type { Clock } from "../ports/clock.ts";

export type Bytes = AsyncIterable<Uint8Array>;

const PIECE_BYTES = 256 * 1024;
const PIECES = { chunkSize: PIECE_BYTES };
const FORMATS: readonly { readonly start: readonly number[]; readonly open: () => Transform }[] = [
  { start: [0x1f, 0x8b], open: () => createGunzip(PIECES) },
  { start: [0x28, 0xb5, 0x2f, 0xfd], open: () => createZstdDecompress(PIECES) },
];
const START_BYTES = 4;

/** Compresses with gzip. `level` 1 is the fastest, 9 the smallest. */
export function gzipped(bytes: Bytes, level: number): Bytes {
  return through(bytes, createGzip({ ...PIECES, level }));
}

/** Decompresses the stream if it starts with the magic bytes of gzip or zstd. Otherwise passes it through unchanged. */
export async function* decompressed(bytes: Bytes): AsyncGenerator<Uint8Array> {
  const iterator = bytes[Symbol.asyncIterator]();
  let head: Uint8Array = new Uint8Array();
  let isOver = false;
  while (!isOver && head.length < START_BYTES) {
    const { done, value } = await iterator.next();
    if (done === true) isOver = true;
    else head = Buffer.concat([head, value]);
  }
  async function* whole(): AsyncGenerator<Uint8Array> {
    if (head.length > 0) yield head;
    if (!isOver) yield* { [Symbol.asyncIterator]: () => iterator };
  }
  const format = FORMATS.find(({ start }) => start.every((byte, at) => head[at] === byte));
  yield* format === undefined ? whole() : through(whole(), format.open());
}

async function* through(bytes: Bytes, transform: Transform): AsyncGenerator<Uint8Array> {
  const source = Readable.from(bytes, { objectMode: false });
  source.on("error", (error) => transform.destroy(error));
  try {
    yield* source.pipe(transform) as Bytes;
  } finally {
    source.destroy();
  }
}

/** Reads a file from `start` up to, but not including, `end`. Throws if the file is shorter. */
export async function* rangeOf(file: FileHandle, start: number, end: number): AsyncGenerator<Uint8Array> {
  for (let at = start; at < end;) {
    const piece = Buffer.allocUnsafe(Math.min(PIECE_BYTES, end - at));
    const { bytesRead } = await file.read(piece, 0, piece.length, at);
    if (bytesRead === 0) throw new DavitError("storage_failed", "a file of the image is shorter than it was");
    at += bytesRead;
    yield piece.subarray(0, bytesRead);
  }
}

/**
 * Throws `timeout` if the next chunk takes too long. This is needed because a sender that loses power does not close
 * its connection.
 */
export async function* unlessSilent(
  bytes: Bytes,
  clock: Pick<Clock, "after">,
  forMs: number,
): AsyncGenerator<Uint8Array> {
  const iterator = bytes[Symbol.asyncIterator]();
  for (;;) {
    const { promise, resolve, reject } = Promise.withResolvers<IteratorResult<Uint8Array>>();
    const timer = clock.after(forMs, () => reject(new DavitError("timeout", `no data came for ${forMs / 1_000} s`)));
    iterator.next().then(resolve, reject);
    const { done, value } = await promise.finally(() => timer.cancel());
    if (done === true) return;
    yield value;
  }
}

/** Reads the whole stream into a string. Use it for small streams only. */
export async function textOf(bytes: Bytes): Promise<string> {
  return Buffer.concat(await Array.fromAsync(bytes)).toString();
}
