// Restores a stack whose data is on two nodes and in a host's folder, and copies it to a stack that has a volume in the
// place of that folder. The coordinator or an agent is killed at each stage. At last a migration runs again.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { Cluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { kill, STAGES, startClusterWithServer, turnOnBackups, VICTIMS } from "./backed-up-cluster.ts";
import { RestoredSite } from "./restored-site.ts";
import { orders } from "./sites.ts";
import { WrittenSite } from "./written-site.ts";

/** A stage can pass between two polls. The round is then repeated. */
const MAX_ATTEMPTS = 3;
const POLL_MS = 5;
const TIMEOUT_MS = 900_000;

let cluster: Cluster;
let site: RestoredSite;
let staging: WrittenSite;

beforeAll(async () => {
  cluster = await startClusterWithServer(testLab());
  site = await new RestoredSite(cluster, "shop", orders()).begin();
  staging = await new WrittenSite(cluster, "staging", orders(false)).begin();
  await turnOnBackups(cluster);
  await site.succeed("davit backup --exclude staging --yes");
}, TIMEOUT_MS);
afterAll(() => cluster.down());

/** A copy starts nothing, so its last stage is too short for a kill. */
const CASES = VICTIMS.flatMap((victim, at) => [
  ...STAGES.map((stage) => [victim, stage, "restore"] as const),
  [victim, STAGES[at] ?? "", "copy"] as const,
]);

test.each(CASES)(
  "if %s is killed in the stage '%s' of a %s, the data is still that of one backup",
  async (victim, stage, kind) => {
    const target = kind === "copy" ? staging : site;
    const state = { isKilled: false, isRunning: false };
    const disturb = async (line: string): Promise<void> => {
      state.isRunning = true;
      const first = site.type(line).finally(() => (state.isRunning = false));
      const isInStage = () =>
        target.undoState().then(
          (one) => one.stage === stage,
          () => false,
        );
      while (state.isRunning && !(await isInStage())) await Bun.sleep(POLL_MS);
      state.isKilled = state.isRunning;
      if (state.isKilled) await kill(cluster, victim);
      const { exitCode } = await first;
      await cluster.coordinator.untilConnected();
      if (exitCode !== 0) await site.succeed(line);
    };
    for (let attempt = 0; attempt < MAX_ATTEMPTS && !state.isKilled; attempt++)
      await (kind === "copy" ? site.expectCopy(staging, disturb) : site.expectRestore(disturb));
    expect(state.isKilled, `the stage ${stage} was seen`).toBe(true);
  },
  TIMEOUT_MS,
);

test(
  "on data from before an update, the newer migration runs again before the application",
  async () => {
    site.application.writeProject(site, 2);
    await site.succeed("davit deploy");
    expect(await site.succeed("davit stack snapshots shop")).toContain("(before an update)");
    const output = await site.succeed("davit stack restore shop --yes");
    expect(output).toMatch(/Other images wrote this data: \S+postgres15-1.*\n.*run again: shop_migrate/);
    expect(await site.must("davit exec db psql -U postgres app -c 'TABLE orders LIMIT 0'")).toContain("total");
  },
  TIMEOUT_MS,
);
