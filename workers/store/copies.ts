// Saves the pre-migration database as davit.db.schema-N next to the database, before its schema changes. An older davit
// can be started on such a file.

import { Database } from "bun:sqlite";
import { readdirSync, renameSync, rmSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import type { Epoch } from "../../src/core/model/lease.ts";
import { makePrivate, syncPath } from "./private-files.ts";

/**
 * Writes the pre-migration database atomically and syncs it to disk. Replaces an earlier file of the same schema
 * version, and any partial file left by a killed process.
 */
export function copyDatabase(database: Database, path: string, version: number): void {
  const copy = `${path}.schema-${version}`;
  const unfinished = `${copy}.part`;
  rmSync(unfinished, { force: true });
  try {
    makePrivate(unfinished);
    database.query("VACUUM INTO ?").run(unfinished);
    syncPath(unfinished);
    renameSync(unfinished, copy);
    syncPath(dirname(path));
  } finally {
    rmSync(unfinished, { force: true });
  }
}

/**
 * Adds a new epoch to every pre-migration database. Nodes reject a coordinator whose history lacks an epoch that they
 * have accepted.
 */
export function tellCopies(path: string, { epoch, nonce }: Epoch, atMs: number): void {
  const ofDatabase = `${basename(path)}.schema-`;
  for (const name of readdirSync(dirname(path))) {
    if (!name.startsWith(ofDatabase) || !/^\d+$/.test(name.slice(ofDatabase.length))) continue;
    try {
      const copy = new Database(join(dirname(path), name), { readwrite: true, create: false });
      copy.query("INSERT OR IGNORE INTO epoch (epoch, nonce, at_ms) VALUES (?, ?, ?)").run(epoch, nonce, atMs);
      copy.close();
    } catch {
      // A damaged or read-only pre-migration database must not stop the coordinator from starting.
    }
  }
}
