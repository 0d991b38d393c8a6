// Tests resource usage reporting on real hosts against a known load: a busy loop under a CPU limit, a file in memory,
// and a fixed number of downloads.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { UsageHistoryView, UsageView } from "#contract/monitoring/usage.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack } from "../harness/stack.ts";

const MIB = 2 ** 20;
const CPUS = 0.1;
const HOST = "usage.test";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  // one node has the newer engine
  cluster = await startCluster({ lab, nodes: 2, newer: 1 });
  const stack = new LabStack(cluster, "load");
  const base = { image: stack.image("v1"), stop_grace_period: "0s" };
  const filling = (path: string, mib: number, next: string) => ({
    ...base,
    command: ["sh", "-c", `dd if=/dev/zero of=${path} bs=1M count=${mib}; httpd -p 8080 -h /www; ${next}`],
  });
  await stack.mustDeploy({
    busy: {
      ...filling("/dev/shm/held", 40, "while true; do true; done"),
      deploy: { mode: "global", resources: { limits: { cpus: `${CPUS}` } } },
    },
    web: {
      ...filling("/www/large", 1, "sleep 100000"),
      environment: { WEB_STATUS: "500 Internal Server Error" },
      "x-davit": { ingress: [{ host: HOST, port: 8080, tls: "off" }] },
    },
    host: { ...base, network_mode: "host" },
  });
});
afterAll(async () => {
  await cluster.down();
});

/**
 * Runs davit top until its output passes the check. On a busy machine, a loop does not get its full CPU limit in every
 * second.
 */
async function topWhen(what: string, check: (usage: UsageView) => boolean | Promise<boolean>): Promise<UsageView> {
  const seen: UsageView[] = [];
  await waitUntil(what, 90_000, async () => {
    const usage = await cluster.coordinator.json<UsageView>(["top"]);
    seen.unshift(usage);
    return await check(usage);
  }).catch((cause: unknown) => expect.fail(`${String(cause)}: ${JSON.stringify(seen[0])}`));
  return seen[0] ?? expect.fail("top never ran");
}

async function download(path: string): Promise<number> {
  const answer = await fetch(`http://${lab.ip("n1")}${path}`, { headers: { host: HOST } });
  return (await answer.bytes()).length;
}

test("davit top shows the CPU and memory that tasks really use, and sums them per service", async () => {
  const busyIn = ({ tasks }: UsageView) => tasks.filter(({ name }) => name.startsWith("load_busy"));
  const usage = await topWhen(
    "both loops use their limit",
    (now) => busyIn(now).filter(({ cpuCores = 0 }) => Math.abs(cpuCores - CPUS) < 0.015).length === 2,
  );
  process.stdout.write(`${JSON.stringify(busyIn(usage))}\n`);
  for (const { memoryBytes = 0 } of busyIn(usage)) expect(Math.floor(memoryBytes / MIB / 10)).toBe(4);
  const [busy, host] = usage.services;
  expect(busy?.cpuCores).toBeCloseTo(2 * CPUS, 1);
  expect(host?.cpuCores).toBeLessThan(0.02);
  expect(host).not.toHaveProperty("sentBytesPerSecond");
  for (const node of usage.nodes) {
    expect(node.cpuCores).toSatisfy((cores: number) => cores > CPUS / 2 && cores < node.cpus * 2);
    expect(node.memoryBytes).toSatisfy((bytes: number) => bytes > 40 * MIB && bytes < node.memoryTotalBytes);
  }
});

test("downloads through the ingress count towards the network traffic of the task and its node, and towards the service's request count", async () => {
  expect(await download("/large")).toBe(MIB);
  const sentMib = async (start: string): Promise<number> => {
    const lines = (await cluster.coordinator.text("/v1/metrics")).split("\n");
    return Number(lines.find((line) => line.startsWith(start))?.split(" ")[1]) / MIB;
  };
  const counters = [
    'davit_task_network_sent_bytes_total{service="load_web"',
    'davit_node_network_sent_bytes_total{node="n1"',
  ];
  const before = await Promise.all(counters.map(sentMib));
  const since = async (): Promise<number[]> =>
    (await Promise.all(counters.map(sentMib))).map((now, at) => now - (before[at] ?? 0));
  for (let count = 0; count < 20; count++) await download("/large");
  await waitUntil("20 MiB are counted", 30_000, async () => Math.min(...(await since())) >= 20);
  process.stdout.write(`MiB sent by task and node: ${(await since()).join(", ")}\n`);
  // headers and retransmissions count too, but no byte is counted twice
  expect(Math.max(...(await since()))).toBeLessThan(30);

  await topWhen("one request in two fails, and the other sends a MiB", async ({ services }) => {
    await Promise.all([download("/large"), download("/")]);
    const { requestsPerSecond = 0, errorsPerSecond = 0, sentBytesPerSecond = 0 } = services[2] ?? {};
    const ratios = [(2 * errorsPerSecond) / requestsPerSecond, sentBytesPerSecond / MIB / errorsPerSecond];
    return ratios.every((ratio) => ratio > 0.95 && ratio < 1.2);
  });
});

test("the usage history survives a coordinator restart, and davit top lists a crashed node as missing", async () => {
  const { coordinator } = cluster;
  const full = async (): Promise<readonly string[]> => {
    const past = await coordinator.get<UsageHistoryView>("/v1/usage/history?service=load_busy");
    return past.memoryBytes.flatMap((bytes, at) =>
      (bytes ?? 0) >= 80 * MIB ? `${Date.parse(past.start) + at * 60_000}: ${bytes}` : [],
    );
  };
  await waitUntil("a minute is recorded", 150_000, async () => (await full()).length > 0);
  const before = await full();
  await coordinator.stop();
  await coordinator.start();
  expect(await full()).toEqual(expect.arrayContaining([...before]));

  await topWhen("both nodes are back", ({ nodes }) => nodes.length === 2);
  await lab.crash("n2");
  const usage = await topWhen("only n2 is missing", ({ missing }) => missing.map(({ node }) => node).join() === "n2");
  expect(usage.nodes).toMatchObject([{ name: "n1" }]);
});
