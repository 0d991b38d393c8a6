// Tests the pause of a volume's containers with cgroup v2 and Docker's cgroup driver for systemd.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { Cluster } from "../harness/cluster.ts";
import { testPlace } from "../harness/lab.ts";
import { IS_FROZEN, runBeforeProgram } from "../harness/run-before.ts";
import { LabStack } from "../harness/stack.ts";
import { eventually, joinVms, startVms, submit, untilHealthy, VM_TIMEOUT_MS, VmLab } from "./vm-lab.ts";

const SIZE = "stat -c %s /var/lib/docker/volumes/shop_data/_data/log";
const lab = new VmLab(testPlace());
let cluster: Cluster;
let shop: LabStack;

beforeAll(async () => {
  cluster = await startVms(lab, "vm", ["n1"]);
  await joinVms(cluster);
  shop = new LabStack(cluster, "shop");
  const command = ["sh", "-c", "while sleep 0.1; do echo >> /data/log; done"];
  await submit(shop, { db: { image: shop.image("v1"), command, volumes: ["data:/data"] } }, { data: {} });
  await untilHealthy(shop, "db");
});
afterAll(() => cluster.down());

const exportData = () => cluster.coordinator.cli(["volume", "export", "shop_data"], { timeoutMs: VM_TIMEOUT_MS });

async function untilItWrites(): Promise<void> {
  const before = await lab.on("n1", SIZE);
  await eventually(
    "it writes on",
    () => lab.on("n1", SIZE),
    (size) => size !== before,
  );
}

test("a container writes nothing during the pause of an export, and goes on afterwards", async () => {
  await runBeforeProgram(lab, "n1", "cp", "/paused/", `(${SIZE}; sleep 1; ${SIZE}) > /run/sizes`);
  expect(await exportData()).toMatchObject({ exitCode: 0, stderr: expect.not.stringContaining("moment") });
  expect(await lab.on("n1", "cat /run/sizes")).toMatch(/^(\d+)\n\1$/);
  await untilItWrites();
  expect(await shop.tasks("db", true)).toMatchObject([{ attempt: 1, healthy: true }]);
});

test("if the agent dies during the pause, the container goes on without it", async () => {
  const kill = "systemd-run sh -c 'systemctl kill -s KILL davit-agent; systemctl stop davit-agent'";
  await runBeforeProgram(lab, "n1", "cp", "/paused/", `${IS_FROZEN} && ${kill} && sleep 60`);
  await exportData();
  await untilItWrites();
  expect((await lab.shell("n1", "systemctl is-active davit-agent")).exitCode).not.toBe(0);
});
