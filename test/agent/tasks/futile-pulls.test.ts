// Tests how often an agent pulls an image that it cannot get, and what it says.

import { expect, test } from "vitest";
import { AgentWorld, taskAssignmentOf } from "../agent-world.ts";

const IMAGE = `registry.lab/web:v1@sha256:${"a".repeat(64)}`;
const taskOf = (number: number) =>
  taskAssignmentOf(number, {
    container: { ...taskAssignmentOf(1).container, image: IMAGE },
    resolvedFrom: { image: "registry.lab/web:v1", pullPolicy: "missing" },
  });
const pullsOf = ({ engine }: AgentWorld) => engine.calls.filter((call) => call.startsWith("pullImage")).length;

async function afterAnHour(breakPull: (world: AgentWorld) => unknown): Promise<AgentWorld> {
  const world = await new AgentWorld([]).start();
  world.engine.registryImages.add(IMAGE);
  breakPull(world);
  await world.assign(taskOf(1));
  await world.clock.advance(3_600_000);
  return world;
}

test("an image for another architecture is named as such and pulled rarely, but at once for a new task", async () => {
  const world = await afterAnHour(({ engine }) => engine.foreignImages.add(IMAGE));
  expect(world.status(1)?.reason).toContain("is not built for linux/amd64, the architecture of n1");
  expect(pullsOf(world)).toBe(7);
  world.engine.foreignImages.clear();
  await world.assign(taskOf(2));
  expect(world.status(2)?.state).toBe("running");
});

test("an image that does not fit is pulled rarely, but within a minute once space is freed", async () => {
  const world = await afterAnHour(({ engine }) => engine.fail("pullImage", "failed", "no space left on device"));
  expect(pullsOf(world)).toBe(7);
  world.engine.heal("pullImage");
  world.freeImageBytes = 1e8;
  await world.clock.advance(61_000);
  expect(world.status(1)?.state).toBe("running");
});

test("an image is pulled within a minute after its registry returns", async () => {
  const world = await afterAnHour(({ engine }) => (engine.isRegistryDown = true));
  world.engine.isRegistryDown = false;
  await world.clock.advance(61_000);
  expect(world.status(1)?.state).toBe("running");
});
