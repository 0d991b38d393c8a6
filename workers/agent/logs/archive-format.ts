// Writes and reads one file of the log archive, which keeps the logs of removed containers. Each line of the gzip file
// is "TIME STREAM TEXT", so that zcat and zgrep can read it too. A file is written under a temporary name, then synced
// and renamed.

import { createReadStream } from "node:fs";
import { mkdir, open, rename, rm } from "node:fs/promises";
import { dirname } from "node:path";
import { pipeline } from "node:stream/promises";
import { createGunzip, createGzip } from "node:zlib";
import { type LinePattern, LOG_TIME_LENGTH } from "#core/logs/line-filter.ts";
import type { LogLine } from "./log-lines.ts";

const STREAM_OFFSET = LOG_TIME_LENGTH + 1;
const TEXT_OFFSET = STREAM_OFFSET + "stdout ".length;
/** Large chunks make a search fast. A search holds one chunk for each open file. */
const CHUNK_BYTES = 256 * 1024;
/**
 * Level 3 is twice as fast as the default, and its files are about a tenth larger. Speed matters, because the removal
 * of a container waits until its log is saved.
 */
const COMPRESSION_LEVEL = 3;

/** Replaces the file atomically. Rejects, and leaves the file as it was, if the result would exceed `maxBytes`. */
export async function writeArchiveFile(
  path: string,
  batches: AsyncIterable<readonly LogLine[]> | Iterable<readonly LogLine[]>,
  maxBytes: number,
): Promise<void> {
  await mkdir(dirname(path), { recursive: true, mode: 0o700 });
  const temporaryPath = temporaryPathOf(path, process.pid);
  const file = await open(temporaryPath, "w", 0o600);
  try {
    let writtenBytes = 0;
    await pipeline(formatLines(batches), createGzip({ level: COMPRESSION_LEVEL }), async (chunks) => {
      for await (const chunk of chunks as AsyncIterable<Buffer>) {
        writtenBytes += chunk.length;
        if (writtenBytes > maxBytes) throw new RangeError("it is larger than the space that this node has for logs");
        await file.writeFile(chunk);
      }
    });
    await file.sync();
    await rename(temporaryPath, path);
  } finally {
    await file.close();
    await rm(temporaryPath, { force: true });
  }
}

/** Each process has its own temporary file, because the log helper process can outlive its agent. */
export function temporaryPathOf(path: string, pid: number): string {
  return `${path}.${pid}.tmp`;
}

async function* formatLines(
  batches: AsyncIterable<readonly LogLine[]> | Iterable<readonly LogLine[]>,
): AsyncGenerator<string> {
  for await (const lines of batches)
    if (lines.length > 0) yield lines.map(({ at, stream, text }) => `${at} ${stream} ${text}\n`).join("");
}

/** Yields the lines whose text matches `pattern`. A batch can be empty. Rejects if the file is damaged. */
export async function* readArchiveFile(path: string, pattern?: LinePattern): AsyncGenerator<readonly LogLine[]> {
  const file = createReadStream(path, { highWaterMark: CHUNK_BYTES });
  const chunks = file.pipe(createGunzip({ chunkSize: CHUNK_BYTES }));
  file.on("error", (error) => chunks.destroy(error));
  try {
    let rest: Buffer = Buffer.alloc(0);
    for await (const chunk of chunks as AsyncIterable<Buffer>) {
      const bytes = Buffer.concat([rest, chunk]);
      const completeBytes = bytes.lastIndexOf("\n") + 1;
      rest = bytes.subarray(completeBytes);
      yield parseLines(bytes.toString("utf8", 0, completeBytes), pattern);
    }
  } finally {
    file.destroy();
  }
}

function parseLines(block: string, pattern: LinePattern | undefined): readonly LogLine[] {
  const lines: LogLine[] = [];
  for (let start = 0, end = block.indexOf("\n"); end !== -1; start = end + 1, end = block.indexOf("\n", start)) {
    const text = block.slice(start + TEXT_OFFSET, end);
    if (pattern?.test(text) === false) continue;
    const stream = block.startsWith("stderr", start + STREAM_OFFSET) ? "stderr" : "stdout";
    lines.push({ stream, at: block.slice(start, start + LOG_TIME_LENGTH), text });
  }
  return lines;
}
