// Measures an edge node behind NAT at 1 Mbit/s, 300 ms and 2 % loss: its join, its idle traffic on the router, and an
// upgrade in which all of davit's own code has changed. It runs once, and takes about ten minutes.

import { statSync } from "node:fs";
import { AGENT_BINARY } from "#ssh/base/paths.ts";
import { BINARY, type Cluster, waitUntil } from "#test/lab/harness/cluster.ts";
import { invite, nodeView, slowDown, startSites } from "#test/lab/harness/edge-sites.ts";
import type { Lab } from "#test/lab/harness/lab.ts";
import { LabStack } from "#test/lab/harness/stack.ts";
import { type Row, seconds } from "../harness/statistics.ts";

const SETTLE_MS = 30_000;
/** A multiple of the two minutes after which WireGuard renews its keys. */
const IDLE_MS = 240_000;
const MAX_MB_A_DAY = 10;
const UPGRADE_TIMEOUT_MS = 3_600_000;

export async function measureEdge(lab: Lab): Promise<readonly Row[]> {
  const cluster = await startSites(lab, { e1: "shop" });
  try {
    const stack = new LabStack(cluster, "s");
    await slowDown(lab, "shop");
    const command = await invite(cluster, "e1", "shop");
    const startedMs = performance.now();
    await lab.on("e1", command);
    const joinMs = performance.now() - startedMs;
    const deploy = { mode: "global", placement: { constraints: ["node.site == *"] } };
    await stack.mustDeploy({ web: { image: stack.image("v1"), deploy } });
    return [
      { what: "an edge node joins, with Docker installed", davit: seconds(joinMs), target: "", holds: true },
      await measureIdleTraffic(lab),
      await measureUpgrade(cluster),
    ];
  } finally {
    await cluster.down();
  }
}

async function measureIdleTraffic(lab: Lab): Promise<Row> {
  await Bun.sleep(SETTLE_MS);
  const before = await lab.uplinkBytes("shop");
  await Bun.sleep(IDLE_MS);
  const mbADay = (((await lab.uplinkBytes("shop")) - before) * 86_400_000) / IDLE_MS / 1e6;
  return {
    what: "traffic of an idle edge node with one task and two gateways",
    davit: `${mbADay.toFixed(1)} MB a day`,
    target: `at most ${MAX_MB_A_DAY} MB`,
    holds: mbADay <= MAX_MB_A_DAY,
  };
}

/** The binary is Bun's runtime followed by davit. So the node gets the bare runtime as its installed binary. */
async function measureUpgrade(cluster: Cluster): Promise<Row> {
  const { lab, coordinator } = cluster;
  const runtimeBytes = statSync(process.execPath).size;
  await lab.on("e1", `head -c ${runtimeBytes} ${AGENT_BINARY} > /root/old && mv /root/old ${AGENT_BINARY}`);
  const [before, startedMs] = [await lab.uplinkBytes("shop"), performance.now()];
  await coordinator.must(["upgrade", "--yes"]);
  let wasAlwaysReady = true;
  await waitUntil("e1 is upgraded", UPGRADE_TIMEOUT_MS, async () => {
    const { presence, edge } = await nodeView(cluster, "e1");
    if (edge?.upgrade?.hasFailed === true) throw new Error(edge.upgrade.message);
    // The agent restarts after the upload, and is not ready meanwhile.
    if (edge?.upgrade?.message.startsWith("upload the agent:") === true) wasAlwaysReady &&= presence === "ready";
    return edge?.upgrade === undefined;
  });
  const megabytes = ((await lab.uplinkBytes("shop")) - before) / 1e6;
  return {
    what: "upgrade of an edge node",
    davit: `${seconds(performance.now() - startedMs)}, ${megabytes.toFixed(1)} MB`,
    floor: `the binary has ${(statSync(BINARY).size / 1e6).toFixed(0)} MB`,
    target: "the node stays ready during the upload",
    holds: wasAlwaysReady,
  };
}
