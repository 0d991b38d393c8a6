// Tests container exits that are easy to misjudge, such as exits without an event, during an engine restart or around a
// clock jump. Also tests how a task's reported status changes over time.

import { describe, expect, test } from "vitest";
import { stateRank } from "#core/assignments/merge-status.ts";
import type { TaskStatus } from "#core/model/records.ts";
import { AgentWorld, IMAGE, taskAssignmentOf } from "../agent-world.ts";

const UNLIMITED_RESTARTS = { condition: "any", delayMs: 1_000, maxAttempts: 0, windowMs: 0 } as const;

describe("container exits", () => {
  test("when Docker sends no event for a container's exit, the agent detects the exit by polling within a minute", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1));
    world.engine.exitWithoutEvent("c1", 1);
    await world.clock.advance(62_000);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 2 });
  });

  test.each([
    [0, "complete"],
    [137, "failed"],
    [143, "failed"],
  ])("a task without restarts does not run again if polling finds its exit with %i first", async (exitCode, state) => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1, { restart: { ...UNLIMITED_RESTARTS, condition: "none" } }));
    world.engine.exitWithoutEvent("c1", exitCode);
    await world.clock.advance(62_000);
    expect(world.status(1)).toMatchObject({ state, attempt: 1, exhausted: true });
  });

  test("when a Docker restart stops a container, the task restarts without delay and uses up no attempt, unlike after a real crash", async () => {
    const world = await new AgentWorld().start();
    const restart = { condition: "any", delayMs: 20_000, maxAttempts: 1, windowMs: 0 } as const;
    await world.assign(taskAssignmentOf(1, { restart }), taskAssignmentOf(2, { restart }));
    const restartEngine = async (codes: readonly number[]): Promise<void> => {
      world.engine.fail("ping", "unreachable", "connection refused");
      world.engine.disconnect();
      await world.clock.advance(500);
      world.engine.running.forEach((container, index) =>
        world.engine.exitWithoutEvent(container.id, codes[index] ?? 137),
      );
      world.engine.heal("ping");
      await world.clock.advance(2_000);
    };
    await restartEngine([137, 137]);
    await restartEngine([143, 0]);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 3, interrupted: 2 });
    expect(world.status(2)).toMatchObject({ state: "running", attempt: 3, interrupted: 2 });
    await restartEngine([3, 137]);
    expect(world.status(1)).toMatchObject({ state: "failed", attempt: 3, exitCode: 3 });
    expect(world.status(2)).toMatchObject({ state: "running", attempt: 4 });
  });

  test("setting the wall clock back by an hour does not delay the restart of a failed task", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1, { restart: UNLIMITED_RESTARTS }));
    world.engine.exit("c1", 1);
    await world.clock.advance(100);
    world.clock.stepWall(-3_600_000);
    await world.clock.advance(2_000);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 2 });
  });

  test("a job's task completes when it exits with 0 and is retried when it fails", async () => {
    const world = await new AgentWorld().start();
    await world.assign(
      taskAssignmentOf(1, { isJob: true }),
      taskAssignmentOf(2, { isJob: true, restart: UNLIMITED_RESTARTS }),
    );
    world.engine.exit("c1", 0);
    world.engine.exit("c2", 1);
    await world.clock.advance(60_000);
    expect(world.status(1)).toMatchObject({ state: "complete", attempt: 1, exhausted: true });
    expect(world.status(2)).toMatchObject({ state: "running", attempt: 2 });
  });

  test.each([
    [15, 143, "SIGTERM, exit code 143"],
    [3, 0, "SIGQUIT, exit code 0"],
  ])(
    "a container that was stopped outside davit with signal %i is reported as stopped from outside",
    async (signal, exitCode, how) => {
      const world = await new AgentWorld().start();
      await world.assign(taskAssignmentOf(1, { restart: { ...UNLIMITED_RESTARTS, delayMs: 20_000 } }));
      world.engine.stopOutside("c1", signal, exitCode);
      await world.clock.advance(100);
      expect(world.status(1)?.reason).toBe(`it was stopped outside davit, for example with docker stop (${how})`);
    },
  );

  test("when a container exits long after it received a signal, such as a reload signal, the exit is not attributed to that signal", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1, { restart: { ...UNLIMITED_RESTARTS, delayMs: 20_000 } }));
    world.engine.signalOutside("c1", 1);
    await world.clock.advance(120_000);
    world.engine.exit("c1", 0);
    await world.clock.advance(100);
    expect(world.status(1)?.reason).toMatch(/^it ended by itself with exit code 0/);
  });

  test.each([
    [0, /^it ended by itself with exit code 0$/],
    [1, /^exit code 1; it gets no further attempt$/],
  ])(
    "a task that runs once and exits with %i mentions further attempts only if it has failed",
    async (code, reason) => {
      const world = await new AgentWorld().start();
      await world.assign(taskAssignmentOf(1, { restart: { ...UNLIMITED_RESTARTS, condition: "none" } }));
      world.engine.exit("c1", code);
      await world.clock.advance(100);
      expect(world.status(1)?.reason).toMatch(reason);
    },
  );

  test("a task without a memory limit that the kernel kills blames the host, and advises a limit", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1));
    world.engine.exit("c1", 137, { oomKilled: true });
    await world.clock.advance(100);
    expect(world.status(1)?.reason).toMatch(/^the host ran out of memory.*to protect the other services$/);
  });

  test("a task that ran out of memory reports this together with its memory limit", async () => {
    const world = await new AgentWorld().start();
    const plain = taskAssignmentOf(1);
    const limits = { cpus: 0, memoryBytes: 64 * 1024 * 1024, pids: 0 };
    await world.assign({ ...plain, resources: { ...plain.resources, limits } });
    world.engine.exit("c1", 137, { oomKilled: true });
    await world.clock.advance(100);
    expect(world.status(1)?.reason).toBe(
      "out of memory: the kernel killed it at its limit of 64 MiB (exit code 137); give it more with deploy.resources.limits.memory",
    );
  });
});

describe("container stops", () => {
  test("containers that are slow to stop do not delay the start of another task", async () => {
    const world = await new AgentWorld().start();
    world.engine.stubborn.add(IMAGE);
    await world.assign(...[1, 2, 3, 4, 5, 6].map((number) => taskAssignmentOf(number)));
    await world.assign(
      ...[1, 2, 3, 4, 5, 6].map((number) => taskAssignmentOf(number, { desired: "shutdown" })),
      taskAssignmentOf(7),
    );
    await world.clock.advance(100);
    expect(world.status(7)?.state).toBe("running");
    expect(world.status(1)?.state).toBe("running");
    await world.clock.advance(60_000);
    expect(world.engine.running.map((container) => container.labels["davit.slot"])).toEqual(["7"]);
  });

  test("a container is killed if the request to stop it times out", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1));
    world.engine.fail("stopContainer", "timeout", "stop container");
    await world.assign(taskAssignmentOf(1, { desired: "shutdown" }));
    await world.clock.advance(100);
    expect(world.engine.calls).toContain("killContainer c1");
    expect(world.status(1)).toMatchObject({ state: "shutdown", exitCode: 137 });
  });
});

describe("reported task status", () => {
  test("a task's state never moves backwards within an attempt and its attempt number never decreases, across crashes and agent restarts", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1, { restart: { ...UNLIMITED_RESTARTS, delayMs: 100 } }));
    const said: TaskStatus[] = [];
    for (let step = 0; step < 400; step++) {
      const status = world.status(1);
      if (status !== undefined && JSON.stringify(status) !== JSON.stringify(said.at(-1))) said.push(status);
      if (step % 40 === 20) for (const container of world.engine.running) world.engine.exit(container.id, step % 3);
      if (step % 100 === 50) {
        await world.stop();
        await world.start();
      }
      await world.clock.advance(100);
    }
    const ranks = said.map((status) => status.attempt * 100 + stateRank(status.state));
    expect(ranks).toEqual(ranks.toSorted((a, b) => a - b));
    expect(said.at(-1)?.attempt).toBeGreaterThan(5);
  });

  test("when the agent receives the same task assignments again, it makes only read-only Docker calls", async () => {
    const world = await new AgentWorld().start();
    await world.assign(
      taskAssignmentOf(1),
      taskAssignmentOf(2, { desired: "shutdown" }),
      taskAssignmentOf(3, { desired: "remove" }),
      taskAssignmentOf(4, { isJob: true }),
    );
    await world.clock.advance(5_000);
    const before = world.engine.calls.length;
    await world.assign(
      taskAssignmentOf(1),
      taskAssignmentOf(2, { desired: "shutdown" }),
      taskAssignmentOf(3, { desired: "remove" }),
      taskAssignmentOf(4, { isJob: true }),
    );
    await world.clock.advance(300_000);
    const after = world.engine.calls.slice(before);
    expect(after.filter((call) => !/^(listContainers|ping)/.test(call))).toEqual([]);
  });
});
