// Detects a database that was copied without its write-ahead log. While a coordinator runs, the newest changes are in
// davit.db-wal, so davit.db alone is outdated or empty. The file is therefore marked as in use: SQLite's user_version
// holds the epoch, the sequence number of the current coordinator run. A clean shutdown resets the mark to 0. Older
// versions of davit add epochs without updating the mark, so a mark counts only if it equals the newest epoch.

import { constants, type Database } from "bun:sqlite";
import { existsSync, statSync } from "node:fs";
import { DavitError } from "#core/base/errors.ts";

/** The offset of the four-byte user_version in SQLite's file header. */
const USER_VERSION_OFFSET = 60;

export function markInUse(database: Database, epoch: number): void {
  database.exec(`PRAGMA user_version = ${Math.trunc(epoch)}`);
}

/**
 * Clears the mark. Call this before closing the database, because closing deletes the log. If the write fails, for
 * example on a full disk, this function tells SQLite to keep the log and returns false.
 */
export function clearInUseMark(database: Database): boolean {
  try {
    database.exec("PRAGMA user_version = 0");
    return true;
  } catch {
    database.fileControl(constants.SQLITE_FCNTL_PERSIST_WAL, 1);
    return false;
  }
}

/** Clears the mark in a serialised database, which is complete and needs no log. Modifies `bytes` in place. */
export function withoutInUseMark(bytes: Uint8Array): Uint8Array {
  return bytes.fill(0, USER_VERSION_OFFSET, USER_VERSION_OFFSET + 4);
}

/** Call this before opening the database, because SQLite creates an empty log on opening. */
export function hasWriteAheadLog(path: string): boolean {
  return existsSync(`${path}-wal`) && statSync(`${path}-wal`).size > 0;
}

/** Call this if the log is missing. If the mark shows that the database was in use, closes the database and throws. */
export function throwIfWalIsNeeded(database: Database, path: string): void {
  const markedEpoch = database.query<{ user_version: number }, []>("PRAGMA user_version").get()?.user_version ?? 0;
  if (markedEpoch === 0) return;
  const newest = database.query<{ newest: number | null }, []>("SELECT max(epoch) AS newest FROM epoch").get()?.newest;
  if (markedEpoch !== newest) return;
  database.close();
  throw new DavitError(
    "storage_failed",
    `cannot open ${path}: ${path}-wal is missing, and that file holds the newest changes. Was ${path} copied while davit was running?`,
    {
      hint: "restore davit.db-wal next to davit.db, or start from a backup (`davit backup`). If davit.db-wal is lost for good, start once with --accept-lost-changes: davit continues with the older state",
    },
  );
}
