// Tests that a service which fills a host's disk takes no other service down, and that the agent works on a full disk.
// n1 has Docker's classic image store, and n2 has containerd's. Each has a disk of 2 GB.

import { statfsSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { NodeView } from "#contract/nodes/nodes.ts";
import { AGENT_BINARY } from "#ssh/base/paths.ts";
import { onlyCommandIn } from "#test/remedies/commands.ts";
import { BINARY, cleanLab, type Cluster, startCoordinator, waitUntil } from "../harness/cluster.ts";
import { diskOf, fillDisk, freeDisk } from "../harness/host-disk.ts";
import { testLab } from "../harness/lab.ts";
import { Neighbours, on } from "../harness/neighbours.ts";
import { LabStack } from "../harness/stack.ts";

const WAIT_MS = 240_000;
const ROUNDS = 5;
const MIB = 1024 ** 2;
const LOG =
  "mkdir -p /var; until [ -e /go ]; do sleep 0.2; done; while :; do head -c 14000000 /dev/zero >> /var/app.log; sleep 1; done";

const lab = testLab();
let cluster: Cluster;
let shop: Neighbours;
let other: LabStack;

beforeAll(async () => {
  await cleanLab(lab);
  await lab.run("up", "0");
  await lab.add("n1", "ready", { disk: "2G" });
  await lab.add("n2", "containerd", { disk: "2G" });
  for (const node of ["n1", "n2"]) await lab.copy(BINARY, node, AGENT_BINARY);
  await lab.registryUp();
  cluster = await startCoordinator(lab, ["n1", "n2"], []);
  shop = new Neighbours(cluster, "n1");
  other = new LabStack(cluster, "other");
  await shop.deploy();
});
afterAll(() => cluster.down());

const davit = (...argv: string[]) => cluster.coordinator.must(argv);
const inTask = (script: string) => davit("service", "exec", "other_app", "sh", "-c", script);

function usedFraction(node: string) {
  const { bavail, blocks } = statfsSync(diskOf(lab, node));
  return 1 - bavail / blocks;
}

/** Writes a file in the task until this part of the disk is used. */
async function fillTo(node: string, fraction: number, path: string) {
  const { blocks, bsize } = statfsSync(diskOf(lab, node));
  const count = Math.round(((fraction - usedFraction(node)) * blocks * bsize) / MIB);
  await inTask(`dd if=/dev/zero of=${path} bs=1M count=${count} conv=fsync`);
}

function app(node: string, script = "httpd -f -p 8080", keys = {}) {
  return { app: { image: other.image("v1"), command: ["sh", "-c", script], ...on(node), ...keys } };
}

async function untilProblem(kind: string, text: string, timeoutMs = WAIT_MS) {
  let problems: Awaited<ReturnType<Neighbours["problems"]>> = [];
  const find = () => problems.find((problem) => problem.kind === kind && problem.reason.includes(text));
  await waitUntil(
    `status has ${kind}`,
    timeoutMs,
    async () => ((problems = await shop.problems()), find() !== undefined),
  ).catch((error) => expect.fail(`${error}: ${JSON.stringify(problems)}`));
  return find() ?? expect.fail();
}

const untilRoom = (node: string) => waitUntil("the disk has room", 30_000, async () => usedFraction(node) < 0.6);
const untilNoProblem = () => waitUntil("no problem is left", 60_000, async () => (await shop.problems()).length === 0);

test("a growing log is stopped before the disk is full, stays on its node with its files, and a restart frees them", async () => {
  await other.mustDeploy(
    app("n1", LOG, { deploy: { ...(on("n1")["deploy"] as object), restart_policy: { max_attempts: 1 } } }),
  );
  await shop.expectUndisturbed(20, 2_000, async () => {
    for (let round = 1; round <= ROUNDS; round++) {
      await fillTo("n1", 0.78, "/old.log");
      await inTask("touch /go");
      await waitUntil("the disk is low", WAIT_MS, async () => usedFraction("n1") > 0.85);
      await untilProblem("node_disk_low", "other_app has grown most", 30_000);
      const stopped = await untilProblem("service_degraded", "were about to fill the disk");
      expect(stopped).toMatchObject({
        subject: { name: "other_app" },
        reason: expect.stringContaining('"/var/app.log"'),
      });
      expect(usedFraction("n1")).toBeGreaterThan(0.9);
      expect(usedFraction("n1")).toBeLessThan(0.995);
      if (round === 1) {
        await lab.on("n1", "systemctl restart davit-agent");
        await cluster.coordinator.untilConnected();
        await shop.sql("select 1");
        expect(await other.tasks("app")).toMatchObject([{ node: "n1", state: "failed" }]);
        expect(usedFraction("n1")).toBeGreaterThan(0.9);
      }
      await davit(...onlyCommandIn(stopped.remedy));
      await untilRoom("n1");
      await untilNoProblem();
    }
  });
  await other.remove();
}, 900_000);

test.each(["n1", "n2"])(
  "an import that takes 80 % of the disk of %s is not touched, and a restart frees a nearly full disk",
  async (node) => {
    await other.mustDeploy(app(node));
    const [before] = await other.tasks("app");
    await fillTo(node, 0.8, "/import");
    await fillTo(node, 0.91, "/more");
    const { remedy } = await untilProblem("node_disk_low", "other_app has grown most", 30_000);
    expect(remedy).toContain('"/import"');
    expect(await other.tasks("app")).toMatchObject([{ id: before?.id, attempt: 1, healthy: true }]);
    await davit(...onlyCommandIn(remedy));
    await untilRoom(node);
    await other.remove();
    await untilNoProblem();
  },
);

test("a stopped service's large files go once it runs on another node", async () => {
  await other.mustDeploy(app("n2"));
  await fillTo("n2", 0.91, "/log");
  await untilProblem("node_disk_low", "other_app has grown most", 30_000);
  await davit("stop", "other_app");
  expect(usedFraction("n2")).toBeGreaterThan(0.9);
  await other.mustDeploy(app("n1"));
  await davit("start", "other_app");
  await untilRoom("n2");
  await other.remove();
  await untilNoProblem();
});

test("a volume that fills the disk is named, and neither its task nor one with a large old file is stopped", async () => {
  await other.mustDeploy(app("n2", undefined, { volumes: ["files:/files"] }), ["files"]);
  await fillTo("n2", 0.75, "/large");
  let named = "";
  for (const fraction of [0.86, 0.9, 0.94, 0.985]) {
    await fillTo("n2", fraction, `/files/${fraction}`);
    const before = named;
    await waitUntil("the new size is reported", 30_000, async () => {
      named = JSON.stringify((await cluster.coordinator.get<NodeView>("/v1/nodes/n2")).growth) ?? "";
      return named !== before;
    });
  }
  const { remedy } = await untilProblem("node_disk_low", "its volume other_files takes", 30_000);
  expect(remedy).toContain("`davit volume move other_files`");
  expect(await other.tasks("app")).toMatchObject([{ attempt: 1, healthy: true }]);
  await davit("stop", "other_app");
  await fillDisk(lab, "n2");
  await untilProblem("node_disk_low", "little or no space left");
  await untilProblem("node_disk_low", "its volume other_files takes", 30_000);
  await freeDisk(lab, "n2");
  await davit("stack", "rm", "other", "--volumes", "--yes");
  await untilRoom("n2");
});

test("on a disk that stays full, the agent stores any number of changes, and stops and removes containers", async () => {
  await other.mustDeploy(app("n2"));
  const { stdout: since } = await lab.shell("n2", "date +%s");
  await fillDisk(lab, "n2");
  const greedy = Bun.spawn(["sh", "-c", `while :; do cat /dev/zero >> ${diskOf(lab, "n2")}/filler; sleep 0.02; done`], {
    stderr: "ignore",
  });
  try {
    // Each changes the routes of all nodes. The reserve has 32 parts.
    for (let change = 0; change < 40; change++) await davit("service", "scale", `shop_web=${2 - (change % 2)}`);
    await cluster.coordinator.stop();
    await cluster.coordinator.start();
    await cluster.coordinator.untilConnected();
    await untilProblem("node_disk_low", "little or no space left");
    await davit("stop", "other_app");
    // Docker's list shows the last state that it could write to the disk.
    expect(await lab.on("n2", "docker inspect -f '{{.State.Status}}' $(docker ps -aq)")).toBe("exited");
    await other.remove();
    await waitUntil("its container is removed", 60_000, async () => (await lab.on("n2", "docker ps -aq")) === "");
  } finally {
    greedy.kill();
    await greedy.exited;
    await lab.shell("n2", "true");
    await freeDisk(lab, "n2");
  }
  expect(await lab.on("n2", `journalctl -u davit-agent --since @${since.trim()}`)).not.toMatch(/session ended.*ENOSPC/);
  await lab.reboot("n2");
  await cluster.coordinator.untilConnected();
  await untilNoProblem();
}, 900_000);
