// Makes 100 backups of busy databases, and shows that the same checks find wrong data without the pause.

import { afterEach, beforeEach, expect, test } from "vitest";
import type { Cluster } from "../harness/cluster.ts";
import { expectRightBackups, isWrong, runBank, startBankCluster } from "../harness/databases/bank.ts";
import { testLab } from "../harness/lab.ts";

const BACKUPS = 25;
let cluster: Cluster;

beforeEach(async () => void (cluster = await startBankCluster(testLab())));
afterEach(() => cluster.down());

test("with pause: false, a backup of a busy database has wrong data, and none claims to show one moment", async () => {
  const checked = await runBank(cluster, { stack: "live", backups: BACKUPS, settings: { pause: false } });
  expect(checked.filter(isWrong)).not.toEqual([]);
  expect(checked.filter(({ consistency, pauseMs }) => consistency !== "live" || pauseMs !== undefined)).toEqual([]);
}, 3_600_000);

test("25 backups each of busy PostgreSQL, MariaDB, Redis and SQLite restore with the right data", async () => {
  await expectRightBackups(cluster, BACKUPS);
}, 3_600_000);
