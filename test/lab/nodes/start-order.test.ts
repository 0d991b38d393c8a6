// Tests on real hosts that services return in the order of `depends_on`, and that `davit status` says when they have.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { StatusView } from "#contract/monitoring/status.ts";
import { AGENT_BINARY } from "#ssh/base/paths.ts";
import { pushVersions } from "../apps/images.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack, type ServiceText } from "../harness/stack.ts";

const lab = testLab();
/** It tries the database once, and answers 500 for ever if that fails. */
const SERVER =
  "let s=500;require('net').connect(6379,'db',()=>s=200).on('error',e=>console.log(e.code));" +
  "require('http').createServer((q,r)=>{r.statusCode=s;r.end()}).listen(80)";
const on = (node: string): ServiceText => ({ deploy: { placement: { constraints: [`node.hostname==${node}`] } } });
const NEEDS_DB = { init: true, depends_on: { db: { condition: "service_healthy" } }, ...on("n1") };
let cluster: Cluster;
let stack: LabStack;

function servicesWith(beforeRedis: string): Record<string, ServiceText> {
  const redis = `${lab.registry}/apps:redis-1`;
  const worker = { image: redis, command: ["sh", "-c", "redis-cli -h db ping && exec sleep 9999999"] };
  return {
    db: {
      image: redis,
      command: ["sh", "-c", `${beforeRedis}; exec redis-server --protected-mode no --dir /data`],
      init: true,
      volumes: ["data:/data"],
      healthcheck: { test: ["CMD", "redis-cli", "ping"], interval: "2s", start_period: "60s" },
      ...on("n3"),
    },
    web: { image: `${lab.registry}/apps:node-1`, command: ["node", "-e", SERVER], ports: ["8080:80"], ...NEEDS_DB },
    worker: { ...worker, ...NEEDS_DB },
    neighbour: { ...worker, depends_on: ["db"], init: true, ...on("n3") },
  };
}

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 3 });
  for (const kind of ["redis", "node"]) await pushVersions(lab, kind, "apps", [`${kind}-1`]);
  stack = new LabStack(cluster, "boot");
  // At a first start, `service_started` does not wait for the database's health.
  const { neighbour: _neighbour, ...others } = servicesWith("sleep 15");
  for (const services of [others, servicesWith("sleep 15")]) await stack.mustDeploy(services, ["data"]);
}, 600_000);
afterAll(() => cluster.down());

const problems = async (): Promise<StatusView["problems"]> =>
  (await cluster.coordinator.get<StatusView>("/v1/status")).problems;

/** Returns the first answer of the site. */
async function firstAnswer(): Promise<number | undefined> {
  let answer: Response | undefined;
  await waitUntil("the site answers", 150_000, async () => {
    answer = await fetch(`http://${lab.ip("n1")}:8080/`, { signal: AbortSignal.timeout(1_000) }).catch(() => undefined);
    return answer !== undefined;
  });
  return answer?.status;
}

async function expectNoCrash(): Promise<void> {
  await cluster.coordinator.must(["status", "--wait", "--timeout", "2m"]);
  for (const service of ["worker", "neighbour"])
    expect(await stack.tasks(service)).toEqual([expect.not.objectContaining({ lastFailure: expect.anything() })]);
}

test("after a power cut, services wait for a database whose host boots so late that it counts as lost", async () => {
  await cluster.coordinator.kill();
  await lab.crash(...cluster.nodes);
  await Promise.all([lab.start("n1", "n2"), cluster.coordinator.start()]);
  await waitUntil("n3 is lost", 60_000, async () =>
    (await problems()).some((problem) => problem.kind === "node_down" && problem.presence === "lost"),
  );
  await stack.untilReason("web", /waits for its dependency boot_db/);
  await lab.start("n3");
  expect(await firstAnswer()).toBe(200);
  await expectNoCrash();
}, 300_000);

test("without a coordinator, services wait for their database on another host", async () => {
  await cluster.coordinator.kill();
  await lab.crash(...cluster.nodes);
  await lab.start(...cluster.nodes);
  expect(await firstAnswer()).toBe(200);
  await cluster.coordinator.start();
  await expectNoCrash();
}, 300_000);

test("the manual's steps for patching a host end only when the database on it answers again", async () => {
  await lab.shell("n3", "touch /run/patched && reboot");
  await waitUntil("n3 is back", 120_000, async () => {
    const result = await lab.shell("n3", `test ! -e /run/patched && ${AGENT_BINARY} status`).catch(() => undefined);
    return result?.exitCode === 0;
  });
  await waitUntil("the start is shown", 30_000, async () =>
    (await cluster.coordinator.must(["status"])).includes("service boot_db has no healthy task yet"),
  );
  await cluster.coordinator.must(["status", "--wait"]);
  expect(await cluster.coordinator.must(["exec", "boot_db", "--", "redis-cli", "ping"])).toContain("PONG");
  await expectNoCrash();
}, 300_000);

test("nothing waits for a database that was lost before, and the crashes name it", async () => {
  await lab.crash("n3");
  await stack.untilReason("db", /down/);
  await lab.crash("n1");
  await lab.start("n1");
  const waitedMs = await waitUntil("the crashes are explained", 120_000, async () =>
    (await problems()).some(
      ({ subject, reason }) => subject.name === "boot_worker" && reason.includes("boot_db is down"),
    ),
  );
  expect(waitedMs).toBeLessThan(50_000);
  await lab.start("n3");
  await cluster.coordinator.must(["status", "--wait", "--timeout", "3m"]);
}, 400_000);

test("status names a database whose new version never listens, and waiting for it fails", async () => {
  await stack.deploy(servicesWith("exec sleep 3000"), ["--detach"], ["data"]);
  await stack.untilRunning("db", 1, 60_000);
  await waitUntil("the database is named", 60_000, async () =>
    (await problems()).some(({ kind, subject }) => kind === "service_starting" && subject.name === "boot_db"),
  );
  const { exitCode, stdout, stderr } = await cluster.coordinator.cli(["status", "--wait", "--timeout", "5s"]);
  expect(stdout).toContain("service boot_db has no healthy task yet");
  expect([exitCode, stderr]).toEqual([5, expect.stringContaining("not healthy after 5 s: boot_db (0 of 1 healthy)")]);
}, 300_000);
