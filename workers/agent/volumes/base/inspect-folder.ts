// Tells whether a folder has files, and which directory it is. It reads only names, and stops at the first file.

import { opendir, realpath, stat, statfs } from "node:fs/promises";
import { join } from "node:path";
import { isTemporaryPath, type PlaceFacts } from "#core/model/volumes/known-folder.ts";
import { isInMemory } from "./file-systems.ts";

/** Docker creates a few folders for mounts. More than these are a program's own work. */
const MAX_EMPTY_FOLDERS = 32;

export type FolderFacts = Omit<PlaceFacts, "writers">;

/** A folder that cannot be read, as on a disk that was pulled, counts as missing. */
export async function inspectFolder(path: string): Promise<FolderFacts> {
  try {
    const stats = await stat(path, { bigint: true });
    const isTemporary = isInMemory((await statfs(path)).type) || isTemporaryPath(await realpath(path));
    return {
      // A new directory often gets the inode of a deleted one, and those of one mkdir share their time of birth.
      directory: `inode ${stats.ino}, born ${stats.birthtimeNs}`,
      hasFiles: !stats.isDirectory() || (await hasFiles(path)),
      ...(isTemporary && { isTemporary }),
    };
  } catch {
    return { hasFiles: false };
  }
}

async function hasFiles(top: string): Promise<boolean> {
  const folders = [top];
  for (const folder of folders)
    for await (const entry of await opendir(folder)) {
      if (!entry.isDirectory() || folders.length > MAX_EMPTY_FOLDERS) return true;
      if (entry.name !== "lost+found") folders.push(join(folder, entry.name));
    }
  return false;
}
