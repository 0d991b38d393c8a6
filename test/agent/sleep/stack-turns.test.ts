// Tests that the stacks with `x-davit.idle` start and stop a few at a time.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { StackQueue } from "#workers/agent/sleep/stack-queue.ts";
import { AgentWorld, IMAGE, taskAssignmentOf, taskId } from "../agent-world.ts";
import { FakeFreezer } from "./fake-freezer.ts";

const START_MS = 20_000;
const FULL = { availableBytes: 1.5 * 1024 ** 3, swappedBytes: 2 * 1024 ** 3 };

/** Returns the tasks of stacks with a database and a program. Each needs START_MS to become healthy. */
function stacks(count: number, changes: Partial<TaskAssignment> = {}): readonly TaskAssignment[] {
  return Array.from({ length: 2 * count }, (_, index) => {
    const stack = `site${Math.floor(index / 2)}`;
    const serviceId = asId<"service">(`s${index + 11}`.padEnd(25, "s"));
    // The program has the lower ID, so it is planned first.
    const role =
      index % 2 === 0 ? { serviceName: `${stack}_app`, dependsOn: [`${stack}_db`] } : { serviceName: `${stack}_db` };
    const settings = { stack, serviceId, stackIdleMs: 3_600_000, settleMs: START_MS };
    return taskAssignmentOf(index + 11, { ...settings, ...role, ...changes });
  });
}

async function startAgent(tasks: readonly TaskAssignment[], memory = new FakeFreezer().memory) {
  const world = new AgentWorld();
  world.freezer = Object.assign(new FakeFreezer(), { memory });
  await world.start();
  await world.assign(...tasks);
  await world.clock.advance(2_000);
  const running = (label = "davit.stack") => [...new Set(world.engine.running.map(({ labels }) => labels[label]))];
  return { world, running };
}

test("three stacks start at a time, the others say why they wait, and other tasks do not wait", async () => {
  const { world, running } = await startAgent([...stacks(7), taskAssignmentOf(9, { stack: "plain" })]);
  expect(running().toSorted()).toEqual(["plain", "site0", "site1", "site2"]);
  expect(world.status(24)?.reason).toContain("waits for its turn");
  await world.clock.advance(START_MS);
  expect(running()).toHaveLength(7);
  await world.clock.advance(START_MS + 2_000);
  expect([world.engine.running.length, world.status(24)?.reason]).toEqual([15, ""]);
});

test("with little free memory one starts at a time, and a requested one does not wait for it", async () => {
  const tasks = stacks(4);
  const { world, running } = await startAgent(tasks, FULL);
  expect(running()).toEqual(["site0"]);
  world.core.onServicesRequested(tasks.slice(6, 7).map(({ serviceId }) => serviceId));
  world.core.onServicesRequested(tasks.slice(4, 5).map(({ serviceId }) => serviceId));
  await world.clock.advance(100);
  expect(running().toSorted()).toEqual(["site0", "site3"]);
  await world.clock.advance(START_MS);
  expect(running().toSorted()).toEqual(["site0", "site2", "site3"]);
});

test("a stack that does not become healthy gives up its turn after two minutes", async () => {
  const { world, running } = await startAgent(stacks(2, { settleMs: 3_600_000 }), FULL);
  await world.clock.advance(110_000);
  expect(running()).toHaveLength(1);
  await world.clock.advance(12_000);
  expect(running()).toHaveLength(2);
});

test("after a reboot, a program waits for its database, however late their turn comes", async () => {
  const { world, running } = await startAgent(stacks(6), FULL);
  await world.clock.advance(10 * START_MS);
  await world.reboot();
  for (let second = 0; second < 260; second++) {
    await world.clock.advance(1_000);
    for (let number = 11; number < 23; number += 2)
      if (running("davit.task").includes(taskId(number))) expect(world.status(number + 1)?.healthy).toBe(true);
  }
  expect(world.engine.running).toHaveLength(12);
});

test.each([
  ["two at a time if what is in swap does not fit into the memory", FULL, 6],
  ["all at once if it does", { ...FULL, swappedBytes: 50 }, 0],
])("whole stacks stop %s", async (_what, memory, left) => {
  const { world } = await startAgent(stacks(5), memory);
  await world.clock.advance(10 * START_MS);
  world.engine.stubborn.add(IMAGE);
  await world.assign(...stacks(5, { desired: "shutdown" }));
  await world.clock.advance(11_000);
  expect(world.engine.running).toHaveLength(left);
  await world.clock.advance(22_000);
  expect(world.engine.running).toEqual([]);
});

test("before a shutdown, the agent stops them two at a time, and leaves other tasks to the host", async () => {
  const { world, running } = await startAgent([...stacks(3), taskAssignmentOf(9, { stack: "plain" })], FULL);
  await world.clock.advance(10 * START_MS);
  await world.stop();
  world.engine.stubborn.add(IMAGE);
  const queue = new StackQueue(
    { clock: world.clock, freezer: world.freezer, log: world.core.log },
    () => world.core.assignments.tasks,
  );
  const stopped = queue.stopForShutdown(world.engine, world.core.engineView.containers);
  await world.clock.advance(11_000);
  expect(running()).toHaveLength(2);
  await world.clock.advance(11_000);
  await stopped;
  expect(running()).toEqual(["plain"]);
});
