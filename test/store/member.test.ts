// Tests the SQLite store of a primary and a standby on real files, beyond the shared suite in member-contract.ts.

import { Database } from "bun:sqlite";
import { copyFileSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { forceTakeover } from "#coordinator/pair/offline.ts";
import { MEMBER_FILE } from "#core/pair/pair-record.ts";
import type { PairMemberStore, RecordedWrite } from "#ports/pair.ts";
import { downgradeStore, openStore } from "#store/open.ts";
import { HISTORY_LIMIT } from "#workers/store/store-database.ts";
import { commitOf, put } from "./contract.ts";
import { ROW, textsOf } from "./member-contract.ts";

const made: string[] = [];
afterAll(() => {
  for (const dir of made) rmSync(dir, { recursive: true, force: true });
});

function newDir(): string {
  const dir = mkdtempSync(join(tmpdir(), "davit-member-"));
  made.push(dir);
  return dir;
}

async function open(dataDir: string, defersPairMigration = true): Promise<PairMemberStore> {
  return (await openStore({ dataDir, clock: { nowMs: () => 0 }, defersPairMigration })).store;
}

async function openPair() {
  const [primaryDir, standbyDir] = [newDir(), newDir()];
  const [primary, standby] = [await open(primaryDir), await open(standbyDir)];
  await primary.beginEpoch({ epoch: 1, nonce: "a" });
  await primary.putPairRecord(ROW);
  await standby.replaceWithDump((await primary.dump()).serialized, false);
  const writes: RecordedWrite[] = [];
  primary.onWrite((write) => void writes.push(write));
  return { primaryDir, standbyDir, primary, standby, writes };
}

test("the store's disk check fails after the open database file was deleted", async () => {
  const { primaryDir, primary } = await openPair();
  await primary.testDisk();
  rmSync(join(primaryDir, "davit.db"));
  await expect(primary.testDisk()).rejects.toThrow("was deleted");
});

function execute(dataDir: string, sql: string): void {
  const database = new Database(join(dataDir, "davit.db"));
  database.exec(sql);
  database.close();
}

test("a standby that restarts between writes trims its event history exactly as the primary does", async () => {
  const { primary, standby, standbyDir, writes } = await openPair();
  const event = { type: "a.b", subject: { kind: "service", id: "s", name: "s" }, message: "m" };
  const commit = (count: number): Promise<unknown> =>
    primary.commit(commitOf(1, [], { events: Array.from({ length: count }, () => event) }));
  await commit(HISTORY_LIMIT + 7);
  await standby.replay(textsOf(writes.splice(0)));
  await standby.close();
  await commit(3);
  const reopened = await open(standbyDir);
  await reopened.replay(textsOf(writes));
  expect(await reopened.events(0, 1)).toEqual(await primary.events(0, 1));
  expect((await reopened.events(0, 1)).oldestSeq).toBe(8);
});

test("if one of several replayed writes fails, the standby keeps none of them", async () => {
  const { primary, standby, writes } = await openPair();
  const before = await standby.head();
  await primary.beginEpoch({ epoch: 2, nonce: "b" });
  await expect(standby.replay([...textsOf(writes), ...textsOf(writes)])).rejects.toThrow("UNIQUE");
  expect(await standby.head()).toEqual(before);
});

test("a standby keeps its database unchanged when the copy that it receives is damaged or comes from a newer davit", async () => {
  const { primary, primaryDir, standby, standbyDir } = await openPair();
  const before = await standby.head();
  await expect(standby.replaceWithDump((await primary.dump()).serialized.slice(0, 20_000), false)).rejects.toThrow(
    "damaged",
  );
  await primary.close();
  execute(primaryDir, "INSERT INTO migration VALUES (999, 'later', '')");
  const newer = readFileSync(join(primaryDir, "davit.db")).toBase64();
  await expect(standby.replaceWithDump(newer, false)).rejects.toThrow("newer davit");
  expect(await standby.head()).toEqual(before);
  expect(readdirSync(standbyDir).filter((name) => name.includes("copy"))).toEqual([]);
});

test("when a standby's diverged database is replaced, the old database and key are saved in a folder and can still be opened", async () => {
  const { primary, standby, standbyDir } = await openPair();
  writeFileSync(join(standbyDir, "secret.key"), "key");
  await standby.commit(commitOf(1, [put("only here")]));
  await standby.replaceWithDump((await primary.dump()).serialized, true);
  expect((await standby.load()).state.registryLogin.size).toBe(0);
  const folder = join(standbyDir, "replaced-1970-01-01T00-00-00");
  expect(readFileSync(join(folder, "secret.key"), "utf8")).toBe("key");
  expect([...(await (await open(folder)).load()).state.registryLogin.keys()]).toEqual(["only here"]);
});

test("a standby's database keeps its older schema until it is explicitly migrated, and the migration can be replicated only by a full copy", async () => {
  const { standby, standbyDir } = await openPair();
  await standby.close();
  // Undoing a migration in the middle stands in for one that a later release adds.
  execute(standbyDir, "DROP TABLE volume_copy; DELETE FROM migration WHERE version = 13");
  const reopened = await open(standbyDir);
  expect((await reopened.loadForMember()).epochHistory).toEqual([{ epoch: 1, nonce: "a" }]);
  await expect(reopened.load()).rejects.toThrow("volume_copy");
  const writes: RecordedWrite[] = [];
  reopened.onWrite((write) => void writes.push(write));
  await reopened.migrate();
  await reopened.migrate();
  expect((await reopened.load()).state.volumeReplica.size).toBe(0);
  expect(writes).toEqual([{ head: await reopened.head() }]);
});

test("a standby's database that was copied without its write-ahead log is rejected", async () => {
  const { primary, standby, standbyDir, writes } = await openPair();
  await primary.commit(commitOf(1, [put("a")]));
  await standby.replay(textsOf(writes));
  const copyDir = newDir();
  copyFileSync(join(standbyDir, "davit.db"), join(copyDir, "davit.db"));
  await expect(open(copyDir)).rejects.toThrow("davit.db-wal is missing");
});

test("a primary's or standby's database can be converted for an older davit only after the standby is removed", async () => {
  const { primary, primaryDir } = await openPair();
  await primary.close();
  await expect(downgradeStore(primaryDir, 14)).rejects.toMatchObject({
    code: "conflict",
    hint: expect.stringContaining("standby rm"),
  });
  const reopened = await open(primaryDir);
  await reopened.putPairRecord(undefined);
  await reopened.close();
  await expect(downgradeStore(primaryDir, 14)).resolves.toBeUndefined();
});

test("a forced takeover raises the election term by two, and is refused on a machine that is neither primary nor standby", async () => {
  const { standby } = await openPair();
  await expect(forceTakeover(await open(newDir()))).rejects.toMatchObject({ code: "not_found" });
  await expect(forceTakeover(standby)).rejects.toThrow("member.json is missing or does not match");
  await standby.writeFile(MEMBER_FILE, JSON.stringify({ pair: "an earlier pair", node: ROW.standby }));
  await expect(forceTakeover(standby)).rejects.toThrow("member.json is missing or does not match");
  await standby.writeFile(MEMBER_FILE, JSON.stringify({ pair: ROW.id, node: ROW.standby }));
  expect(await forceTakeover(standby)).toEqual(ROW);
  const forced = { ...ROW, term: 3, forcedTerm: 3, primary: ROW.standby, standby: ROW.primary };
  expect((await standby.head()).row).toEqual(forced);
});
