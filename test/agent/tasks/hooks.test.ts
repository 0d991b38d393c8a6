// Tests the post_start and pre_stop hooks: when they run, what happens if they fail, and that a hanging hook cannot
// block a task forever.

import { describe, expect, test } from "vitest";
import type { ContainerSpec, Hook } from "#core/model/services/service-spec.ts";
import { EngineError, type ExecRequest } from "#ports/container-engine.ts";
import { POST_START_TIMEOUT_MS } from "#workers/agent/tasks/hooks.ts";
import { AgentWorld, taskAssignmentOf } from "../agent-world.ts";

type HookOptions = Pick<ContainerSpec, "postStart" | "preStop"> & { readonly stopGraceMs?: number };

function hook(...argv: readonly string[]): Hook {
  return { argv, env: {} };
}

function taskWithHooks(
  changes: HookOptions,
  more: Parameters<typeof taskAssignmentOf>[1] = {},
): ReturnType<typeof taskAssignmentOf> {
  return taskAssignmentOf(1, { container: { ...taskAssignmentOf(1).container, ...changes }, ...more });
}

const NEVER = (): Promise<number> => new Promise(() => {});

describe("post_start hooks", () => {
  test("post_start hooks run in order with their user, directory and environment, and the task counts as running only afterwards", async () => {
    const world = await new AgentWorld().start();
    const first = Promise.withResolvers<number>();
    const requests: ExecRequest[] = [];
    world.engine.onExec = (_, request) => {
      requests.push(request);
      return requests.length === 1 ? first.promise : Promise.resolve(0);
    };
    const seed: Hook = { argv: ["seed"], user: "app", workingDir: "/srv", privileged: true, env: { A: "1" } };
    await world.assign(taskWithHooks({ postStart: [seed, hook("warm", "up")] }));
    expect(world.status(1)?.state).toBe("starting");
    expect(requests).toHaveLength(1);
    first.resolve(0);
    await world.clock.advance(5);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 1 });
    expect(requests).toMatchObject([{ ...seed, tty: false, stdin: false }, { argv: ["warm", "up"] }]);
  });

  test("after an agent restart an interrupted post_start hook runs again, but a finished one does not", async () => {
    const world = await new AgentWorld().start();
    let runs = 0;
    let end: Promise<number> = NEVER();
    world.engine.onExec = () => {
      runs++;
      return end;
    };
    await world.assign(taskWithHooks({ postStart: [hook("seed")] }));
    await world.stop();
    end = Promise.resolve(0);
    await world.start();
    expect(runs).toBe(2);
    expect(world.status(1)?.state).toBe("running");
    await world.stop();
    await world.start();
    expect(runs).toBe(2);
    expect(world.createCalls).toBe(1);
  });

  test("a failing post_start hook fails the attempt with its exit code, and the next attempt runs the hooks again", async () => {
    const world = await new AgentWorld().start();
    let runs = 0;
    world.engine.onExec = () => Promise.resolve(runs++ === 0 ? 3 : 0);
    await world.assign(taskWithHooks({ postStart: [hook("seed", "db"), hook("never")] }));
    expect(world.status(1)).toMatchObject({
      state: "failed",
      attempt: 1,
      reason: expect.stringContaining("post_start hook seed …: exit code 3"),
    });
    await world.clock.advance(1_500);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 2 });
    expect(runs).toBe(3);
  });

  test("a post_start hook that cannot be started fails the attempt with the engine's error message", async () => {
    const world = await new AgentWorld().start();
    world.engine.onExec = () => Promise.reject(new EngineError("invalid", "exec: seed: not found"));
    await world.assign(taskWithHooks({ postStart: [hook("seed")] }));
    expect(world.status(1)).toMatchObject({ state: "failed", reason: expect.stringContaining("seed: not found") });
  });

  test("a hanging post_start hook fails the attempt after its timeout", async () => {
    const world = await new AgentWorld().start();
    world.engine.onExec = NEVER;
    await world.assign(taskWithHooks({ postStart: [hook("sleep")] }));
    await world.clock.advance(POST_START_TIMEOUT_MS - 100);
    expect(world.status(1)?.state).toBe("starting");
    await world.clock.advance(200);
    expect(world.status(1)).toMatchObject({ state: "failed", reason: expect.stringContaining("timed out after 60 s") });
  });

  test("a hanging post_start hook does not prevent its task from being stopped", async () => {
    const world = await new AgentWorld().start();
    world.engine.onExec = NEVER;
    const work = taskWithHooks({ postStart: [hook("sleep")] });
    await world.assign(work);
    await world.assign({ ...work, desired: "shutdown" });
    expect(world.engine.running).toEqual([]);
    expect(world.status(1)?.state).toBe("shutdown");
  });

  test("when a container exits during a post_start hook, the container's exit code is reported as the reason", async () => {
    const world = await new AgentWorld().start();
    const end = Promise.withResolvers<number>();
    world.engine.onExec = () => end.promise;
    await world.assign(taskWithHooks({ postStart: [hook("seed")] }));
    world.engine.exit(world.engine.running[0]?.id ?? "", 2);
    end.resolve(137);
    await world.clock.advance(5);
    expect(world.status(1)).toMatchObject({ state: "failed", reason: "exit code 2" });
  });
});

describe("pre_stop hooks", () => {
  test("pre_stop hooks run before the stop signal, and the container gets the rest of the grace period to exit", async () => {
    const world = await new AgentWorld().start();
    world.engine.onExec = () => world.clock.sleep(3_000).then(() => 0);
    const graces: (number | undefined)[] = [];
    const stopContainer = world.engine.stopContainer.bind(world.engine);
    world.engine.stopContainer = (id, graceMs) => {
      graces.push(graceMs);
      return stopContainer(id, graceMs);
    };
    const work = taskWithHooks({ preStop: [hook("drain")], stopGraceMs: 10_000 });
    await world.assign(work);
    await world.assign({ ...work, desired: "shutdown" });
    expect(world.engine.running, "the hook runs").toHaveLength(1);
    await world.clock.advance(3_000);
    expect(world.status(1)?.state).toBe("shutdown");
    expect(graces[0]).toBeLessThanOrEqual(7_000);
    expect(graces[0]).toBeGreaterThan(6_900);
  });

  test("pre_stop hooks that fail or cannot be started do not delay stopping the container", async () => {
    const world = await new AgentWorld().start();
    world.engine.onExec = (_, request) =>
      request.argv[0] === "a" ? Promise.resolve(1) : Promise.reject(new EngineError("invalid", "not found"));
    const work = taskWithHooks({ preStop: [hook("a"), hook("b")] });
    await world.assign(work);
    await world.assign({ ...work, desired: "shutdown" });
    expect(world.status(1)?.state).toBe("shutdown");
  });

  test("a hanging pre_stop hook leaves the container one second of its grace period to shut down", async () => {
    const world = await new AgentWorld().start();
    world.engine.onExec = NEVER;
    const work = taskWithHooks({ preStop: [hook("drain"), hook("second")], stopGraceMs: 5_000 });
    await world.assign(work);
    await world.assign({ ...work, desired: "shutdown" });
    await world.clock.advance(3_900);
    expect(world.engine.running).toHaveLength(1);
    await world.clock.advance(200);
    expect(world.engine.running).toEqual([]);
    expect(world.engine.calls.filter((call) => call.startsWith("exec "))).toHaveLength(1);
  });

  test("pre_stop hooks do not run when the container exits on its own, but run when it is stopped as unhealthy", async () => {
    const world = await new AgentWorld().start();
    let runs = 0;
    world.engine.onExec = () => {
      runs++;
      return Promise.resolve(0);
    };
    const work = taskWithHooks({ preStop: [hook("drain")] });
    await world.assign(work);
    world.engine.exit(world.engine.running[0]?.id ?? "", 1);
    await world.clock.advance(1_500);
    expect([world.status(1)?.attempt, runs]).toEqual([2, 0]);
    world.probes.set(work.taskId, { ok: false, output: "500" });
    const health = { ...work.health, probe: { kind: "tcp", port: 80 }, intervalMs: 1_000, retries: 1 } as const;
    await world.assign({ ...work, health: { ...health, startPeriodMs: 0, startIntervalMs: 0 }, desired: "running" });
    await world.clock.advance(3_500);
    expect(runs).toBe(1);
  });
});
