// Tests usage measurement: how often nodes are polled, how restarts and faulty nodes are handled, and how the history
// survives a coordinator restart.

import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import type { UsageView } from "#contract/monitoring/usage.ts";
import { type HistoryFile, createHistoryFile } from "#coordinator/usage/history-file.ts";
import { UsageController } from "#coordinator/usage/usage-controller.ts";
import { asId } from "#core/base/ids.ts";
import type { TaskCounters, UsageReading } from "#core/model/nodes/usage-counters.ts";
import { historyView, METRIC_LENGTH } from "#core/usage/history.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { historyInMemory, steadyReading } from "#test/fakes/model-usage.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

/** A cluster of two nodes, each with one task of "web". */
class MeteredCluster {
  readonly model = new WorldModel();
  readonly clock = new FakeClock();
  readonly warnings: string[] = [];
  asked = 0;
  askedEdgeNodes = 0;
  /** Replaces the reading that n2 returns. */
  answer: (reading: UsageReading) => unknown = (reading) => reading;

  constructor() {
    for (const name of ["n1", "n2"]) this.model.node(name);
    this.model.deploy("web", { kind: "global" }, template());
    this.model.run(5_000);
  }

  async start(file: HistoryFile = historyInMemory()): Promise<UsageController> {
    const { model, clock } = this;
    const log = { ...silentLog, warn: (message: string) => void this.warnings.push(message), with: () => log };
    const context = { ...controllerContext(clock, model), log };
    const meter = new UsageController(context, {
      file,
      fetchCounters: async (node) => {
        const reading = steadyReading(model.state, node, clock.bootMs());
        if (node.name === "n1") this.asked += 1;
        if (node.edge !== undefined) this.askedEdgeNodes += 1;
        return node.name === "n2" ? await this.answer(reading) : reading;
      },
    });
    meter.start();
    // Waits until the meter has loaded its history file.
    await meter.history("web", 60);
    return meter;
  }

  async present(meter: UsageController): Promise<UsageView> {
    const usage = meter.currentUsage();
    await this.clock.advance(5_000);
    return await usage;
  }
}

function withTasks(reading: UsageReading, changes: Partial<Record<keyof TaskCounters, unknown>>): object {
  const tasks = Object.entries(reading.tasks).map(([id, task]) => [id, { ...task, ...changes }] as const);
  return { ...reading, tasks: Object.fromEntries(tasks) };
}

function dataDir(): string {
  const folder = mkdtempSync(join(tmpdir(), "davit-usage-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

test("a node's resource usage is polled once a minute when no client asks for it, and concurrent requests share one measurement", async () => {
  const cluster = new MeteredCluster();
  const meter = await cluster.start();
  await cluster.clock.advance(605_000);
  expect(cluster.asked).toBe(11);
  const many = Array.from({ length: 50 }, () => meter.currentUsage());
  const usage = await cluster.present(meter);
  expect(new Set(await Promise.all(many))).toEqual(new Set([usage]));
  expect(usage.services).toMatchObject([{ cpuCores: 0.1, memoryBytes: 64 * 2 ** 20, sentBytesPerSecond: 8_192 }]);
  await cluster.present(meter);
  expect(cluster.asked).toBe(14);
});

test("an edge node is asked for its usage only every ten minutes, and its history has no gaps", async () => {
  const cluster = new MeteredCluster();
  const id = cluster.model.edgeNode("pi1", "shop");
  const meter = await cluster.start();
  await cluster.clock.advance(25 * 60_000 + 5_000);
  // The first result needs two readings.
  expect(cluster.askedEdgeNodes).toBe(4);
  expect((await meter.history(id, 20 * 60)).cpuCores).toEqual(Array.from({ length: 20 }, () => expect.any(Number)));
});

test.each([
  ["hangs", () => new Promise(() => undefined), "did not answer within 4 s"],
  ["sends nonsense", () => "<html>", "invalid usage statistics"],
])(
  "when a node's agent %s, the node is listed as missing from the usage data, and the other nodes are still measured",
  async (_, answer, reason) => {
    const cluster = new MeteredCluster();
    cluster.answer = answer;
    const usage = await cluster.present(await cluster.start());
    expect(usage.missing).toEqual([{ node: "n2", reason: expect.stringContaining(reason) }]);
    expect(usage).toMatchObject({ nodes: [{ name: "n1", cpuCores: 0.5 }], services: [{ cpuCores: 0.05 }] });
  },
);

test("usage counters start from zero for a new container, give no rate when they decrease, and are read again after a host reboot", async () => {
  const cluster = new MeteredCluster();
  const meter = await cluster.start();
  await cluster.present(meter);
  cluster.answer = (reading) => withTasks(reading, { containerId: "new", ageMs: 3_000, cpuSeconds: 2 });
  expect((await cluster.present(meter)).tasks[1]?.cpuCores).toBe(0.5);
  cluster.answer = (reading) => withTasks(reading, { containerId: "new", cpuSeconds: 1 });
  expect((await cluster.present(meter)).tasks.map(({ cpuCores }) => cpuCores)).toEqual([0.05, undefined]);
  cluster.answer = (reading) => ({ ...reading, bootId: "other" });
  expect((await cluster.present(meter)).tasks[1]?.cpuCores).toBe(0.05);
});

test("malformed counters from a node never produce non-numeric usage or affect the tasks of other nodes", async () => {
  const cluster = new MeteredCluster();
  const meter = await cluster.start();
  await fc.assert(
    fc.property(fc.jsonValue({ maxDepth: 1 }), async (value) => {
      const tasks = Object.fromEntries(cluster.model.live("web").map(({ id }) => [id, { memoryBytes: value }]));
      cluster.answer = (reading) => ({ ...reading, node: value, services: value, tasks });
      const usage = await cluster.present(meter);
      expect(usage.tasks).toMatchObject([{ name: "web.n1", memoryBytes: 32 * 2 ** 20 }, { name: "web.n2" }]);
      expect(usage.services[0]?.memoryBytes).toSatisfy((sum: number) => Number.isFinite(sum) && sum >= 32 * 2 ** 20);
    }),
  );
});

test("unresponsive nodes leave a gap in the usage history, and a service without tasks is recorded with zero usage", async () => {
  const cluster = new MeteredCluster();
  cluster.model.deploy("off", { kind: "replicated", replicas: 0 }, template());
  const meter = await cluster.start();
  for (const presence of ["ready", "silent", "ready"] as const) {
    for (const name of ["n1", "n2"]) cluster.model.presence.set(asId(name), presence);
    await cluster.clock.advance(62_000);
  }
  expect((await meter.history("web", 180)).cpuCores).toEqual([0.1, null, 0.1]);
  expect((await meter.history("n1", 180)).cpuCores).toEqual([0.5, null, 0.5]);
  expect((await meter.history("off", 180)).cpuCores).toEqual([0, 0, 0]);
});

test("a coordinator crash loses less than five minutes of the usage history", async () => {
  const [cluster, file] = [new MeteredCluster(), historyInMemory()];
  await cluster.start(file);
  await cluster.clock.advance(605_000);
  const { cpuCores } = await (await cluster.start(file)).history("web", 360);
  expect(cpuCores).toEqual([0.1, 0.1, null, null, null, null]);
});

test("the usage history is loaded after a restart, and starts empty with a warning if its file is damaged", async () => {
  const [cluster, folder] = [new MeteredCluster(), dataDir()];
  const first = await cluster.start(createHistoryFile(folder));
  await cluster.clock.advance(62_000);
  await first.flush();
  first.stop();
  await cluster.clock.advance(60_000);
  const afterStart = async () => (await (await cluster.start(createHistoryFile(folder))).history("web", 120)).cpuCores;
  expect([await afterStart(), readdirSync(folder), cluster.warnings]).toEqual([[0.1, null], ["usage.gz"], []]);
  const whole = readFileSync(join(folder, "usage.gz"));
  for (const bytes of [whole.subarray(0, 0), whole.subarray(0, -9), Buffer.from(whole).fill(7, 60, 64)]) {
    writeFileSync(join(folder, "usage.gz"), bytes);
    expect(await afterStart()).toEqual([null, null]);
    expect(cluster.warnings.splice(0)).toEqual(["cannot read the usage history; starting with an empty history"]);
  }
});

test("a usage history from before the number of replicas was recorded is still read", async () => {
  const folder = dataDir();
  const values = new Float32Array(2 * 6 * METRIC_LENGTH).fill(3).fill(5, 6 * METRIC_LENGTH);
  const header = Buffer.from(`${JSON.stringify({ format: 1, minute: 9, keys: ["a", "b"] })}\n`);
  writeFileSync(join(folder, "usage.gz"), gzipSync(Buffer.concat([header, new Uint8Array(values.buffer)])));
  const view = historyView(await createHistoryFile(folder).read(), "b", 9, 60);
  expect(view).toMatchObject({ cpuCores: [5], errorsPerSecond: [5], replicas: [null] });
});

test("a usage history that cannot be saved stays in memory, and a warning is logged", async () => {
  const cluster = new MeteredCluster();
  const meter = await cluster.start(createHistoryFile(join(dataDir(), "gone")));
  await cluster.clock.advance(62_000);
  await meter.flush();
  meter.stop();
  expect((await meter.history("web", 60)).cpuCores).toEqual([0.1]);
  expect(cluster.warnings[0]).toContain("cannot save the usage history");
});
