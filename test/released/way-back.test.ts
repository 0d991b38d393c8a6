// Tests that the migrations and their way back lose nothing of what a release has stored.

import { Database } from "bun:sqlite";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { downgradeStore } from "#store/open.ts";
import { newDir, open } from "#test/store/scratch-store.ts";
import { recorded } from "./opened.ts";

const LAST_SCHEMA = 16;

function dirOf(release: string) {
  const dir = newDir();
  writeFileSync(join(dir, "davit.db"), recorded(release, "davit.db"), { mode: 0o600 });
  // A user removes the standby before going back.
  using database = new Database(join(dir, "davit.db"));
  if (database.query("SELECT name FROM sqlite_master WHERE name = 'pair'").get()) database.run("DELETE FROM pair");
  return dir;
}

/** An empty list in the cluster's record is the same as none. */
function tablesIn(dir: string) {
  using database = new Database(join(dir, "davit.db"));
  const tables = database.query("SELECT name FROM sqlite_master WHERE type = 'table'").values().flat();
  const parse = (table: unknown, { record = "null", ...row }: { record?: string }) => ({
    ...row,
    record: JSON.parse(record, (_, value) => (table === "cluster" && value?.length === 0 ? undefined : value)),
  });
  return Object.fromEntries(
    tables.map((table) => [
      table,
      database
        .query(`SELECT * FROM "${String(table)}"`)
        .all()
        .map((row) => parse(table, row as object)),
    ]),
  );
}

async function load(dir: string) {
  const store = await open(dir);
  const { state } = await store.load();
  await store.close();
  return state;
}

test("the database of the last release has the same rows after an upgrade and its way back", async () => {
  const dir = dirOf("0.6.0");
  const before = tablesIn(dir);
  await load(dir);
  expect(JSON.stringify(tablesIn(dir))).not.toContain("sealedPrivateJwk");
  expect(JSON.stringify(tablesIn(dir))).toContain('"sshUser":"root"');
  await downgradeStore(dir, LAST_SCHEMA);
  expect(tablesIn(dir)).toEqual(before);
});

test.each(["0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0"])(
  "the records of %s are the same after a return to the last release and a second upgrade",
  async (release) => {
    const dir = dirOf(release);
    const first = await load(dir);
    await downgradeStore(dir, LAST_SCHEMA);
    expect(await load(dir)).toEqual(first);
  },
);
