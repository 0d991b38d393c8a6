// Migrates a database to this binary's schema, or back to an older one. A backup of the database is saved first. All
// migrations run in one transaction, so an interruption changes nothing. A database from a newer davit, or with
// different migrations, is rejected.

import { Database } from "bun:sqlite";
import { DavitError } from "#core/base/errors.ts";
import type { RecordKind } from "#core/model/records.ts";
import { RECORD_KINDS } from "#core/model/world.ts";
import * as schema17 from "#migrations/0017_records.ts";
import type { Migration } from "#store/migrations.ts";
import { readRows, writeRows } from "./rows.ts";

const CREATE_MIGRATION_TABLE = `CREATE TABLE IF NOT EXISTS migration (
  version INTEGER PRIMARY KEY,
  name TEXT NOT NULL,
  hash TEXT NOT NULL
) STRICT`;

/** The migrations that also convert records, by their version. */
const CONVERSIONS = new Map([[17, schema17]]);

/** Reads records in their present shape, also from the database of a standby, which is migrated only at a takeover. */
export function readRecords(database: Database, kinds: readonly RecordKind[], schema: number): schema17.Rows {
  let rows = readRows(database, kinds);
  for (const [version, { convert }] of CONVERSIONS) if (version > schema) rows = convert(rows);
  return rows;
}

/**
 * Applies the missing migrations and returns their versions. `saveBackup` is called once before an existing schema is
 * changed.
 */
export function migrate(
  database: Database,
  migrations: readonly Migration[],
  saveBackup: (fromVersion: number) => void,
): readonly number[] {
  const applied = checkAppliedMigrations(database, migrations);
  const missingMigrations = migrations.filter(({ version }) => !applied.includes(version));
  if (missingMigrations.length > 0 && applied.length > 0) saveBackup(applied.at(-1) ?? 0);
  database.transaction(() => {
    for (const migration of missingMigrations) {
      database.exec(migration.sql);
      const conversion = CONVERSIONS.get(migration.version);
      if (conversion !== undefined) writeRows(database, conversion.convert(readRows(database, RECORD_KINDS)));
      database
        .query("INSERT INTO migration (version, name, hash) VALUES (?, ?, ?)")
        .run(migration.version, migration.name, hashOf(migration));
    }
  })();
  return missingMigrations.map(({ version }) => version);
}

/**
 * Downgrades the schema to an earlier version. Records get their earlier shape, newer tables are dropped, and all other
 * data is kept. Returns the reverted versions. `saveBackup` is called once before the first change.
 */
export function migrateBack(
  database: Database,
  migrations: readonly Migration[],
  toVersion: number,
  saveBackup: (fromVersion: number) => void,
): readonly number[] {
  const revertedVersions = checkAppliedMigrations(database, migrations).filter((version) => version > toVersion);
  if (revertedVersions.length === 0) return revertedVersions;
  const scratchDatabase = new Database(":memory:");
  migrate(
    scratchDatabase,
    migrations.filter(({ version }) => version <= toVersion),
    () => undefined,
  );
  const targetSchema = schemaOf(scratchDatabase);
  scratchDatabase.close();
  const currentSchema = schemaOf(database);
  if ([...targetSchema].some(([name, { sql }]) => currentSchema.get(name)?.sql !== sql)) {
    throw new DavitError("not_supported", `cannot convert the database to schema ${toVersion}`, {
      hint: `start the older davit on the copy from before the upgrade: stop the coordinator, remove davit.db-wal, and put davit.db.schema-${toVersion} in the place of davit.db`,
    });
  }
  saveBackup(revertedVersions.at(-1) ?? 0);
  database.transaction(() => {
    for (const { revert, revertSql } of revertedVersions.toReversed().flatMap((one) => CONVERSIONS.get(one) ?? [])) {
      writeRows(database, revert(readRows(database, RECORD_KINDS)));
      database.exec(revertSql);
    }
    // Drop indexes first, because dropping a table also drops its indexes.
    for (const kind of ["index", "table"])
      for (const [name, schemaObject] of currentSchema)
        if (schemaObject.type === kind && !targetSchema.has(name)) database.exec(`DROP ${kind} "${name}"`);
    database.query("DELETE FROM migration WHERE version > ?").run(toVersion);
  })();
  return revertedVersions;
}

/**
 * Returns the versions applied to the database, in order. Throws `storage_failed` if an applied migration is missing
 * from `migrations` or differs from it.
 */
export function checkAppliedMigrations(database: Database, migrations: readonly Migration[]): readonly number[] {
  database.exec(CREATE_MIGRATION_TABLE);
  const applied = database
    .query<{ version: number; hash: string }, []>("SELECT version, hash FROM migration ORDER BY version")
    .all();
  const migrationsByVersion = new Map(migrations.map((migration) => [migration.version, migration]));
  for (const { version, hash } of applied) {
    const migration = migrationsByVersion.get(version);
    if (migration === undefined) {
      throw new DavitError(
        "storage_failed",
        `cannot open the database: it was written by a newer davit (schema ${version}, this one supports ${migrations.at(-1)?.version ?? 0})`,
        {
          hint: "install the newer davit again. Or use the newer davit to convert the database: `davit upgrade --back`, or `davit up --to-schema`",
        },
      );
    }
    if (hash !== hashOf(migration)) {
      throw new DavitError(
        "storage_failed",
        `cannot open the database: version ${version} of its schema differs from that of this davit`,
        { hint: "use the davit that created this database" },
      );
    }
  }
  return applied.map(({ version }) => version);
}

type SchemaObject = { readonly name: string; readonly type: string; readonly sql: string };

/** Returns the explicitly created tables and indexes, by name. */
function schemaOf(database: Database): ReadonlyMap<string, SchemaObject> {
  const rows = database
    .query<SchemaObject, []>(
      "SELECT name, type, sql FROM sqlite_master WHERE sql IS NOT NULL AND name NOT LIKE 'sqlite_%'",
    )
    .all();
  return new Map(rows.map((row) => [row.name, row]));
}

function hashOf(migration: Migration): string {
  return new Bun.CryptoHasher("sha256").update(migration.sql).digest("hex");
}
