// Tests when the agent freezes and thaws all tasks of a stack with `x-davit.idle`.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { template } from "#test/fakes/world-model.ts";
import { AgentWorld, taskAssignmentOf, taskId } from "../agent-world.ts";
import { FakeFreezer } from "./fake-freezer.ts";

const IDLE_MS = 60_000;
/** With the time between two looks at each end. */
const SLEEP_MS = IDLE_MS + 30_000;
const HEALTH = { ...template().health, probe: { kind: "http", port: 80, path: "/" }, intervalMs: 1_000 } as const;

function shopTask(number: number, changes: Partial<TaskAssignment> = {}): TaskAssignment {
  const serviceId = asId<"service">(String(number).repeat(25));
  return taskAssignmentOf(number, { stack: "shop", stackIdleMs: IDLE_MS, serviceId, ...changes });
}

const [WEB, DB] = [shopTask(1, { health: HEALTH }), shopTask(2)];

async function startShop(tasks: readonly TaskAssignment[] = [WEB, DB], freezer = new FakeFreezer()) {
  const world = new AgentWorld();
  world.freezer = freezer;
  await world.start();
  await world.assign(...tasks);
  return { world, freezer };
}

async function sleepingShop() {
  const shop = await startShop();
  await shop.world.clock.advance(SLEEP_MS);
  expect(shop.freezer.frozen.size).toBe(2);
  return shop;
}

test("a stack sleeps after its idle time and not before, goes to swap, and is reported", async () => {
  const { world, freezer } = await startShop([WEB, DB, taskAssignmentOf(3, { stack: "other" })]);
  await world.clock.advance(IDLE_MS);
  expect([freezer.frozen.size, (await world.core.readNodeInfo()).sleepingStacks]).toEqual([0, undefined]);
  await world.clock.advance(SLEEP_MS - IDLE_MS);
  expect([freezer.frozen.size, freezer.swapped.size]).toEqual([2, 2]);
  expect((await world.core.readNodeInfo()).sleepingStacks).toEqual(["shop"]);
});

test("a connection to one task thaws all at once, and the idle time begins again", async () => {
  const { world, freezer } = await sleepingShop();
  freezer.connect(DB.address);
  expect([freezer.frozen.size, (await world.core.readNodeInfo()).sleepingStacks]).toEqual([0, undefined]);
  await world.clock.advance(IDLE_MS);
  expect(freezer.frozen.size).toBe(0);
  await world.clock.advance(SLEEP_MS - IDLE_MS);
  expect(freezer.frozen.size).toBe(2);
});

test.each([
  ["from outside keep it awake", "192.0.2.1", 0],
  ["inside the stack do not count", WEB.address, 2],
])("new and open connections %s", async (_what, client, frozen) => {
  const { world, freezer } = await startShop();
  for (let round = 0; round < 10; round++) {
    await world.clock.advance(IDLE_MS / 2);
    freezer.connect(DB.address, client);
    expect(freezer.frozen.size).toBeLessThanOrEqual(frozen);
  }
  expect(freezer.frozen.size).toBe(frozen);
  freezer.clients = [client];
  await world.clock.advance(3 * SLEEP_MS);
  expect(freezer.frozen.size).toBe(frozen);
});

test("the connections of its health checks do not keep it awake, and a running check is not frozen", async () => {
  const { world, freezer } = await startShop();
  const frozenDuringCheck: number[] = [];
  const runner = world.core.lightSleep?.guardProbes({
    probe: async () => {
      await world.clock.sleep(1);
      freezer.connect(DB.address, "10.210.1.1");
      await world.clock.sleep(900);
      frozenDuringCheck.push(freezer.frozen.size);
      return { ok: true, output: "" };
    },
  });
  for (let ms = 0; ms < SLEEP_MS; ms += 1_000) {
    void runner?.probe({ taskId: DB.taskId, containerId: "", address: DB.address, health: HEALTH });
    await world.clock.advance(1_000);
  }
  expect([freezer.frozen.size, Math.max(...frozenDuringCheck)]).toEqual([2, 0]);
});

test.each([
  ["the processor", { cpuSeconds: 0.1, receivedBytes: 0 }, 0],
  ["the network", { cpuSeconds: 0, receivedBytes: 100_000 }, 0],
  ["a little of both", { cpuSeconds: 0.01, receivedBytes: 2_000 }, 2],
])("with tasks that use %s, it sleeps only if they are nearly idle", async (_what, perSecond, frozen) => {
  const { world, freezer } = await startShop();
  for (let second = 1; second < 200; second++) {
    freezer.counters = { cpuSeconds: second * perSecond.cpuSeconds, receivedBytes: second * perSecond.receivedBytes };
    await world.clock.advance(1_000);
  }
  expect(freezer.frozen.size).toBe(frozen);
  await world.clock.advance(SLEEP_MS);
  expect(freezer.frozen.size).toBe(2);
});

test("health checks that fail just after a wake restart nothing, but later ones do", async () => {
  const { world, freezer } = await sleepingShop();
  world.probes.set(WEB.taskId, { ok: false, output: "no answer" });
  freezer.connect();
  await world.clock.advance(14_000);
  expect(world.status(1)).toMatchObject({ healthy: true, attempt: 1 });
  await world.clock.advance(14_000);
  expect(world.status(1)?.attempt).toBeGreaterThan(1);
});

test("a stack stays awake while a health check fails, so that a broken task is found", async () => {
  const { world, freezer } = await startShop([{ ...WEB, health: { ...HEALTH, retries: 1_000 } }, DB]);
  await world.clock.advance(5_000);
  world.probes.set(WEB.taskId, { ok: false, output: "no answer" });
  await world.clock.advance(3 * SLEEP_MS);
  expect(freezer.frozen.size).toBe(0);
  world.probes.clear();
  await world.clock.advance(SLEEP_MS);
  expect(freezer.frozen.size).toBe(2);
});

test.each([
  ["is no work", 0, 2],
  ["hides no work", 0.1, 0],
])("what its health checks use %s", async (_what, cores, frozen) => {
  const { world, freezer } = await startShop();
  const use = async (ms: number, share: number) => {
    await world.clock.advance(ms);
    freezer.counters = { receivedBytes: 0, cpuSeconds: freezer.counters.cpuSeconds + (ms / 1_000) * share };
  };
  const runner = world.core.lightSleep?.guardProbes({
    probe: async () => (await Promise.resolve(), await use(800, 1), { ok: true, output: "" }),
  });
  for (let ms = 0; ms < 2 * SLEEP_MS; ms += 200) {
    await runner?.probe({ taskId: DB.taskId, containerId: "", address: DB.address, health: HEALTH });
    await use(200, cores);
  }
  expect(freezer.frozen.size).toBe(frozen);
});

test("work that has begun just before the end of the idle time is not frozen", async () => {
  const { world, freezer } = await startShop();
  await world.clock.advance(IDLE_MS + 5_000);
  freezer.counters = { cpuSeconds: 1, receivedBytes: 0 };
  await world.clock.advance(12_000);
  expect(freezer.frozen.size).toBe(0);
});

test.each<[string, readonly TaskAssignment[]]>([
  ["a job", [WEB, DB, shopTask(3, { isJob: true })]],
  ["a task of `davit run`", [WEB, DB, shopTask(3, { isOneOff: true, onlyPrepare: true })]],
  ["a task that was made without the key", [WEB, DB, taskAssignmentOf(3, { stack: "shop" })]],
  ["a new version in its monitor time", [WEB, { ...DB, specVersion: 2, monitorMs: 10 * SLEEP_MS }]],
  ["a task that does not become ready", [WEB, DB, shopTask(3, { settleMs: 10 * SLEEP_MS })]],
])("%s wakes the stack, and keeps it awake", async (_what, tasks) => {
  const { world, freezer } = await sleepingShop();
  await world.assign(...tasks);
  expect(freezer.frozen.size).toBe(0);
  await world.clock.advance(3 * SLEEP_MS);
  expect(freezer.frozen.size).toBe(0);
});

test("a job that has ended lets it sleep again", async () => {
  const restart = { ...template().restart, condition: "none" } as const;
  const { world, freezer } = await startShop([WEB, DB, shopTask(3, { isJob: true, restart })]);
  await world.clock.advance(5_000);
  world.engine.exit(world.status(3)?.containerId ?? "", 0);
  await world.clock.advance(SLEEP_MS);
  expect(freezer.frozen.size).toBe(2);
});

test.each<[string, (world: AgentWorld) => unknown]>([
  ["one task is to stop", (world) => world.assign({ ...WEB, desired: "shutdown" }, DB)],
  ["somebody signals a container", (world) => world.engine.signalOutside(world.status(2)?.containerId ?? "", 15)],
  ["a container dies", (world) => world.engine.exit(world.status(2)?.containerId ?? "", 137)],
  ["Docker goes away", (world) => world.engine.disconnect()],
  ["the agent stops", (world) => world.stop()],
])("all tasks are thawed at once when %s", async (_what, action) => {
  const { world, freezer } = await sleepingShop();
  await action(world);
  await world.clock.advance(10);
  expect(freezer.frozen.size).toBe(0);
});

test("a watch that ends during a health check is replaced, so that the stack can still be woken", async () => {
  const { world, freezer } = await startShop();
  await world.clock.advance(IDLE_MS / 2);
  const probe = () => world.clock.sleep(100).then(() => ({ ok: true, output: "" }));
  const target = { taskId: DB.taskId, containerId: "", address: DB.address, health: HEALTH };
  void world.core.lightSleep?.guardProbes({ probe }).probe(target);
  const watch = [...freezer.watches].find(({ address }) => address === DB.address) ?? expect.fail("no watch");
  freezer.watches.delete(watch);
  watch.listener("ended");
  await world.clock.advance(SLEEP_MS);
  expect(freezer.frozen.size).toBe(2);
  freezer.connect(DB.address);
  expect(freezer.frozen.size).toBe(0);
});

test("a Docker that is only slow wakes nothing", async () => {
  const { world, freezer } = await sleepingShop();
  world.engine.fail("ping", "timeout", "it did not answer within 4 s");
  await world.clock.advance(20_000);
  expect([world.core.statusText, freezer.frozen.size]).toEqual([expect.stringContaining("did not answer"), 2]);
});

test("a command in one task keeps all thawed", async () => {
  const { world, freezer } = await sleepingShop();
  await world.core.lightSleep?.whileThawed(taskId(2), async () => {
    expect(freezer.frozen.size).toBe(0);
    await world.clock.advance(3 * SLEEP_MS);
    expect(freezer.frozen.size).toBe(0);
  });
  await world.clock.advance(SLEEP_MS);
  expect(freezer.frozen.size).toBe(2);
});

test("without swap it stays frozen in memory, and goes there once the host has some", async () => {
  const { world, freezer } = await startShop([WEB, DB], Object.assign(new FakeFreezer(), { hasSwap: false }));
  await world.clock.advance(SLEEP_MS);
  expect([freezer.frozen.size, freezer.swapped.size]).toEqual([2, 0]);
  freezer.hasSwap = true;
  await world.clock.advance(20_000);
  expect(freezer.swapped.size).toBe(2);
});
