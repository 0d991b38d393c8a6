// Selects the files that the next `rsync` pass of a volume copy must send. The source node keeps a listing of the files
// that it has already sent, and compares the current files with it. The comparison in `rsync` would miss a changed file
// that keeps its size and mtime. The target node has several folders for a volume, such as its last complete copy and
// an unfinished one. Each folder has an ID, and the listing of the files that were sent to it is saved under that ID.
// `folderIds` lists the folders whose listings may be used for the comparison. `isFinal` marks the last pass,
// during which no container may write to the volume.

import { createReadStream, existsSync } from "node:fs";
import { open, readdir, rename, rm, statfs } from "node:fs/promises";
import { dirname } from "node:path";
import { DavitError } from "#core/base/errors.ts";
import type { ScanResult, CopyNames } from "#core/protocol/volume-transfer-calls.ts";
import { activeContainersOf } from "./check-containers.ts";
import { flushArgv, timeBeforeFlush } from "./flush.ts";
import { type FileRecord, listAndHashFiles, parseRecord, recordSplitter } from "./listing.ts";
import type { VolumeOperationDeps, VolumeOperation } from "./operation.ts";
import { runProgramOrThrow } from "./program.ts";
import { dataPathOf } from "./volume-access.ts";

/** With less free space than this, listings go to tmpfs, so that a volume can still move off a full disk. */
const MIN_FREE_BYTES = 64 * 1024 * 1024;
const LISTING_PREFIX = "sent-";

/** Returns the folder for the listings of a copy. It is beside the volume's data, so it is deleted with the volume. */
export async function listingsDirOf(host: VolumeOperationDeps, { volume, staging }: CopyNames): Promise<string> {
  const path = await dataPathOf(host, volume);
  const [onDisk, inMemory] = [`${dirname(path)}/${staging}`, `${host.runtimeDir}/listings/${staging}`];
  const existing = [inMemory, onDisk].find((folder) => existsSync(folder));
  if (existing !== undefined) return existing;
  const { bavail, bsize } = await statfs(path);
  return bavail * bsize < MIN_FREE_BYTES ? inMemory : onDisk;
}

/** The file with the NUL-terminated paths that the last scan selected. */
export function sendListPathOf(listingsDir: string): string {
  return `${listingsDir}/send`;
}

export const scanChanges: VolumeOperation<"scanChanges"> = async (context, request) => {
  const { signal } = context;
  const { volume, isFinal: isVolumeIdle, folderIds } = request;
  const path = await dataPathOf(context, volume);
  const writers = isVolumeIdle
    ? (await activeContainersOf(context.volumes, volume)).filter(
        ({ id, state }) => state !== "paused" && !context.pauses.isFrozen(id),
      )
    : [];
  if (writers.length > 0)
    throw new DavitError(
      "unavailable",
      `container ${writers.map(({ name }) => name).join(", ")} uses volume ${volume}`,
    );
  const flushedAtMs = isVolumeIdle ? undefined : await timeBeforeFlush(context.clock);
  await runProgramOrThrow("cannot sync the disk", flushArgv(path), { signal });
  const workDir = await listingsDirOf(context, request);
  // Entries that are not regular files, such as folders and symbolic links, are always sent. That restores the times of
  // folders, and costs little.
  const outputs = { listing: `${workDir}/scanned`, nonRegular: sendListPathOf(workDir) };
  const digest = await listAndHashFiles(path, { workDir, isVolumeIdle, signal, outputs, flushedAtMs });
  const previousListing = folderIds.map((id) => `${workDir}/${LISTING_PREFIX}${id}`).find((file) => existsSync(file));
  const summary = await selectChangedFiles(previousListing ?? "/dev/null", outputs.listing, outputs.nonRegular, signal);
  return { ...summary, isIncremental: previousListing !== undefined, digest };
};

type Summary = Pick<ScanResult, "hasChanges" | "space" | "sizeBytes" | "largestFileBytes" | "holeBytes">;

/** Appends the changed regular files to `sendList`. */
async function selectChangedFiles(
  previousListing: string,
  currentListing: string,
  sendList: string,
  signal: AbortSignal,
): Promise<Summary> {
  const totals = { hasChanges: false, bytes: 0, inodes: 0, sizeBytes: 0, largestFileBytes: 0, holeBytes: 0 };
  const linkedInodes = new Set<string>();
  await using file = await open(sendList, "a");
  const appendToSendList = (records: readonly FileRecord[]): Promise<void> =>
    file.appendFile(records.map(({ path }) => `${path}\0`).join(""), "latin1");
  const onDifferences = async (lines: readonly string[]): Promise<void> => {
    totals.hasChanges ||= lines.length > 0;
    // The `comm` program puts a tab before each record that is only in the current listing.
    const records = lines.filter((line) => line.startsWith("\t")).map((line) => parseRecord(line.slice(1)));
    for (const { inode, isRegular, links, allocatedBytes, sizeBytes } of records) {
      if (linkedInodes.has(inode)) continue;
      if (isRegular && links > 1) linkedInodes.add(inode);
      totals.inodes += 1;
      totals.bytes += allocatedBytes;
      totals.largestFileBytes = Math.max(totals.largestFileBytes, allocatedBytes);
      if (isRegular) totals.sizeBytes += sizeBytes;
      if (isRegular) totals.holeBytes += Math.max(0, sizeBytes - allocatedBytes);
    }
    await appendToSendList(records.filter(({ isRegular, links }) => isRegular && links <= 1));
  };
  const comm = ["comm", "--zero-terminated", "-3", previousListing, currentListing];
  await runProgramOrThrow("cannot compare the volume's files", comm, { signal, output: recordSplitter(onDifferences) });
  // rsync preserves a hard link only if it sends all names of the file.
  const selectLinks = recordSplitter((lines) =>
    appendToSendList(lines.map(parseRecord).filter(({ inode, isRegular }) => isRegular && linkedInodes.has(inode))),
  );
  if (linkedInodes.size > 0)
    for await (const bytes of createReadStream(currentListing)) await selectLinks(bytes as Buffer);
  const { bytes, inodes, ...rest } = totals;
  return { ...rest, space: { bytes, inodes } };
}

export const saveListing: VolumeOperation<"saveListing"> = async (context, request) => {
  const workDir = await listingsDirOf(context, request);
  const keptNames = request.keep.map((id) => `${LISTING_PREFIX}${id}`);
  // A power failure may truncate the listing. That is harmless: the next scan just treats more files as changed.
  for (const name of await readdir(workDir))
    if (name !== "scanned" && !keptNames.includes(name)) await rm(`${workDir}/${name}`);
  await rename(`${workDir}/scanned`, `${workDir}/${LISTING_PREFIX}${request.folderId}`);
  return null;
};

export const discardListings: VolumeOperation<"discardListings"> = async (context, request) => {
  await rm(await listingsDirOf(context, request), { recursive: true, force: true });
  return null;
};
