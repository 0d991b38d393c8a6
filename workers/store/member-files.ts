// Writes the files that a member (a primary or standby coordinator) stores beside its database:
// - a copy of the primary's database,
// - the member's own old database, after the other coordinator has forced a takeover,
// - a few small files that are not replicated.

import { Database } from "bun:sqlite";
import { copyFileSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { DavitError } from "#core/base/errors.ts";
import { replaceFileSync } from "#disk/replace-file.ts";
import { syncPath } from "#disk/sync.ts";
import { MIGRATIONS } from "#store/migrations.ts";
import { checkAppliedMigrations } from "./migrate.ts";

/** A disk writes one sector atomically. */
const SECTOR_BYTES = 512;
/** Too large to be stored inline in an inode, so the test write needs disk blocks. About the size of a transaction. */
const TEST_WRITE_BYTES = 16 * 1024;

export function readSmallFile(dataDir: string, name: string): string | undefined {
  const path = join(dataDir, name);
  return existsSync(path) ? readFileSync(path, "utf8") : undefined;
}

/**
 * Writes a JSON file atomically. On a full disk, it overwrites the file's one sector in place, so that the primary can
 * still record its vote for the standby. A vote allows one coordinator to continue without the other.
 */
export function writeSmallFile(dataDir: string, name: string, json: string): void {
  const path = join(dataDir, name);
  const text = json.padEnd(SECTOR_BYTES);
  try {
    replaceFileSync(path, text);
  } catch (error) {
    const isFull = (error as NodeJS.ErrnoException).code === "ENOSPC";
    if (!isFull || text.length > SECTOR_BYTES || !existsSync(path)) throw error;
    writeSynced(path, text, "r+");
  }
  syncPath(dataDir);
}

export function deleteSmallFile(dataDir: string, name: string): void {
  rmSync(join(dataDir, name), { force: true });
  syncPath(dataDir);
}

/**
 * Throws if the disk cannot store a write. Also throws if the database file is missing, because writes to an open
 * database succeed even after its file was deleted.
 */
export function testDisk(dataDir: string): void {
  if (!existsSync(join(dataDir, "davit.db")))
    throw new DavitError("storage_failed", `the database in ${dataDir} was deleted, or its disk is no longer mounted`);
  const path = join(dataDir, "disk-test");
  try {
    writeSynced(path, "x".repeat(TEST_WRITE_BYTES));
  } finally {
    rmSync(path, { force: true });
  }
}

/** Saves a copy of a database beside `path`, and returns the copy's path. Throws if this davit cannot open it. */
export function stageDatabaseCopy(path: string, bytes: Uint8Array): string {
  const stagedPath = `${path}.copy`;
  try {
    rmSync(`${stagedPath}-wal`, { force: true });
    writeSynced(stagedPath, bytes);
    checkCopy(stagedPath);
    return stagedPath;
  } catch (error) {
    rmSync(stagedPath, { force: true });
    throw error;
  }
}

function checkCopy(path: string): void {
  const database = new Database(path, { readwrite: true, create: false });
  try {
    database.exec("PRAGMA locking_mode = EXCLUSIVE");
    const result = database.query<{ quick_check: string }, []>("PRAGMA quick_check(1)").get()?.quick_check;
    if (result !== "ok") throw new DavitError("storage_failed", `the primary's database is damaged: ${result}`);
    checkAppliedMigrations(database, MIGRATIONS);
  } finally {
    database.close();
  }
}

/** Saves a database and its `secret.key` in a new `replaced-…` folder, as restoring a backup does. */
export function archiveReplacedDatabase(dataDir: string, bytes: Uint8Array, atMs: number): void {
  const folder = join(dataDir, `replaced-${new Date(atMs).toISOString().slice(0, 19).replaceAll(":", "-")}`);
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  try {
    writeSynced(join(folder, "davit.db"), bytes);
    if (existsSync(join(dataDir, "secret.key"))) {
      copyFileSync(join(dataDir, "secret.key"), join(folder, "secret.key"));
      syncPath(join(folder, "secret.key"));
    }
    syncPath(folder);
    syncPath(dataDir);
  } catch (error) {
    rmSync(folder, { recursive: true, force: true });
    throw error;
  }
}

function writeSynced(path: string, content: string | Uint8Array, flag = "w"): void {
  writeFileSync(path, content, { mode: 0o600, flag });
  syncPath(path);
}
