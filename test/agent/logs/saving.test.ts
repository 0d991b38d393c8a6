// Tests that the agent saves a container's log before it removes the container, and that saving holds nothing up.

import { expect, test } from "vitest";
import { EngineError } from "#ports/container-engine.ts";
import type { LogStore } from "#workers/agent/tasks/log-saver.ts";
import { AgentWorld, taskAssignmentOf } from "../agent-world.ts";

async function startWith(save: LogStore["save"]): Promise<AgentWorld> {
  const world = new AgentWorld();
  world.logStore = { configure: () => undefined, save };
  await world.start();
  // Each attempt of a job has its own container.
  await world.assign(taskAssignmentOf(1, { isJob: true }));
  return world;
}

async function crash(world: AgentWorld): Promise<void> {
  for (const { id } of world.engine.running) world.engine.exit(id, 3);
  await world.clock.advance(5_000);
}

test("the log of every container is saved while the container still exists", async () => {
  const saved: string[] = [];
  const world = await startWith(
    async ({ id }) => void saved.push(`${id} ${world.engine.containersById.get(id)?.state}`),
  );
  await crash(world);
  await crash(world);
  expect(saved).toEqual(["c1 exited"]);
  await world.assign();
  await world.clock.advance(1_000);
  expect(saved.toSorted()).toEqual(["c1 exited", "c2 exited", "c3 exited"]);
  expect(world.engine.containersById.size).toBe(0);
});

test("when saving a container's log hangs, the task still restarts without delay, and the old container is removed after 15 seconds", async () => {
  let signal: AbortSignal | undefined;
  const world = await startWith((_container, _assignment, given) => ((signal ??= given), new Promise(() => undefined)));
  await crash(world);
  await crash(world);
  await crash(world);
  expect(world.status(1)).toMatchObject({ state: "running", attempt: 4 });
  expect(world.engine.containersById.has("c1")).toBe(true);
  await world.clock.advance(30_000);
  expect(world.engine.containersById.has("c1")).toBe(false);
  expect(signal?.aborted).toBe(true);
});

test("a container is removed even if its log cannot be saved", async () => {
  const world = await startWith(() => Promise.reject(new Error("no space left on device")));
  await world.assign();
  await world.clock.advance(100);
  expect(world.engine.containersById.size).toBe(0);
});

test("the agent tries three times to save a container's log while Docker does not respond", async () => {
  let tries = 0;
  const world = await startWith(() => ((tries += 1), Promise.reject(new EngineError("unreachable", "no answer"))));
  await world.assign();
  await world.clock.advance(10_000);
  expect([tries, world.engine.containersById.size]).toEqual([3, 0]);
});
