// Undoes one update with its data, and restores the stack. many-undos.test.ts and many-restores.test.ts repeat both.

import { expect, onTestFinished, test } from "vitest";
import { testLab } from "../harness/lab.ts";
import { notes } from "./applications.ts";
import { startClusterWithServer, turnOnBackups } from "./backed-up-cluster.ts";
import { Deployment } from "./deployment.ts";
import { missingFrom } from "./written-site.ts";

test("an update that deletes rows on two nodes is undone under writes, and no acknowledged write is lost", async () => {
  const cluster = await startClusterWithServer(testLab());
  onTestFinished(cluster.down);
  const site = await Deployment.start(cluster, "notes", notes({ hasFiles: true }));
  await turnOnBackups(cluster);
  const old = await site.expectUndo();
  expect(old.rows).not.toContain(0);
  const before = await site.read();
  await site.succeed("davit stack restore notes --yes");
  const { version, rows, files } = await site.read();
  expect([version, rows.includes(0), missingFrom({ rows, files }, rows)]).toEqual([1, true, []]);
  expect(rows.length, "the rows from before the update").toBeLessThan(before.rows.length);
}, 600_000);
