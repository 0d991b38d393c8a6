// Opens the SQLite database with the settings that make each commit durable, and checks the file. Also downgrades a
// database to the schema of an older davit release.

import { Database } from "bun:sqlite";
import { accessSync, constants, existsSync } from "node:fs";
import { join } from "node:path";
import { DavitError } from "#core/base/errors.ts";
import { MIGRATIONS } from "#store/migrations.ts";
import { lockFile } from "./file-lock.ts";
import { migrateBack } from "./migrate.ts";
import { hasPairRecord, readDatabaseHead } from "./pair-record.ts";
import { savePreMigrationDatabase } from "./pre-migration.ts";
import { createPrivateFile, restrictPermissions } from "./private-files.ts";
import { storageError } from "./storage-error.ts";
import { hasWriteAheadLog, clearInUseMark, throwIfWalIsNeeded } from "./wal-mark.ts";

/** The write-ahead log is checkpointed after this many 4 KiB pages, which keeps it near 4 MiB. */
const CHECKPOINT_PAGES = 1_000;
const DAMAGED_FILE_HINT =
  "stop everything that uses the damaged file, keep that file, and start from the newest backup made by `davit backup`; running containers are not affected";

export type Pragmas = { readonly synchronous: number; readonly journalMode: string };

export function openDatabase(path: string, allowLostChanges: boolean): Database {
  const isNew = !existsSync(path);
  createPrivateFile(path);
  restrictPermissions(path);
  // SQLite would open such a file for reading, and then report its failed lock as an error of the disk.
  accessSync(path, constants.W_OK);
  const hasWalFile = hasWriteAheadLog(path);
  const database = new Database(path, { create: true, readwrite: true, strict: true });
  database.exec(
    "PRAGMA locking_mode = EXCLUSIVE; PRAGMA busy_timeout = 0; PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA foreign_keys = ON",
  );
  database.exec(`PRAGMA wal_autocheckpoint = ${CHECKPOINT_PAGES}`);
  const pragmas = pragmasOf(database);
  if (pragmas.synchronous !== 2 || pragmas.journalMode !== "wal") {
    throw new DavitError(
      "storage_failed",
      `cannot open ${path}: the file system does not support safe writes (journal ${pragmas.journalMode}, synchronous ${pragmas.synchronous})`,
      {
        hint: "put --data-dir on a local disk, not on a network or special file system",
      },
    );
  }
  if (!isNew) {
    const checkResult = database.query<{ quick_check: string }, []>("PRAGMA quick_check(1)").get()?.quick_check;
    if (checkResult !== "ok")
      throw new DavitError(
        "storage_failed",
        `cannot open ${path}: the file is damaged: ${checkResult ?? "unreadable"}`,
        {
          hint: DAMAGED_FILE_HINT,
        },
      );
  }
  if (!hasWalFile && !allowLostChanges) throwIfWalIsNeeded(database, path);
  // The copy that is saved before a schema migration must not be marked as in use (see wal-mark.ts).
  clearInUseMark(database);
  return database;
}

/** Downgrades the database to an earlier schema for an older davit. No coordinator may be using the data directory. */
export function downgradeDatabase(dataDir: string, toVersion: number): void {
  const path = join(dataDir, "davit.db");
  if (!existsSync(path)) throw new DavitError("not_found", `cannot convert ${path}: the file does not exist`);
  const unlock = lockFile(join(dataDir, "lock"));
  try {
    const database = openDatabase(path, false);
    if (hasPairRecord(database) && toVersion < readDatabaseHead(database).schema) {
      database.close();
      throw new DavitError("conflict", `cannot convert ${path}: the cluster has a standby coordinator`, {
        hint: "start the coordinator, and remove the standby first: `davit standby rm NODE`",
      });
    }
    migrateBack(database, MIGRATIONS, toVersion, (version) => savePreMigrationDatabase(database, path, version));
    database.exec("PRAGMA wal_checkpoint(TRUNCATE)");
    database.close();
  } catch (error) {
    throw storageError(error, path);
  } finally {
    unlock();
  }
}

export function pragmasOf(database: Database): Pragmas {
  const synchronous = database.query<{ synchronous: number }, []>("PRAGMA synchronous").get()?.synchronous ?? -1;
  const journalMode = database.query<{ journal_mode: string }, []>("PRAGMA journal_mode").get()?.journal_mode ?? "";
  return { synchronous, journalMode };
}
