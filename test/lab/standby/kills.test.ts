// Cuts the power of the primary's host again and again, under continuous changes. STANDBY_KILLS sets the number.

import { afterAll, beforeAll, expect, test } from "vitest";
import { testLab } from "../harness/lab.ts";
import { type PairCluster, startPairCluster } from "../harness/pair-cluster.ts";
import { deployShop, runFault } from "./fault.ts";

const lab = testLab();
const KILLS = Array.from({ length: Number(process.env["STANDBY_KILLS"] ?? 30) }, (_, at) => at + 1);
let cluster: PairCluster;

beforeAll(async () => {
  cluster = await startPairCluster({ lab, nodes: 3 });
  await deployShop(cluster);
});
afterAll(() => cluster.down());

test.each(KILLS)(
  "kill %i of the primary's host loses no acknowledged change, and the standby takes over",
  async (kill) => {
    const { before, after } = await runFault(cluster, {
      name: `kill ${kill}`,
      hits: ({ primary }) => [primary],
      run: async ({ primary }) => {
        await lab.crash(primary);
      },
    });
    expect(after.primary).toBe(before.standby);
  },
);
