// Tests the health of a task whose container is paused.

import { expect, test } from "vitest";
import { AgentWorld, taskAssignmentOf } from "../agent-world.ts";

test("pausing a container for ten seconds changes nothing, but a longer pause makes its task unhealthy until the container is unpaused", async () => {
  const world = await new AgentWorld().start();
  await world.assign(taskAssignmentOf(1));
  await world.clock.advance(60_000);
  const id = world.status(1)?.containerId ?? expect.fail("the task has a container");
  const healthAfter = async (isPaused: boolean, durationMs: number): Promise<boolean | undefined> => {
    world.engine.setPaused(id, isPaused);
    await world.clock.advance(0);
    await world.clock.advance(durationMs);
    return world.status(1)?.healthy;
  };
  expect([
    await healthAfter(true, 11_000),
    await healthAfter(false, 100),
    await healthAfter(true, 11_000),
  ]).not.toContain(false);
  expect(await healthAfter(true, 5_000)).toBe(false);
  expect(world.status(1)?.reason).toContain("docker unpause");
  expect(await healthAfter(false, 100)).toBe(true);
  expect(world.status(1)).toMatchObject({ attempt: 1, reason: "" });
});
