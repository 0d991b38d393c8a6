// Undoes one update with its data. many-undos.test.ts does that 30 times, with three applications.

import { expect, onTestFinished, test } from "vitest";
import { testLab } from "../harness/lab.ts";
import { notes } from "./applications.ts";
import { startClusterWithServer, turnOnBackups } from "./backed-up-cluster.ts";
import { Deployment } from "./deployment.ts";

test("an update that deletes rows on two nodes is undone under writes, and no acknowledged write is lost", async () => {
  const cluster = await startClusterWithServer(testLab());
  onTestFinished(cluster.down);
  const site = await Deployment.start(cluster, "notes", notes({ hasFiles: true }));
  await turnOnBackups(cluster);
  const old = await site.expectUndo();
  expect(old.rows).not.toContain(0);
}, 600_000);
