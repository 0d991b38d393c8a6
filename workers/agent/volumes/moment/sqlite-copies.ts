// The backup of a function (code that runs in davit's own runtime) has a folder with consistent copies of its SQLite
// files. A restore puts these copies in place before any task gets the data, so they never replace a later write.
// Locking the databases for the whole backup would block their writers.

import { chmod, chown, lstat, readdir, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { SNAPSHOT_FOLDER, UNFINISHED_SNAPSHOT_FOLDER } from "#core/model/functions/function-files.ts";
import { ignoreMissingFile } from "../base/walk.ts";

/** These files belong to the live database that the backup copied, and do not match the consistent copy. */
const JOURNAL_SUFFIXES = ["-wal", "-shm", "-journal"];
const PERMISSION_BITS = 0o777;

/** Returns the path of the database if `path` names one of its journals, and otherwise `path` itself. */
export function databaseOf(path: string): string {
  const suffix = JOURNAL_SUFFIXES.find((candidate) => path.endsWith(candidate)) ?? "";
  return path.slice(0, path.length - suffix.length);
}

/** `path` is the folder with the restored data. No task may use it yet. */
export async function applySqliteCopies(path: string): Promise<void> {
  const copies = join(path, SNAPSHOT_FOLDER);
  if ((await ignoreMissingFile(lstat(copies)))?.isDirectory() !== true) return;
  await moveCopies(copies, path);
  await rm(copies, { recursive: true, force: true });
}

/**
 * Follows no link, because the agent is root and a container has written these files. If the function replaced a
 * database or its folder with another kind of file during the backup, that newer file stays.
 */
async function moveCopies(sourceFolder: string, targetFolder: string): Promise<void> {
  for (const entry of await readdir(sourceFolder, { withFileTypes: true })) {
    const source = join(sourceFolder, entry.name);
    const target = join(targetFolder, entry.name);
    const existing = await ignoreMissingFile(lstat(target));
    if (existing === undefined) {
      if (entry.isFile()) await removeJournals(target);
      await rename(source, target);
    } else if (entry.isDirectory() && existing.isDirectory()) await moveCopies(source, target);
    else if (entry.isFile() && existing.isFile()) {
      // Another service may share the database through its owner or its mode.
      await chown(source, existing.uid, existing.gid);
      await chmod(source, existing.mode & PERMISSION_BITS);
      await removeJournals(target);
      await rename(source, target);
    }
  }
}

async function removeJournals(database: string): Promise<void> {
  for (const suffix of JOURNAL_SUFFIXES) await rm(`${database}${suffix}`, { force: true });
}

/**
 * An interrupted backup of a function leaves its copies of the SQLite files in the volume. If the function does not run
 * now, nothing renews them, and a restore of this backup would replace newer databases with them.
 */
export async function setAsideOutdatedSqliteCopies(path: string): Promise<void> {
  await ignoreMissingFile(rename(join(path, SNAPSHOT_FOLDER), join(path, UNFINISHED_SNAPSHOT_FOLDER)));
}
