// Tests the SQLite store on real files, beyond the shared suite in contract.ts: pragmas, history limits, file errors
// and migrations.

import { Database } from "bun:sqlite";
import { chmodSync, copyFileSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import type { EventDraft } from "../../src/core/model/records.ts";
import type { Store } from "../../src/ports/store.ts";
import { type Migration, MIGRATIONS } from "../../src/store/migrations.ts";
import { openStore, downgradeStore } from "../../src/store/open.ts";
import { savePreMigrationDatabase } from "../../workers/store/pre-migration.ts";
import { migrate, migrateBack } from "../../workers/store/migrate.ts";
import {
  CHANGES_KEPT_PER_ACTOR,
  HISTORY_LIMIT,
  DENIED_REQUEST_HISTORY_LIMIT,
  StoreDatabase,
} from "../../workers/store/store-database.ts";
import { commitOf, put } from "./contract.ts";

const VERSIONS = MIGRATIONS.map(({ version }) => version);
const NEWEST = VERSIONS.at(-1) ?? 0;
const made: string[] = [];
afterAll(() => {
  for (const dir of made) rmSync(dir, { recursive: true, force: true });
});

function newDir(): string {
  const dir = mkdtempSync(join(tmpdir(), "davit-store-"));
  made.push(dir);
  return dir;
}

async function open(dataDir: string): Promise<Store> {
  const { store } = await openStore({ dataDir, clock: { nowMs: () => 1 } });
  return store;
}

const event: EventDraft = { type: "a.b", subject: { kind: "service", id: "s", name: "s" }, message: "m" };

describe("the SQLite store", () => {
  test("the SQLite connection uses synchronous FULL and a write-ahead log", async () => {
    const { store, pragmas } = await openStore({ dataDir: newDir(), clock: { nowMs: () => 1 } });
    expect(pragmas).toEqual({ synchronous: 2, journalMode: "wal" });
    await store.close();
  });

  test("stored events are numbered in order, can be read from any position, and are limited in number", async () => {
    const store = await open(newDir());
    await store.beginEpoch({ epoch: 1, nonce: "a" });
    const many = Array.from({ length: 1_000 }, () => event);
    for (let round = 0; round < 12; round++) await store.commit(commitOf(1, [], { events: many }));
    const { newestSeq, oldestSeq } = await store.events(0, 1);
    expect(newestSeq).toBe(12_000);
    expect(newestSeq - oldestSeq + 1).toBeLessThanOrEqual(HISTORY_LIMIT + 1_000);
    const page = await store.events(newestSeq - 2, 10);
    expect(page.events.map(({ seq, revision }) => [seq, revision])).toEqual([
      [11_999, 12],
      [12_000, 12],
    ]);
    await store.close();
  });

  // Mutants do not reach the store's worker thread, so this test opens the database itself.
  test("the database deletes the events beyond its limit", () => {
    const database = new StoreDatabase(newDir());
    database.beginEpoch({ epoch: 1, nonce: "a" }, 1);
    database.commit(commitOf(1, [], { events: Array.from({ length: HISTORY_LIMIT + 1 }, () => event) }));
    expect(database.events(0, 2 * HISTORY_LIMIT).events.length).toBe(HISTORY_LIMIT);
    database.close();
  });

  test.each([1, 60])(
    "the events of %i busy stacks do not push out those of a quiet stack or of the cluster",
    async (count) => {
      const store = await open(newDir());
      await store.beginEpoch({ epoch: 1, nonce: "a" });
      const quiet = [event, { ...event, stack: "blog" }];
      const busy = Array.from({ length: 21_000 }, (_, index) => ({ ...event, stack: `shop${index % count}` }));
      await store.commit(commitOf(1, [], { events: [...quiet, ...busy] }));
      const { events, oldestSeq, newestSeq } = await store.events(0, Number.MAX_SAFE_INTEGER);
      expect(events.slice(0, 2)).toMatchObject(quiet);
      expect(events.length).toBe(count === 1 ? HISTORY_LIMIT + 2 : 2 * HISTORY_LIMIT);
      expect(events.filter(({ seq }) => seq >= oldestSeq).length).toBe(newestSeq - oldestSeq + 1);
      await store.close();
    },
  );

  test("refused requests have their own size limit in the audit log, so they never evict entries that record changes", async () => {
    const store = await open(newDir());
    await store.beginEpoch({ epoch: 1, nonce: "a" });
    const entry = { actor: "ann", action: "scale", subject: "web", message: "" } as const;
    await store.commit(commitOf(1, [], { audit: [{ ...entry, outcome: "ok" }] }));
    // Entries as written by an older davit that did not merge refusals.
    const old = Array.from({ length: 12_000 }, () => ({ ...entry, outcome: "refused" }) as const);
    await store.commit(commitOf(1, [], { audit: old }));
    for (let round = 0; round < 30; round++) {
      const refusals = Array.from({ length: 50 }, (_, at) => ({ ...entry, actor: `a${round}`, subject: `${at}` }));
      await store.auditDeniedRequests(
        1,
        refusals.map((one) => ({ ...one, count: 1, firstAtMs: 1, lastAtMs: 1 })),
      );
    }
    await store.commit(commitOf(1, [], { events: Array.from({ length: 500 }, () => event) }));
    const kept = await store.audit(0, 20_000);
    expect(kept.filter(({ outcome }) => outcome === "ok").length).toBe(1);
    expect(kept.length).toBe(1 + DENIED_REQUEST_HISTORY_LIMIT);
    await store.close();
  });

  test("many changes of one caller do not evict another caller's newest entries from the audit log, which stays limited", async () => {
    const store = await open(newDir());
    await store.beginEpoch({ epoch: 1, nonce: "a" });
    const change = (count: number, actorOf: (index: number) => string) => {
      const entry = { action: "scale", subject: "web", message: "", outcome: "ok" } as const;
      return store.commit(
        commitOf(1, [], { audit: Array.from({ length: count }, (_, at) => ({ ...entry, actor: actorOf(at) })) }),
      );
    };
    await change(600, () => "ann");
    await change(25_000, () => "ci");
    const kept = Map.groupBy(await store.audit(0, 50_000), ({ actor }) => actor);
    expect([kept.get("ann")?.length, kept.get("ci")?.length]).toEqual([CHANGES_KEPT_PER_ACTOR, HISTORY_LIMIT]);
    expect(kept.get("ann")?.at(-1)?.seq).toBe(600);
    await change(25_000, (at) => `token ${at}`);
    expect(await store.audit(0, 50_000)).toHaveLength(2 * HISTORY_LIMIT);
    await store.close();
  });

  test("the write-ahead log stays small after many commits", async () => {
    const dir = newDir();
    const store = await open(dir);
    await store.beginEpoch({ epoch: 1, nonce: "a" });
    for (let round = 0; round < 300; round++)
      await store.commit(commitOf(1, [put("a", round)], { events: Array.from({ length: 50 }, () => event) }));
    expect(statSync(join(dir, "davit.db-wal")).size).toBeLessThan(8 * 1024 * 1024);
    await store.close();
  });

  test("a second coordinator on the same data directory is rejected, and the error shows the first coordinator's PID", async () => {
    const dir = newDir();
    const store = await open(dir);
    await expect(open(dir)).rejects.toMatchObject({
      code: "conflict",
      message: expect.stringContaining(String(process.pid)),
    });
    await store.close();
    await (await open(dir)).close();
  });

  test("a davit.db file that is not a database is rejected with a clear message", async () => {
    const dir = newDir();
    writeFileSync(join(dir, "davit.db"), "this is not a database, it is a text of some length".repeat(100));
    await expect(open(dir)).rejects.toMatchObject({
      code: "storage_failed",
      message: expect.stringContaining("damaged"),
    });
  });

  test("a corrupted database page is detected when the store opens", async () => {
    const dir = newDir();
    const store = await open(dir);
    await store.beginEpoch({ epoch: 1, nonce: "a" });
    await store.commit(
      commitOf(
        1,
        Array.from({ length: 500 }, (_, at) => put(`login-${at}`)),
      ),
    );
    await store.close();
    const path = join(dir, "davit.db");
    const bytes = new Uint8Array(await Bun.file(path).arrayBuffer());
    for (let at = 8_192; at < bytes.length; at += 4_096) bytes.fill(0xa5, at, at + 512);
    writeFileSync(path, bytes);
    await expect(open(dir)).rejects.toMatchObject({
      code: "storage_failed",
      message: expect.stringContaining("damaged"),
    });
  });

  test("a data directory that cannot be created is reported with a hint", async () => {
    const dir = newDir();
    writeFileSync(join(dir, "file"), "");
    await expect(open(join(dir, "file", "data"))).rejects.toMatchObject({
      code: "storage_failed",
      hint: expect.stringContaining("--data-dir"),
    });
  });

  test("only the file owner can read the database, its write-ahead log and the copies saved before migrations, even in a world-readable directory", async () => {
    const dir = newDir();
    chmodSync(dir, 0o755);
    const modes = (): string[] =>
      readdirSync(dir).map((name) => `${name} ${(statSync(join(dir, name)).mode & 0o777).toString(8)}`);
    const store = await open(dir);
    expect(modes().sort()).toEqual(["davit.db 600", "davit.db-wal 600", "lock 600"]);
    await store.close();
    // File modes as an earlier release left them.
    writeFileSync(join(dir, "davit.db.schema-1"), "");
    for (const name of ["davit.db", "davit.db.schema-1"]) chmodSync(join(dir, name), 0o644);
    await (await open(dir)).close();
    expect(modes().filter((line) => !line.endsWith(" 600"))).toEqual([]);
  });

  test("a read-only database file is rejected with a clear message", async () => {
    const dir = newDir();
    await (await open(dir)).close();
    const path = join(dir, "davit.db");
    chmodSync(path, 0o444);
    // Root can write despite the file mode. It gets this error only on a read-only mount, so check the message for that
    // SQLite error directly.
    if (process.getuid?.() === 0) {
      const { storageError } = await import("../../workers/store/storage-error.ts");
      const error = storageError(
        Object.assign(new Error("attempt to write a readonly database"), { code: "SQLITE_READONLY" }),
        path,
      );
      expect(error).toMatchObject({ code: "storage_failed", message: expect.stringContaining("read-only") });
      return;
    }
    await expect(open(dir)).rejects.toMatchObject({
      code: "storage_failed",
      message: expect.stringContaining("read-only"),
    });
  });
});

describe("a database without its write-ahead log", () => {
  /** Copies only davit.db while the store is open, as a user might. Returns the directory of the copy. */
  async function copiedAlone(): Promise<string> {
    const dir = newDir();
    const store = await open(dir);
    await store.beginEpoch({ epoch: 1, nonce: "a" });
    await store.commit(commitOf(1, [put("a")]));
    const snapshot = newDir();
    copyFileSync(join(dir, "davit.db"), join(snapshot, "davit.db"));
    await store.close();
    return snapshot;
  }

  test("a database copied without its write-ahead log is rejected on every attempt, with an error that names the missing file", async () => {
    const snapshot = await copiedAlone();
    for (const _ of [1, 2])
      await expect(open(snapshot)).rejects.toMatchObject({
        code: "storage_failed",
        message: expect.stringContaining("davit.db-wal is missing"),
        hint: expect.stringContaining("--accept-lost-changes"),
      });
  });

  test("a database without its write-ahead log opens when the user accepts losing recent changes, and opens normally afterwards", async () => {
    const dataDir = await copiedAlone();
    const { store } = await openStore({ dataDir, clock: { nowMs: () => 1 }, allowLostChanges: true });
    expect((await store.load()).epochHistory).toEqual([{ epoch: 1, nonce: "a" }]);
    await store.beginEpoch({ epoch: 2, nonce: "b" });
    await store.close();
    await (await open(dataDir)).close();
  });

  test("a database opens without its write-ahead log if it was last used by an older davit, which does not maintain the database's in-use flag", async () => {
    const snapshot = await copiedAlone();
    const other = new Database(join(snapshot, "davit.db"));
    other.exec("INSERT INTO epoch (epoch, nonce, at_ms) VALUES (2, 'b', 1)");
    other.close();
    const store = await open(snapshot);
    expect((await store.load()).epochHistory).toHaveLength(2);
    await store.close();
  });

  test("a database copy saved before a migration opens without a write-ahead log, even if it was saved after a crash", async () => {
    const dir = newDir();
    const path = join(dir, "davit.db");
    const old = new Database(path);
    migrate(old, MIGRATIONS.slice(0, -1), () => undefined);
    old.exec("INSERT INTO epoch (epoch, nonce, at_ms) VALUES (1, 'a', 1); PRAGMA user_version = 1");
    old.close();
    const { store } = await openStore({ dataDir: dir, clock: { nowMs: () => 1 }, allowLostChanges: true });
    await store.close();
    const snapshot = newDir();
    copyFileSync(`${path}.schema-${VERSIONS.at(-2)}`, join(snapshot, "davit.db"));
    const reopened = await open(snapshot);
    expect((await reopened.load()).epochHistory).toEqual([{ epoch: 1, nonce: "a" }]);
    await reopened.close();
  });

  test("a database copy made by the store itself opens without a write-ahead log and has all commits up to that point", async () => {
    const { store, snapshot } = await openStore({ dataDir: newDir(), clock: { nowMs: () => 1 } });
    await store.beginEpoch({ epoch: 1, nonce: "a" });
    await store.commit(commitOf(1, [put("a")]));
    const dir = newDir();
    const { bytes, revision } = await snapshot();
    await store.commit(commitOf(1, [put("later")]));
    writeFileSync(join(dir, "davit.db"), bytes);
    const loaded = await (await open(dir)).load();
    expect([...loaded.state.registryLogin.keys()]).toEqual(["a"]);
    expect(loaded.revision).toBe(revision);
    await store.close();
  });
});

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
