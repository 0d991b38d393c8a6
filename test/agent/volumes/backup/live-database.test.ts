// Tests which folders count as those of a running database.

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { findLiveDatabase } from "#workers/agent/volumes/backup/live-database.ts";

const POSTGRES = ["18/docker/PG_VERSION", "18/docker/global/1"];

test.each([
  [POSTGRES, "running", "PostgreSQL"],
  [POSTGRES, "exited", undefined],
  [["photo.jpg", "app/db.sqlite3", "app/db.sqlite3-wal"], "running", "SQLite"],
  [["places.db", "notes-journal"], "running", undefined],
] as const)("the files %j, with a container that is %s, are a live database: %s", async (files, state, server) => {
  const folder = mkdtempSync(join(tmpdir(), "davit-live-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  for (const file of files) {
    mkdirSync(dirname(join(folder, file)), { recursive: true });
    writeFileSync(join(folder, file), "");
  }
  const containers = async () => [{ id: "1", name: "db", state, labels: {} }];
  const volumes = { containersUsing: containers, containersWriting: containers, inspect: async () => undefined };
  expect(await findLiveDatabase({ volumes } as never, "shop_db", folder)).toBe(server);
});
