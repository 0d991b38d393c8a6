// Provides the few file operations that the volume store needs. Docker keeps a volume's data in the folder `_data`, and
// davit keeps its own files beside that folder, where containers cannot see them and `docker volume rm` deletes them.

import { open, opendir, rename, rm, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { EngineVolume } from "../../../../src/ports/engine-volumes.ts";
import { readIfExists, writeDurably } from "../../state/disk.ts";

/** The folder beside `_data` that holds an outdated replica until it is deleted. */
const RETIRED_FOLDER = "davit-old";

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
  /** Reads a file beside the data. Returns undefined if it does not exist. */
  readFile(volume: EngineVolume, name: string): Promise<string | undefined>;
  writeFile(volume: EngineVolume, name: string, text: string): Promise<void>;
  /** Moves the data folder to another volume, whose own data folder must be empty or absent. */
  moveData(from: EngineVolume, to: EngineVolume): Promise<void>;
  /** Renames the data folder to RETIRED_FOLDER, where `deleteRetiredData` deletes it later. */
  retireData(volume: EngineVolume): Promise<void>;
  /** Deletes RETIRED_FOLDER if it exists. Unlike the other methods, this is not atomic. */
  deleteRetiredData(volume: EngineVolume): Promise<void>;
}

export function createVolumeDisk(): VolumeDisk {
  const beside = ({ path }: EngineVolume, name: string): string => join(dirname(path), name);
  return {
    statData: ({ path }) => statFolder(path),
    readFile: async (volume, name) => (await readIfExists(beside(volume, name)))?.toString("utf8"),
    writeFile: (volume, name, text) => writeDurably(beside(volume, name), text),
    moveData: (from, to) => renameDurably(from.path, to.path),
    retireData: (volume) => renameDurably(volume.path, beside(volume, RETIRED_FOLDER)),
    deleteRetiredData: (volume) => rm(beside(volume, RETIRED_FOLDER), { recursive: true, force: true }),
  };
}

async function statFolder(path: string): Promise<DataFolder | undefined> {
  try {
    const { ino, mtimeMs } = await stat(path, { bigint: true });
    return { inode: String(ino), isEmpty: await isEmptyFolder(path), modifiedAtMs: Number(mtimeMs) };
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
    throw error;
  }
}

async function isEmptyFolder(path: string): Promise<boolean> {
  const folder = await opendir(path);
  try {
    return (await folder.read()) === null;
  } finally {
    await folder.close();
  }
}

async function renameDurably(from: string, to: string): Promise<void> {
  await rename(from, to);
  for (const path of new Set([dirname(to), dirname(from)])) {
    const folder = await open(path, "r");
    try {
      await folder.sync();
    } finally {
      await folder.close();
    }
  }
}
