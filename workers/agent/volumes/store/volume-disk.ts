// Provides the few file operations that the volume store needs. Docker keeps a volume's data in the folder `_data`, and
// davit keeps its own files beside that folder, where containers cannot see them and `docker volume rm` deletes them.

import { chmod, mkdir, rename, rm, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { ifExists } from "#disk/read-file.ts";
import type { EngineVolume } from "#ports/engine-volumes.ts";
import { isEmptyFolder, readIfExists, writeDurably } from "../../os/disk.ts";
import { syncDirectory } from "../../os/write-folder.ts";
import { checkIsPlainFolder } from "../base/plain-folder.ts";
import { walk } from "../base/walk.ts";
import type { DataComparison } from "./compare-folders.ts";

/** The folder beside `_data` that holds an outdated replica until it is deleted. */
const TRASH_FOLDER = "davit-old";
/** Reading the times of this many files takes well under a second. A listing of the volumes waits for it. */
const MAX_FILES_FOR_LAST_CHANGE = 5_000;

export type DataFolder = {
  /** Identifies the folder. It stays the same when the folder moves to another volume. */
  readonly inode: string;
  readonly isEmpty: boolean;
  readonly modifiedAtMs: number;
};

/** Every change is atomic, and on disk when it resolves. */
export interface VolumeDisk {
  /** Returns undefined if the volume has no data folder, which happens briefly while its data is being replaced. */
  statData(volume: EngineVolume): Promise<DataFolder | undefined>;
  /** Returns when a file in the data last changed, or 0. It looks only at a limited number of files, and never rejects. */
  lastChangeMs(volume: EngineVolume): Promise<number>;
  /** Creates an empty data folder, as Docker does for a new volume. */
  createData(volume: EngineVolume): Promise<DataFolder>;
  /** Reads a file beside the data. Returns undefined if it does not exist. */
  readFile(volume: EngineVolume, name: string): Promise<string | undefined>;
  writeFile(volume: EngineVolume, name: string, text: string): Promise<void>;
  compareData(previous: EngineVolume, next: EngineVolume): Promise<DataComparison>;
  /** Returns a value that changes with the name, size or modification time of any regular file. */
  digestData(volume: EngineVolume): Promise<string>;
  /** Breaks all hard links between the data of the two volumes. It changes one file at a time, and no file's content. */
  breakHardLinks(previous: EngineVolume, next: EngineVolume): Promise<void>;
  /** Moves the data folder to another volume, whose own data folder must be empty or absent. */
  moveData(from: EngineVolume, to: EngineVolume): Promise<void>;
  /** Renames the data folder to TRASH_FOLDER, where `emptyTrash` deletes it later. */
  moveDataToTrash(volume: EngineVolume): Promise<void>;
  /** Deletes TRASH_FOLDER if it exists. Unlike the other methods, this is not atomic. */
  emptyTrash(volume: EngineVolume): Promise<void>;
}

export function createVolumeDisk(): VolumeDisk {
  const siblingPath = ({ path }: EngineVolume, name: string): string => join(dirname(path), name);
  return {
    statData: ({ path }) => ifExists(readFolder(path)),
    lastChangeMs: ({ path }) => findLastChangeMs(path),
    createData: ({ path }) => createFolder(path),
    readFile: (volume, name) => readIfExists(siblingPath(volume, name)),
    writeFile: (volume, name, text) => writeDurably(siblingPath(volume, name), text),
    // Loaded on demand, so that an idle agent stays small.
    compareData: async (previous, next) =>
      (await import("./compare-folders.ts")).compareFolders(previous.path, next.path),
    digestData: async ({ path }) => (await import("./compare-folders.ts")).digestFolder(path),
    breakHardLinks: async (previous, next) =>
      (await import("./compare-folders.ts")).breakHardLinksBetween(previous.path, next.path),
    moveData: (from, to) => moveFolder(from, to.path),
    moveDataToTrash: (volume) => moveFolder(volume, siblingPath(volume, TRASH_FOLDER)),
    emptyTrash: (volume) => rm(siblingPath(volume, TRASH_FOLDER), { recursive: true, force: true }),
  };
}

async function readFolder(path: string): Promise<DataFolder> {
  const { ino, mtimeMs } = await stat(path, { bigint: true });
  return { inode: String(ino), isEmpty: await isEmptyFolder(path), modifiedAtMs: Number(mtimeMs) };
}

async function findLastChangeMs(path: string): Promise<number> {
  let [latestMs, count] = [0, 0];
  try {
    // Unlike the modification time, the change time cannot be set by a program.
    for await (const { stats } of walk(path)) {
      latestMs = Math.max(latestMs, Math.floor(stats.ctimeMs));
      if (++count >= MAX_FILES_FOR_LAST_CHANGE) break;
    }
  } catch {
    // The time is only informational, so a failing disk must not hide the volume.
  }
  return latestMs;
}

async function createFolder(path: string): Promise<DataFolder> {
  await mkdir(path);
  // The mode must not depend on the agent's umask.
  await chmod(path, 0o755);
  await syncDirectory(dirname(path));
  return await readFolder(path);
}

async function moveFolder(volume: EngineVolume, to: string): Promise<void> {
  await checkIsPlainFolder(volume);
  await rename(volume.path, to);
  for (const path of new Set([dirname(to), dirname(volume.path)])) await syncDirectory(path);
}
