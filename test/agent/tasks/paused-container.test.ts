// Tests the health of a task whose container is paused, and of the tasks that call it.

import { describe, expect, test } from "vitest";
import { AgentWorld, CLUSTER_ID, IMAGE, taskAssignmentOf, taskId } from "../agent-world.ts";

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

test("the stop of a task ends its own pause, and no other", async () => {
  const world = await new AgentWorld().start();
  await world.assign(taskAssignmentOf(1), taskAssignmentOf(2));
  await world.clock.advance(60_000);
  const ended: number[] = [];
  for (const task of [1, 2])
    world.core.pauses.begin([{ id: world.status(task)?.containerId ?? "", name: "db" }], () => ended.push(task));
  await world.assign(taskAssignmentOf(1));
  await world.clock.advance(9_000);
  expect(ended).toEqual([2]);
});

describe.each([
  { kind: "image", intervalMs: 30_000, retries: 3 },
  { kind: "image", intervalMs: 2_000, retries: 1 },
  { kind: "image", intervalMs: 600_000, retries: 3 },
  { kind: "command", intervalMs: 2_000, retries: 3 },
  { kind: "command", intervalMs: 5_000, retries: 1 },
] as const)("with a check of the kind $kind, every $intervalMs ms, and $retries retries", ({ kind, ...times }) => {
  const [DATABASE, CALLER] = [1, 2];
  const FAILING = { ok: false, output: "no answer" };
  const usualMs = times.intervalMs * times.retries + 100;

  async function started(): Promise<AgentWorld> {
    const world = await new AgentWorld().start();
    const check = { ...times, argv: ["true"], timeoutMs: 1_000, startPeriodMs: 0 };
    const health = { ...check, startIntervalMs: 1_000, probe: { kind, argv: check.argv } };
    world.engine.putImageWithCheck(IMAGE, check);
    world.listeners = ["any:80"];
    await world.assign(taskAssignmentOf(DATABASE, { health }), taskAssignmentOf(CALLER, { health }));
    await world.clock.advance(60_000);
    return world;
  }

  async function pauseDatabase(world: AgentWorld, during: () => unknown = () => {}): Promise<void> {
    const id = world.status(DATABASE)?.containerId ?? "";
    world.engine.setPaused(id, true);
    await world.clock.advance(0);
    await during();
    await world.clock.advance(10_000);
    if (world.engine.containersById.get(id)?.state === "paused") world.engine.setPaused(id, false);
    await world.clock.advance(1_000);
  }

  const stopsOf = ({ engine }: AgentWorld) => engine.calls.filter((call) => call.startsWith("stopContainer"));

  test("a pause every five minutes stops neither the task nor its caller", async () => {
    const world = await started();
    for (let count = 0; count < 8; count++) {
      await pauseDatabase(world, () => world.probes.set(taskId(CALLER), FAILING));
      for (const task of [DATABASE, CALLER]) expect(world.status(task)).toMatchObject({ healthy: true, reason: "" });
      world.probes.clear();
      await world.clock.advance(290_000);
    }
    expect(stopsOf(world)).toEqual([]);
  });

  test("a pause of which Docker knows nothing stops neither the task nor its caller", async () => {
    const world = await started();
    const database = { id: world.status(DATABASE)?.containerId ?? "", name: "db" };
    for (let count = 0; count < 8; count++) {
      const end = world.core.pauses.begin([database], () => expect.fail("it has ended early"));
      for (const task of [DATABASE, CALLER]) world.probes.set(taskId(task), FAILING);
      await world.clock.advance(10_000);
      for (const task of [DATABASE, CALLER]) expect(world.status(task)).toMatchObject({ healthy: true, reason: "" });
      world.probes.clear();
      end();
      await world.clock.advance(295_000);
    }
    expect(stopsOf(world)).toEqual([]);
  });

  test("an agent that starts during a pause does not stop the task", async () => {
    const world = await started();
    await pauseDatabase(world, () => world.stop().then(() => world.start()));
    await world.clock.advance(usualMs);
    expect(stopsOf(world)).toEqual([]);
  });

  test("a task whose check fails after its pause is stopped", async () => {
    const world = await started();
    await pauseDatabase(world, () => world.probes.set(taskId(DATABASE), FAILING));
    expect(stopsOf(world)).toEqual([]);
    await world.clock.advance(usualMs + 5_000);
    expect(stopsOf(world)[0]).toBe("stopContainer c1");
  });

  test("without a pause, a failing task is stopped as soon as its retries are used up", async () => {
    const world = await started();
    world.probes.set(taskId(CALLER), FAILING);
    await world.clock.advance(usualMs);
    expect(stopsOf(world)[0]).toBe("stopContainer c2");
  });

  test("pauses without end delay the stop of another failing task by about a minute", async () => {
    const world = await started();
    const outsider = { id: "other", name: "other", imageId: "", state: "running" } as const;
    world.engine.addContainer({ ...outsider, labels: { "davit.cluster": CLUSTER_ID } });
    world.probes.set(taskId(CALLER), FAILING);
    for (let elapsedMs = 0; elapsedMs < usualMs + 65_000; elapsedMs += 5_000) {
      if (elapsedMs < 60_000) expect(stopsOf(world)).toEqual([]);
      for (const isPaused of [false, true]) world.engine.setPaused(outsider.id, isPaused);
      await world.clock.advance(5_000);
    }
    expect(stopsOf(world)[0]).toBe("stopContainer c2");
  });
});
