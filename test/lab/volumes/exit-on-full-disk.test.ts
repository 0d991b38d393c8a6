// Tests a volume whose container has exited while its host's disk was full. Docker could not save that container then,
// and lists it as running from then on.

import { expect, onTestFinished, test } from "vitest";
import { startCluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack } from "../harness/stack.ts";

const lab = testLab();

test("a volume is exported and moved although its container has exited while Docker could not write", async () => {
  const cluster = await startCluster({ lab, nodes: 2 });
  onTestFinished(() => cluster.down());
  const { coordinator } = cluster;
  await coordinator.must(["node", "pause", "n1"]);
  const stack = new LabStack(cluster, "shop");
  const command = ["sh", "-c", "echo first order > /data/orders; sleep 3600"];
  const db = { image: stack.image("v1"), volumes: ["data:/data"], command, init: true };
  await stack.mustDeploy({ db }, ["data"]);
  await coordinator.must(["node", "activate", "n1"]);
  const [{ containerId: oldId = "" } = expect.fail("no task")] = await stack.tasks("db");

  // On a disk that is really full, the exit itself may free enough space. Without its folder, the save always fails.
  const path = `/var/lib/docker/containers/${oldId}`;
  await lab.on("n2", `mv ${path} ${path}.away`);
  await stack.mustDeploy({ db: { ...db, environment: { VERSION: "2" } } }, ["data"]);
  await lab.on("n2", `mv -T ${path}.away ${path}`);
  expect((await stack.containers("db", ["n2"])).get("n2")).toContain(oldId);

  expect(await coordinator.must(["volume", "export", "shop_data"])).toContain("first order");
  await coordinator.must(["volume", "move", "shop_data", "n1"]);
  expect(await stack.tasks("db")).toMatchObject([{ node: "n1", healthy: true }]);
}, 300_000);
