// Tests on real hosts that davit leaves data alone which it may not use or delete: a Docker volume from before a
// preview, and superseded data on a node that boots while a restored coordinator waits for another node.

import { rmSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { VolumeView } from "../../../src/contract/volumes.ts";
import { type Cluster, startCluster, waitUntil } from "../cluster.ts";
import { testLab } from "../lab.ts";
import { LabStack } from "../stack.ts";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
});
afterAll(() => cluster.down());

const logOf = (volume: string): string => `/var/lib/docker/volumes/${volume}/_data/log`;

function database(stack: LabStack, command?: readonly string[]) {
  return { image: stack.image("v1"), volumes: ["data:/data"], stop_grace_period: "0s", ...(command && { command }) };
}

test("a preview warns of a Docker volume that existed before it, and `stack rm --volumes` keeps that volume", async () => {
  await lab.on("n1", `docker volume create pr_data && echo earlier > ${logOf("pr_data")}`);
  const stack = new LabStack(cluster, "pr");
  const db = { ...database(stack), deploy: { placement: { constraints: ["node.hostname == n1"] } } };
  const { exitCode, stderr } = await stack.deploy({ db }, ["--expires", "1h"], ["data"]);
  expect([exitCode, stderr]).toEqual([0, expect.stringContaining("a Docker volume pr_data already exists on n1")]);
  await cluster.coordinator.must(["stack", "rm", "pr", "--volumes"]);
  expect(await lab.on("n1", `cat ${logOf("pr_data")}`)).toBe("earlier");
}, 300_000);

test("a node that boots after a restore of the coordinator starts no task on data that a promotion has superseded", async () => {
  const { coordinator } = cluster;
  const inspect = (): Promise<VolumeView> => coordinator.json<VolumeView>(["volume", "inspect", "held_data"]);
  const stack = new LabStack(cluster, "held");
  const db = database(stack, ["sh", "-c", "echo started >> /data/log; sleep 3600"]);
  await stack.mustDeploy({ db }, { data: { "x-davit": { copies: 2 } } });
  await waitUntil("the second copy is complete", 120_000, async () => (await inspect()).copy?.at !== undefined);
  const { nodes, copy } = await inspect();
  const [first, second] = [nodes.join(), copy?.node ?? ""];
  const backup = `${coordinator.dataDir}.tar.gz`;
  await coordinator.must(["backup", backup]);
  await lab.on(first, "sync");
  await lab.crash(first);
  await stack.untilReason("db", /which is down/);
  await coordinator.must(["volume", "promote", "held_data", "--yes"]);
  await stack.untilRunning("db", 1, 60_000, [second]);
  await lab.on(second, "sync");
  await lab.crash(second);
  await coordinator.kill();
  rmSync(coordinator.dataDir, { recursive: true });
  await coordinator.must(["restore", backup, "--data-dir", coordinator.dataDir, "--yes"]);
  rmSync(backup);
  await coordinator.start();
  await lab.start(first);
  await stack.untilReason("db", /volume held_data is on hold/);
  await lab.start(second);
  await lab.wait(second);
  await stack.untilHealthy("db", 1, [second]);
  expect(await lab.on(first, `cat ${logOf("held_data")}`)).toBe("started");
  expect((await inspect()).hold).toBeUndefined();
}, 900_000);
