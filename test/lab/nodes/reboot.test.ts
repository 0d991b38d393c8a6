// Tests on real hosts which services with local data start after a reboot without a coordinator.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { AGENT_BINARY, INSTALLED_DATA_DIR } from "#ssh/base/paths.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack } from "../harness/stack.ts";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
});
afterAll(() => cluster.down());

async function runs(node: string, service: string): Promise<boolean> {
  const found = await lab.containers(node, `davit.service=shop_${service}`).catch(() => []);
  return found.some(({ State }) => State === "running");
}

const untilRuns = (node: string, service: string) =>
  waitUntil(`${service} runs on ${node}`, 50_000, () => runs(node, service));
const statusOn = async (node: string): Promise<string> => (await lab.shell(node, `${AGENT_BINARY} status 2>&1`)).stdout;
const untilStatus = (node: string, text: string) =>
  waitUntil(`${node} says "${text}"`, 50_000, async () => (await statusOn(node)).includes(text));

test("without a coordinator, a rebooted node starts current data, never superseded data, and doubtful data on a command", async () => {
  const { coordinator } = cluster;
  const shop = new LabStack(cluster, "shop");
  const mounting = (volume: string) => ({
    image: shop.image("v1"),
    command: ["sh", "-c", "while :; do date >> /data/f; sleep 2; done"],
    volumes: [`${volume}:/data`],
    stop_grace_period: "1s",
  });
  await coordinator.must(["node", "pause", "n2"]);
  await shop.mustDeploy(
    { db: mounting("db"), auto: mounting("auto"), plain: mounting("plain") },
    { db: { "x-davit": { copies: 2 } }, auto: { "x-davit": { copies: 2, auto_promote: "1h" } }, plain: {} },
  );
  await coordinator.must(["node", "activate", "n2"]);
  await waitUntil("both volumes have a second copy", 120_000, async () => {
    const volumes = await coordinator.json<VolumeView[]>(["volume", "ls"]);
    return volumes.filter(({ copy }) => copy?.at !== undefined).length === 2;
  });
  await lab.crash("n1");
  await waitUntil("the loss is noticed", 60_000, async () =>
    (await shop.tasks("db")).some(({ reason }) => reason.includes("which is down")),
  );
  await coordinator.must(["volume", "promote", "shop_db", "--yes"]);
  await shop.untilRunning("db", 1, 60_000, ["n2"]);
  await coordinator.stop();

  await lab.crash("n2");
  for (const node of ["n1", "n2"]) await lab.start(node);
  await Promise.all([untilRuns("n1", "plain"), untilRuns("n1", "auto"), untilRuns("n2", "db")]);
  await untilStatus("n1", "n2 knows of newer data of shop_db");
  expect(await runs("n1", "db")).toBe(false);

  for (const node of ["n1", "n2"]) await lab.crash(node);
  await lab.start("n1");
  await untilRuns("n1", "plain");
  expect((await lab.shell("n1", `${AGENT_BINARY} volume use shop_db --node n1`)).stderr).toContain("newer data");
  const remedy = "volume use shop_auto --node n1";
  expect(await statusOn("n1")).toContain(remedy);
  // With this folder, n1 is like the host of a coordinator that is down.
  await lab.on("n1", `mkdir -p ${INSTALLED_DATA_DIR}`);
  expect(await statusOn("n1")).toContain(remedy);
  expect(await runs("n1", "auto")).toBe(false);
  await lab.on("n1", `${AGENT_BINARY} ${remedy}`);
  await untilRuns("n1", "auto");
  expect(await runs("n1", "db")).toBe(false);
}, 600_000);
