// Saves a copy of the database before a migration changes the schema. This copy, the pre-migration database, is stored
// as davit.db.schema-N next to the database. An older davit can be started on such a file.

import { Database } from "bun:sqlite";
import { readdirSync, renameSync, rmSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import type { Epoch } from "#core/model/nodes/lease.ts";
import { syncPath } from "#disk/sync.ts";
import { createPrivateFile } from "./private-files.ts";

/**
 * Writes the pre-migration database atomically and syncs it to disk. Replaces an earlier file of the same schema
 * version, and any partial file left by a killed process.
 */
export function savePreMigrationDatabase(database: Database, path: string, version: number): void {
  const targetPath = `${path}.schema-${version}`;
  const partialPath = `${targetPath}.part`;
  rmSync(partialPath, { force: true });
  try {
    createPrivateFile(partialPath);
    database.query("VACUUM INTO ?").run(partialPath);
    syncPath(partialPath);
    renameSync(partialPath, targetPath);
    syncPath(dirname(path));
  } finally {
    rmSync(partialPath, { force: true });
  }
}

/**
 * Adds a new epoch to every pre-migration database, so that those databases stay usable. An epoch identifies one run of
 * the coordinator process. A node rejects a coordinator whose database lacks an epoch that the node has accepted.
 */
export function addEpochToPreMigrationDatabases(path: string, { epoch, nonce }: Epoch, atMs: number): void {
  const prefix = `${basename(path)}.schema-`;
  for (const name of readdirSync(dirname(path))) {
    if (!name.startsWith(prefix) || !/^\d+$/.test(name.slice(prefix.length))) continue;
    try {
      const database = new Database(join(dirname(path), name), { readwrite: true, create: false });
      database.query("INSERT OR IGNORE INTO epoch (epoch, nonce, at_ms) VALUES (?, ?, ?)").run(epoch, nonce, atMs);
      database.close();
    } catch {
      // A damaged or read-only pre-migration database must not stop the coordinator from starting.
    }
  }
}
