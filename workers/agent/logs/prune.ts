// Deletes archived logs that are too old or exceed the node's space for logs. The service that uses the most space
// loses its oldest log first, so that one service with much output does not displace the logs of the others.

import { rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { isRetentionEnabled, type LogRetention } from "../../../src/core/model/log-retention.ts";
import { listFiles, parseArchiveFileName } from "./archive-files.ts";

/** Logs use at most this share of the space that would be free without them: 200 MB of 4 GB, 5 MB of 100 MB. */
const MAX_SHARE_OF_FREE_SPACE = 0.05;
/** Limits the time to list the archive. A job that runs every minute reaches this number in a week. */
const MAX_FILES = 10_000;
/** A temporary file of this age belongs to a process that was killed. */
const ABANDONED_AFTER_MS = 60_000;

/** `service` is absent for a temporary file. */
type StoredFile = {
  readonly name: string;
  readonly service?: string;
  readonly bytes: number;
  readonly savedAtMs: number;
};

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
  for (const name of await listFiles(directory)) {
    const service = parseArchiveFileName(name)?.service;
    if (service === undefined && !name.endsWith(".tmp")) continue;
    const stats = await stat(join(directory, name)).catch(() => undefined);
    if (stats !== undefined)
      files.push({ name, ...(service !== undefined && { service }), bytes: stats.size, savedAtMs: stats.mtimeMs });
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
  const services = [...Map.groupBy(newestFirst, ({ service }) => service).values()].map((serviceFiles) => ({
    files: serviceFiles,
    cost: totalOf(serviceFiles, costOf),
  }));
  for (let excess = totalOf(files, costOf) - limit; excess > 0;) {
    const largest = services.reduce((a, b) => (b.cost >= a.cost ? b : a));
    const oldest = largest.files.pop();
    if (oldest === undefined) break;
    largest.cost -= costOf(oldest);
    excess -= costOf(oldest);
  }
  return services.flatMap((service) => service.files);
}

function sizeOf({ bytes }: StoredFile): number {
  return bytes;
}

function totalOf(files: readonly StoredFile[], costOf: (file: StoredFile) => number): number {
  return files.reduce((total, file) => total + costOf(file), 0);
}
