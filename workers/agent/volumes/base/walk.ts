// Walks the files of a volume while programs may be changing them. Paths are bytes, because names need not be UTF-8.

import { constants, type Stats } from "node:fs";
import { lstat, open, readdir } from "node:fs/promises";

const FOLDER_FLAGS = constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW;
/** Linux's limit for a path. It also limits the number of folders that are open at once. */
const MAX_PATH_BYTES = 4_096;
/** The way to another thread and back takes far longer than one call, so calls share it. */
const STATS_AT_ONCE = 128;

export type WalkedEntry = {
  /** Relative to the root. Each character is one byte (latin1). */
  readonly path: string;
  /** A path to the entry that leads through no link. It is valid until the walk continues. */
  readonly location: Buffer;
  readonly stats: Stats;
  /** The latest ctime of the folders between the root and the entry. */
  readonly latestParentCtimeMs: number;
};

export function fullPath(root: string, path: string): Buffer {
  return Buffer.concat([Buffer.from(`${root}/`), Buffer.from(path, "latin1")]);
}

/** Resolves with undefined if the file was deleted or replaced meanwhile. Other errors reject. */
export async function ignoreMissingFile<Result>(operation: Promise<Result>): Promise<Result | undefined> {
  try {
    return await operation;
  } catch (error) {
    if (["ENOENT", "ENOTDIR", "ELOOP"].includes((error as NodeJS.ErrnoException).code ?? "")) return undefined;
    throw error;
  }
}

/** Yields everything below `root`, sorted by name, each folder before its content. `enters` selects the folders. */
export function walk(root: string, enters: (folder: WalkedEntry) => boolean = () => true): AsyncGenerator<WalkedEntry> {
  return walkFolder(Buffer.from(`${root}/`), "", 0, enters);
}

/** Yields what is directly in a folder. Yields nothing if `location` is a link. */
export function childrenOf(location: Buffer): AsyncGenerator<WalkedEntry> {
  return walkFolder(location, "", 0, () => false);
}

/** Returns the sorted names in a folder. Rejects if `location` is a link. */
export async function namesIn(location: Buffer): Promise<readonly string[]> {
  await using handle = await open(location, FOLDER_FLAGS);
  return await sortedNames(`/proc/self/fd/${handle.fd}`);
}

async function sortedNames(opened: string): Promise<readonly string[]> {
  const names = (await ignoreMissingFile(readdir(opened, { encoding: "buffer" }))) ?? [];
  return names.map((bytes) => Buffer.from(bytes).toString("latin1")).sort();
}

/**
 * Reads a folder through its file descriptor. A program may replace a folder with a link at any time, and a whole path
 * would then lead out of the volume.
 */
async function* walkFolder(
  location: Buffer,
  folder: string,
  latestCtimeAboveMs: number,
  enters: (folder: WalkedEntry) => boolean,
): AsyncGenerator<WalkedEntry> {
  if (folder.length > MAX_PATH_BYTES) throw new Error(`a path has more than ${MAX_PATH_BYTES} bytes`);
  await using handle = await ignoreMissingFile(open(location, FOLDER_FLAGS));
  if (handle === undefined) return;
  const opened = `/proc/self/fd/${handle.fd}`;
  // Another folder may have been given this name since its entry was read.
  const latestParentCtimeMs = folder === "" ? 0 : Math.max(latestCtimeAboveMs, (await handle.stat()).ctimeMs);
  const entriesOf = async (name: string): Promise<readonly WalkedEntry[]> => {
    const child = fullPath(opened, name);
    const stats = await ignoreMissingFile(lstat(child));
    return stats === undefined ? [] : [{ path: folder + name, location: child, stats, latestParentCtimeMs }];
  };
  const names = await sortedNames(opened);
  for (let start = 0; start < names.length; start += STATS_AT_ONCE)
    for (const entry of (await Promise.all(names.slice(start, start + STATS_AT_ONCE).map(entriesOf))).flat()) {
      yield entry;
      if (entry.stats.isDirectory() && enters(entry))
        yield* walkFolder(entry.location, `${entry.path}/`, latestParentCtimeMs, enters);
    }
}
