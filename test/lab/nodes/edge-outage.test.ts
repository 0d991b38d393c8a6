// Tests on real hosts that commands do not wait in silence for an edge node whose link is down within its lease.

import { afterAll, beforeAll, expect, test } from "vitest";
import { type Cluster, waitUntil } from "../harness/cluster.ts";
import { invite, nodeView, startSites, untilReached } from "../harness/edge-sites.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack } from "../harness/stack.ts";

const lab = testLab();
const WAIT_MS = 150_000;
let cluster: Cluster;
let stack: LabStack;

const till = (version: string) => ({
  image: stack.image("v1"),
  environment: { TILL_VERSION: version },
  deploy: { mode: "global", placement: { constraints: ["node.edge == true"] } },
  "x-davit": { update: { by_site: true } },
});

beforeAll(async () => {
  cluster = await startSites(lab, { e1: "shop" });
  stack = new LabStack(cluster, "s");
  await lab.on("e1", await invite(cluster, "e1", "shop"));
  await stack.mustDeploy({ till: till("1") });
  await cluster.coordinator.must(["site", "update", "shop", "--lease", "1h"]);
  // A new session takes the long lease at once.
  await lab.on("e1", "systemctl restart davit-agent");
  await untilReached(cluster, "e1", WAIT_MS);
});
afterAll(() => cluster.down());

function untilRunning(version: string): Promise<number> {
  return waitUntil(`e1 runs version ${version}`, WAIT_MS, async () => {
    const { stdout } = await lab.shell("e1", "docker ps -q | xargs docker inspect");
    return stdout.includes(`TILL_VERSION=${version}`);
  });
}

test("while a firewall blocks the first gateway, a deployment takes the other one, and status warns", async () => {
  const { meshAddress } = await nodeView(cluster, "n1");
  // Only the answers are dropped. WireGuard does not count a packet that the device's own firewall refuses to send.
  const rule = `chain input { type filter hook input priority -10; ip saddr ${lab.ip("n1")} udp sport 51820 drop; }`;
  await lab.on("e1", `nft 'table inet blocked { ${rule}; }'`);
  await stack.mustDeploy({ till: till("2") });
  await untilRunning("2");
  await waitUntil("status names the gateway", WAIT_MS, async () => {
    // The agent notices the failure sooner on a link that is in use.
    await lab.shell("e1", `ping -c 1 -W 1 -s 1000 ${meshAddress}`);
    return (await cluster.coordinator.cli(["status"])).stdout.includes("no answer from n1");
  });
  expect((await nodeView(cluster, "e1")).edge).toMatchObject({ gateways: ["n2"], missedGateways: [{ name: "n1" }] });
  await untilReached(cluster, "e1", WAIT_MS);
});

test("a deployment ends, and exec says what it waits for, although the lease lasts for another hour", async () => {
  const { coordinator } = cluster;
  const exec = () => coordinator.cli(["service", "exec", "s_till", "true"]);
  await lab.cut("shop", "all");
  const waitingExec = exec();
  await stack.mustDeploy({ till: till("3") });
  expect(await coordinator.must(["node", "ls"])).toMatch(/e1 .* silent .*its link may be down/);
  expect((await exec()).stderr).toContain("its node e1 is offline");
  await lab.heal();
  expect((await waitingExec).stderr).toContain("for the node to answer");
  await untilReached(cluster, "e1", WAIT_MS);
  await untilRunning("3");
});
