// Deletes archived logs that are too old or exceed the node's space for logs. In the stack that uses the most space,
// the service that uses the most loses its oldest log first. So neither a service with much output nor a stack with
// many services displaces the logs of the others.

import { rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { isRetentionEnabled, type LogRetention } from "#core/model/nodes/log-retention.ts";
import { listIfExists } from "../os/disk.ts";
import { parseArchiveFileName } from "./archive-files.ts";

/** Logs use at most this share of the space that would be free without them: 200 MB of 4 GB, 5 MB of 100 MB. */
const MAX_SHARE_OF_FREE_SPACE = 0.05;
/** Limits the time to list the archive. A job that runs every minute reaches this number in a week. */
const MAX_FILES = 10_000;
/** A temporary file of this age belongs to a process that was killed. */
const ABANDONED_AFTER_MS = 60_000;

/** `service` is absent for a temporary file. */
type StoredFile = {
  readonly name: string;
  readonly service?: string | undefined;
  readonly stack?: string | undefined;
  readonly bytes: number;
  readonly savedAtMs: number;
};

/** The logs of a service, or the services of a stack, with their total cost. */
type Share<Part> = { readonly parts: Part[]; cost: number };

/** Returns the number of bytes that the archive may use. */
export function spaceForLogs({ maxBytes }: LogRetention, freeBytes: number, usedBytes: number): number {
  return Math.min(maxBytes, Math.floor((freeBytes + usedBytes) * MAX_SHARE_OF_FREE_SPACE));
}

/** Returns the number of bytes that the archive uses afterwards. */
export async function pruneArchive(
  directory: string,
  retention: LogRetention,
  readFreeBytes: () => number,
  nowMs: number,
): Promise<number> {
  const files = await readFiles(directory);
  if (files.length === 0) return 0;
  const maxBytes = spaceForLogs(retention, readFreeBytes(), totalOf(files, sizeOf));
  const logs = files.filter(({ service }) => service !== undefined);
  const recent = isRetentionEnabled(retention)
    ? logs.filter(({ savedAtMs }) => nowMs - savedAtMs < retention.maxAgeMs)
    : [];
  const withinSizeLimit = fitWithin(recent, maxBytes, sizeOf);
  const kept = new Set(fitWithin(withinSizeLimit, MAX_FILES, () => 1));
  for (const file of files) {
    const isBeingWritten = file.service === undefined && nowMs - file.savedAtMs < ABANDONED_AFTER_MS;
    if (!kept.has(file) && !isBeingWritten) await rm(join(directory, file.name), { force: true });
  }
  return totalOf([...kept], sizeOf);
}

async function readFiles(directory: string): Promise<readonly StoredFile[]> {
  const files: StoredFile[] = [];
  for (const name of await listIfExists(directory)) {
    const log = parseArchiveFileName(name);
    if (log === undefined && !name.endsWith(".tmp")) continue;
    const stats = await stat(join(directory, name)).catch(() => undefined);
    if (stats !== undefined)
      files.push({ name, service: log?.service, stack: log?.stack, bytes: stats.size, savedAtMs: stats.mtimeMs });
  }
  return files;
}

/** Returns the files that remain when their total cost is brought down to `limit`. */
function fitWithin(
  files: readonly StoredFile[],
  limit: number,
  costOf: (file: StoredFile) => number,
): readonly StoredFile[] {
  const newestFirst = files.toSorted((a, b) => b.savedAtMs - a.savedAtMs);
  const sharesBy = (logs: readonly StoredFile[], keyOf: (file: StoredFile) => unknown): Share<StoredFile>[] =>
    [...Map.groupBy(logs, keyOf).values()].map((parts) => ({ parts, cost: totalOf(parts, costOf) }));
  // A service without a stack counts like a stack of its own.
  const stacks = sharesBy(newestFirst, ({ stack, service }) => stack ?? `/${service}`).map(({ parts, cost }) => ({
    parts: sharesBy(parts, ({ service }) => service),
    cost,
  }));
  for (let excess = totalOf(files, costOf) - limit; excess > 0;) {
    const stack = largestOf(stacks);
    const service = largestOf(stack.parts);
    const oldest = service.parts.pop();
    if (oldest === undefined) break;
    service.cost -= costOf(oldest);
    stack.cost -= costOf(oldest);
    excess -= costOf(oldest);
  }
  return stacks.flatMap((stack) => stack.parts.flatMap((service) => service.parts));
}

function largestOf<Part>(shares: readonly Share<Part>[]): Share<Part> {
  return shares.reduce((a, b) => (b.cost >= a.cost ? b : a));
}

function sizeOf({ bytes }: StoredFile): number {
  return bytes;
}

function totalOf(files: readonly StoredFile[], costOf: (file: StoredFile) => number): number {
  return files.reduce((total, file) => total + costOf(file), 0);
}
