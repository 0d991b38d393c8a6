// Tests how the SQLite store opens a database with an older or a newer schema.

import { Database } from "bun:sqlite";
import { copyFileSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { type Migration, MIGRATIONS } from "#store/migrations.ts";
import { downgradeStore } from "#store/open.ts";
import { migrate, migrateBack } from "#workers/store/migrate.ts";
import { savePreMigrationDatabase } from "#workers/store/pre-migration.ts";
import { commitOf, put } from "./contract.ts";
import { newDir, open, VERSIONS } from "./scratch-store.ts";

const NEWEST = VERSIONS.at(-1) ?? 0;

describe("migrations", () => {
  function schemaOf(database: Database): unknown[] {
    return database.query("SELECT type, name, tbl_name, sql FROM sqlite_master ORDER BY type, name").all();
  }

  test("migrating from any earlier schema version gives the same schema as a fresh database", () => {
    const fresh = new Database(":memory:");
    migrate(fresh, MIGRATIONS, () => undefined);
    for (let from = 1; from < MIGRATIONS.length; from++) {
      const old = new Database(":memory:");
      migrate(old, MIGRATIONS.slice(0, from), () => undefined);
      expect(migrate(old, MIGRATIONS, () => undefined)).toEqual(MIGRATIONS.slice(from).map(({ version }) => version));
      expect(schemaOf(old)).toEqual(schemaOf(fresh));
    }
  });

  test("migrating an up-to-date database changes nothing and saves no copy of the database", () => {
    const database = new Database(":memory:");
    migrate(database, MIGRATIONS, () => undefined);
    let copies = 0;
    expect(migrate(database, MIGRATIONS, () => void (copies += 1))).toEqual([]);
    expect(copies).toBe(0);
  });

  test("a copy of the database is saved before the first migration step, and a database from a newer davit is rejected", () => {
    const database = new Database(":memory:");
    migrate(database, MIGRATIONS.slice(0, 1), () => undefined);
    const copies: number[] = [];
    migrate(database, MIGRATIONS, (version) => void copies.push(version));
    expect(copies).toEqual([1]);
    expect(() => migrate(database, MIGRATIONS.slice(0, 2), () => undefined)).toThrow("newer davit");
  });

  test("the database can be downgraded to every schema version from 7 on, and keeps the data that the older schema can hold", () => {
    for (const to of VERSIONS.filter((version) => version >= 7)) {
      const earlier = new Database(":memory:");
      const known = MIGRATIONS.filter(({ version }) => version <= to);
      migrate(earlier, known, () => undefined);
      const database = new Database(":memory:");
      migrate(database, MIGRATIONS, () => undefined);
      database.exec("INSERT INTO setting (name, value) VALUES ('a', 'b')");
      migrateBack(database, MIGRATIONS, to, () => undefined);
      expect(schemaOf(database)).toEqual(schemaOf(earlier));
      expect(database.query("SELECT value FROM setting").get()).toEqual({ value: "b" });
      migrate(database, known, () => expect.fail("the older davit has nothing to change"));
      migrate(database, MIGRATIONS, () => undefined);
    }
  });

  const LATER: Migration = {
    version: NEWEST + 1,
    name: "later",
    sql: "CREATE TABLE later (id TEXT) STRICT",
  };

  test("a failed migration leaves the schema unchanged, and the next start can migrate it", () => {
    const database = new Database(":memory:");
    migrate(database, MIGRATIONS, () => undefined);
    const before = schemaOf(database);
    const broken = { version: LATER.version + 1, name: "broken", sql: "CREATE TABLE half (id TEXT) STRICT; no sql" };
    expect(() => migrate(database, [...MIGRATIONS, LATER, broken], () => undefined)).toThrow("syntax error");
    expect(schemaOf(database)).toEqual(before);
    expect(migrate(database, [...MIGRATIONS, LATER], () => undefined)).toEqual([LATER.version]);
  });

  test("a migration that altered an existing table cannot be downgraded", () => {
    const database = new Database(":memory:");
    const altering = { version: LATER.version, name: "altering", sql: "ALTER TABLE setting ADD COLUMN later TEXT" };
    migrate(database, [...MIGRATIONS, altering], () => undefined);
    const undo = (): unknown => migrateBack(database, [...MIGRATIONS, altering], NEWEST, () => undefined);
    expect(undo).toThrow("cannot convert the database to schema");
  });

  test("a pre-migration database copy replaces a partial earlier copy, and records later coordinator epochs so that nodes accept a restore from it", async () => {
    const dir = newDir();
    const path = join(dir, "davit.db");
    const store = await open(dir);
    await store.beginEpoch({ epoch: 1, nonce: "a" });
    await store.commit(commitOf(1, [put("before")]));
    await store.close();
    writeFileSync(`${path}.schema-7.part`, "half a copy");
    writeFileSync(`${path}.schema-7`, "a copy of another time");
    const database = new Database(path);
    savePreMigrationDatabase(database, path, 7);
    database.close();
    const later = await open(dir);
    await later.beginEpoch({ epoch: 2, nonce: "b" });
    await later.commit(commitOf(2, [put("after")]));
    await later.close();
    expect(readdirSync(dir).filter((name) => name.endsWith(".part"))).toEqual([]);
    const other = newDir();
    copyFileSync(`${path}.schema-7`, join(other, "davit.db"));
    const restored = await open(other);
    const { epochHistory, state } = await restored.load();
    expect(epochHistory).toEqual([
      { epoch: 1, nonce: "a" },
      { epoch: 2, nonce: "b" },
    ]);
    expect([...state.registryLogin.keys()]).toEqual(["before"]);
    await restored.close();
  });

  test("the database of a stopped coordinator can be downgraded, but that of a running one cannot", async () => {
    const dir = newDir();
    const store = await open(dir);
    await expect(downgradeStore(dir, 7)).rejects.toMatchObject({ code: "conflict" });
    await store.close();
    await downgradeStore(dir, 7);
    const database = new Database(join(dir, "davit.db"));
    expect(database.query("SELECT max(version) AS version FROM migration").get()).toEqual({ version: 7 });
    database.close();
    await (await open(dir)).close();
    await expect(downgradeStore(newDir(), 7)).rejects.toMatchObject({ code: "not_found" });
  });

  test("a migration is rejected if its SQL has changed since it was applied", () => {
    const database = new Database(":memory:");
    migrate(database, MIGRATIONS, () => undefined);
    const altered = MIGRATIONS.map((migration) =>
      migration.version === 2 ? { ...migration, sql: `${migration.sql} ` } : migration,
    );
    expect(() => migrate(database, altered, () => undefined)).toThrow("version 2");
  });

  test("migration versions are strictly increasing", () => {
    expect(VERSIONS).toEqual([...new Set(VERSIONS)].sort((a, b) => a - b));
  });
});
