// Tests when the agent freezes and thaws the task of a service that sleeps lightly.

import { expect, test } from "vitest";
import type { ServiceRoutes } from "#core/model/network/routes.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { template } from "#test/fakes/world-model.ts";
import { LightSleep } from "#workers/agent/sleep/light-sleep.ts";
import { AgentWorld, taskAssignmentOf, taskId } from "../agent-world.ts";
import { FakeFreezer } from "./fake-freezer.ts";

const HEALTH = { ...template().health, probe: { kind: "http", port: 80, path: "/" }, intervalMs: 1_000 } as const;
const TASK = taskAssignmentOf(1, { health: HEALTH });

function routes(isFrozen: boolean) {
  const names = { serviceId: TASK.serviceId, name: "web", shortName: "web" };
  const lists = { networks: [], ports: [], namedPorts: [], endpoints: [] };
  const content: ServiceRoutes = {
    kind: "service",
    balance: "random",
    ...names,
    ...lists,
    ...(isFrozen && { isFrozen }),
  };
  return { [`service/${TASK.serviceId}`]: { hash: String(isFrozen), content } };
}

async function sleepingAgent(freezer = new FakeFreezer()): Promise<{ world: AgentWorld; freezer: FakeFreezer }> {
  const world = new AgentWorld();
  world.freezer = freezer;
  await world.start();
  await world.assign(TASK);
  await world.core.routes.receive({ epoch: 1, generation: 1, put: routes(true), drop: [] });
  world.core.onRoutesReceived();
  await world.clock.advance(10_000);
  return { world, freezer };
}

test("a frozen task gets no health checks, and gets them again when a connection has thawed it", async () => {
  const { world, freezer } = await sleepingAgent();
  world.probes.set(taskId(1), { ok: false, output: "no answer" });
  await world.clock.advance(60_000);
  expect([freezer.frozen.size, world.status(1)]).toMatchObject([1, { healthy: true, attempt: 1 }]);
  freezer.connect();
  expect([freezer.frozen.size, freezer.watches.size]).toEqual([0, 0]);
  await world.clock.advance(60_000);
  expect(world.status(1)?.attempt).toBeGreaterThan(1);
});

test("a task that was woken stays awake without a coordinator, reports it, and sleeps again when the routes say so", async () => {
  const [clock, freezer, reports] = [new FakeClock(), new FakeFreezer(), [] as unknown[]];
  const sleep = new LightSleep({
    whileSwapOpen: (write) => write(),
    freezer,
    clock,
    log: silentLog,
    tasks: () => [TASK],
    runs: () => new Map(),
    onChange: () => undefined,
    readyContainerOf: () => ({ id: "c1", pid: 1, address: TASK.address }),
    reportWoken: (ids) => void reports.push(...ids),
  });
  sleep.start(routes(true));
  await clock.advance(5_000);
  freezer.connect();
  await clock.advance(5_000);
  expect([freezer.frozen.size, reports.splice(0)]).toEqual([0, [TASK.serviceId, TASK.serviceId, TASK.serviceId]]);
  sleep.setRoutes(routes(false));
  sleep.setRoutes(routes(true));
  await clock.advance(5_000);
  expect([freezer.frozen.size, reports]).toEqual([1, []]);
});

test("a task is not frozen while it has a client, even one that connects just before the watch begins", async () => {
  const freezer = new FakeFreezer();
  freezer.beforeWatch = () => void (freezer.clients = ["192.0.2.1"]);
  const { world } = await sleepingAgent(freezer);
  expect([freezer.frozen.size, freezer.watches.size]).toEqual([0, 0]);
  [freezer.beforeWatch, freezer.clients] = [() => undefined, []];
  await world.clock.advance(5_000);
  expect(freezer.frozen.size).toBe(1);
});

test("a task whose connections cannot be watched is not frozen", async () => {
  const freezer = new FakeFreezer();
  freezer.beforeWatch = () => expect.fail("the kernel refuses a packet socket");
  await sleepingAgent(freezer);
  expect(freezer.frozen.size).toBe(0);
});

test.each([
  ["is to stop", { desired: "shutdown" }],
  ["gets new limits", { specVersion: 2 }],
] as const)("a frozen task is thawed at once when it %s", async (_what, change) => {
  const { world, freezer } = await sleepingAgent();
  await world.assign({ ...TASK, ...change });
  expect([freezer.frozen.size, freezer.watches.size]).toEqual([0, 0]);
});

test("a task is thawed for as long as a command runs in it", async () => {
  const { world, freezer } = await sleepingAgent();
  await world.core.lightSleep?.whileThawed(TASK.taskId, async () => {
    await world.clock.advance(60_000);
    expect(freezer.frozen.size).toBe(0);
  });
  await world.clock.advance(5_000);
  expect(freezer.frozen.size).toBe(1);
});

test("an agent that stops thaws its tasks, and the next one freezes them again", async () => {
  const { world, freezer } = await sleepingAgent();
  await world.stop();
  expect(freezer.frozen.size).toBe(0);
  await world.start();
  await world.clock.advance(10_000);
  expect(freezer.frozen.size).toBe(1);
});
