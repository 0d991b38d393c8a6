// Compares the files of a volume replica (a standby copy) with those of the next copy, which is about to replace the
// replica. The next copy is built from hard links to the replica, so the two share their unchanged files.

import type { Stats } from "node:fs";
import { lstat } from "node:fs/promises";
import { recordSplitter } from "../base/listing.ts";
import { runProgramOrThrow } from "../base/program.ts";
import { checkSpace } from "../base/volume-access.ts";
import { fullPath, ignoreMissingFile } from "../base/walk.ts";

/** Counts the regular files of a volume's data, and how many would be lost if other data replaced the volume's data. */
export type DataComparison = {
  readonly files: number;
  readonly bytes: number;
  /** The files whose path the other data lacks. */
  readonly removedFiles: number;
  /** The size of the removed files, plus the bytes by which the remaining files would shrink. */
  readonly removedBytes: number;
  /** The files that keep their size and modification time. */
  readonly unchangedFiles: number;
};

/** A regular file of the previous folder, and the regular file with the same path in the next folder, if there is one. */
type FilePair = { readonly path: string; readonly previous: Stats; readonly next: Stats | undefined };

export async function compareFolders(previousPath: string, nextPath: string): Promise<DataComparison> {
  const total = { files: 0, bytes: 0, removedFiles: 0, removedBytes: 0, unchangedFiles: 0 };
  await forEachFile(previousPath, nextPath, ({ previous, next }) => {
    total.files++;
    total.bytes += previous.size;
    total.removedBytes += Math.max(0, previous.size - (next?.size ?? 0));
    if (next === undefined) total.removedFiles++;
    else if (next.size === previous.size && mtimeSecondsOf(next) === mtimeSecondsOf(previous)) total.unchangedFiles++;
  });
  return total;
}

/** Leaves out the change times, which each new hard link updates. The order of the files does not matter. */
export async function digestFolder(path: string): Promise<string> {
  let sum = 0n;
  const output = recordSplitter(async (records) => {
    for (const record of records) sum += Bun.hash.xxHash64(record);
  });
  const findArgv = ["find", path, "-type", "f", "-printf", String.raw`%T@ %s %P\0`];
  await runProgramOrThrow("cannot list the files of the second copy", findArgv, { output });
  return sum.toString(16);
}

/** Replaces each shared file in the previous folder with a copy, so that a write to one folder cannot change the other. */
export async function breakHardLinksBetween(previousPath: string, nextPath: string): Promise<void> {
  const paths: string[] = [];
  const sizesByInode = new Map<number, number>();
  await forEachFile(previousPath, nextPath, ({ path, previous, next }) => {
    if (next?.ino !== previous.ino) return;
    paths.push(`${path}\0`);
    sizesByInode.set(previous.ino, previous.blocks * 512);
  });
  if (paths.length === 0) return;
  const bytes = sizesByInode.values().reduce((sum, size) => sum + size, 0);
  await checkSpace(previousPath, { bytes, inodes: sizesByInode.size });
  const errorPrefix = "cannot keep the second copy as old data";
  const options = "--archive --hard-links --acls --xattrs --numeric-ids --sparse --ignore-times --no-implied-dirs";
  const rsyncArgv = ["rsync", ...options.split(" "), "--from0", "--files-from=-", `${nextPath}/`, `${previousPath}/`];
  await runProgramOrThrow(errorPrefix, rsyncArgv, { input: [Buffer.from(paths.join(""), "latin1")] });
  await runProgramOrThrow(errorPrefix, ["sync", "--file-system", previousPath]);
}

/** Old copies may have modification times in whole seconds, so fractions are ignored. */
function mtimeSecondsOf({ mtimeMs }: Stats): number {
  return Math.floor(mtimeMs / 1_000);
}

async function forEachFile(previousPath: string, nextPath: string, visit: (pair: FilePair) => void): Promise<void> {
  const visitPath = async (path: string): Promise<void> => {
    const previous = await lstat(fullPath(previousPath, path));
    const next = await ignoreMissingFile(lstat(fullPath(nextPath, path)));
    visit({ path, previous, next: next?.isFile() === true ? next : undefined });
  };
  const findArgv = ["find", previousPath, "-type", "f", "-printf", String.raw`%P\0`];
  const output = recordSplitter(async (paths) => {
    await Promise.all(paths.map(visitPath));
  });
  await runProgramOrThrow("cannot list the files of the second copy", findArgv, { output });
}
