// Restores WordPress and an application with PostgreSQL ten times each, and copies each to its staging stack ten times,
// all under writes. RESTORE_ROUNDS lowers the number.

import { afterAll, beforeAll, describe, expect, test } from "vitest";
import type { Cluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { startClusterWithServer, turnOnBackups } from "./backed-up-cluster.ts";
import { RestoredSite } from "./restored-site.ts";
import { orders, wordpress } from "./sites.ts";
import { WrittenSite } from "./written-site.ts";

const ROUNDS = Array.from({ length: Number(process.env["RESTORE_ROUNDS"] ?? 10) }, (_, at) => at + 1);
const TIMEOUT_MS = 900_000;
const MAX_EXTRA_MS = 5_000;

let cluster: Cluster;

beforeAll(async () => {
  cluster = await startClusterWithServer(testLab());
  await turnOnBackups(cluster);
}, TIMEOUT_MS);
afterAll(() => cluster.down());

describe.each([
  ["blog", wordpress],
  ["shop", orders()],
])("the data of the %s comes back, and is copied, as one piece", (name, application) => {
  let site: RestoredSite;
  let staging: WrittenSite;
  let restartMs = 0;

  beforeAll(async () => {
    site = await new RestoredSite(cluster, name, application).begin();
    staging = await new WrittenSite(cluster, `${name}-staging`, application).begin();
    await site.succeed(`davit backup --exclude ${staging.name} --yes`);
    restartMs = await site.timeRestart();
    console.log(`${name}: away for ${Math.round(restartMs)} ms in a restart`);
  }, TIMEOUT_MS);

  test.each(ROUNDS)(
    "restore %i gives each row its upload, and takes little longer than a restart",
    async () => {
      expect(await site.expectRestore()).toBeLessThan(restartMs + MAX_EXTRA_MS);
    },
    TIMEOUT_MS,
  );

  test.each(ROUNDS)(
    "copy %i gives each row its upload, and the source notices nothing",
    () => expect(site.expectCopy(staging)).resolves.toBeUndefined(),
    TIMEOUT_MS,
  );
});
