// Makes the database files readable only by their owner, even in a directory that others can access. SQLite gives the
// write-ahead log the same mode as the database.

import { chmodSync, closeSync, existsSync, openSync, readdirSync, statSync } from "node:fs";
import { basename, dirname, join } from "node:path";

/**
 * Creates an empty file with mode 0600 for SQLite to fill, if none exists. SQLite itself would create it
 * world-readable.
 */
export function createPrivateFile(path: string): void {
  if (!existsSync(path)) closeSync(openSync(path, "wx", 0o600));
}

/**
 * Removes group and other access from the database, its log, and the copies that were saved before schema migrations.
 * Earlier releases left these files readable.
 */
export function restrictPermissions(databasePath: string): void {
  const directory = dirname(databasePath);
  for (const name of readdirSync(directory)) {
    const path = join(directory, name);
    if (!name.startsWith(basename(databasePath)) || (statSync(path).mode & 0o077) === 0) continue;
    try {
      chmodSync(path, 0o600);
    } catch (error) {
      // Ignore the error if the file system is read-only or another user owns the file. Opening the database then gives
      // a clearer error.
      if (!["EPERM", "EROFS"].includes((error as NodeJS.ErrnoException).code ?? "")) throw error;
    }
  }
}
