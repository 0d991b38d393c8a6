// Makes few enough backups of busy databases for each change. test/lab/backups/many-backups.test.ts makes 100.

import { onTestFinished, test } from "vitest";
import { expectRightBackups, startBankCluster } from "../harness/databases/bank.ts";
import { testLab } from "../harness/lab.ts";

test("backups of busy PostgreSQL, MariaDB, Redis and SQLite restore on another node with the right data", async () => {
  const cluster = await startBankCluster(testLab());
  onTestFinished(cluster.down);
  await expectRightBackups(cluster, 2);
}, 900_000);
