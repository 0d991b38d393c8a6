// Replaces the database and its encryption key (secret.key) in a data directory during a restore, and keeps the old
// files. All files are renamed within one file system. After an interruption, no coordinator starts in the directory,
// and a second call completes the replacement.

import { existsSync, mkdirSync, readdirSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { syncPath } from "#disk/sync.ts";
import { lockFile } from "./file-lock.ts";

/**
 * Matches the database, its log, the copies of the database from before schema migrations, the key, and the identity
 * file of a primary or standby coordinator.
 */
const DATA_FILE_PATTERN = /^(davit\.db|secret\.key|member\.json)/;

/**
 * `newFilesFolder` and `oldFilesFolder` are inside the data directory. Returns whether any old files were saved. Throws
 * `conflict` if a coordinator is running.
 */
export function replaceData(dataDir: string, newFilesFolder: string, oldFilesFolder: string): boolean {
  const [newFilesPath, oldFilesPath] = [join(dataDir, newFilesFolder), join(dataDir, oldFilesFolder)];
  const unlock = lockFile(join(dataDir, "lock"));
  try {
    const oldFiles = readdirSync(dataDir).filter((name) => DATA_FILE_PATTERN.test(name));
    if (oldFiles.length > 0) mkdirSync(oldFilesPath, { recursive: true, mode: 0o700 });
    for (const name of oldFiles) renameSync(join(dataDir, name), join(oldFilesPath, name));
    // Move the database last. A coordinator refuses to start with only the key or only the database.
    const newFiles = readdirSync(newFilesPath).filter((name) => DATA_FILE_PATTERN.test(name));
    for (const name of newFiles.toSorted().toReversed()) renameSync(join(newFilesPath, name), join(dataDir, name));
    syncPath(dataDir);
    rmSync(newFilesPath, { recursive: true });
    return existsSync(oldFilesPath);
  } finally {
    unlock();
  }
}
