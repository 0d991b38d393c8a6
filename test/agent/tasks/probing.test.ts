// Tests when a container is probed and how the results determine its health, using a fake clock.

import { expect, test } from "vitest";
import type { HealthSpec } from "#core/model/services/service-spec.ts";
import { FakeClock, settle } from "#test/fakes/fake-clock.ts";
import type { ProbeTarget } from "#workers/agent/plan/base/types.ts";
import { Prober } from "#workers/agent/tasks/prober.ts";
import { AgentWorld, taskId, taskAssignmentOf } from "../agent-world.ts";

const HEALTH: HealthSpec = {
  probe: { kind: "tcp", port: 80 },
  intervalMs: 10_000,
  timeoutMs: 1_000,
  retries: 3,
  startPeriodMs: 0,
  startIntervalMs: 2_000,
};

type Watched = {
  readonly clock: FakeClock;
  readonly prober: Prober;
  readonly at: number[];
  verdicts: number;
  isUp: boolean;
};

/** Starts a prober for one container. `at` collects the probe times, in milliseconds since the start. */
function watch(health: Partial<HealthSpec> = {}, isUp = false): Watched {
  const clock = new FakeClock();
  const startMs = clock.bootMs();
  const target: ProbeTarget = {
    containerId: "c1",
    taskId: taskId(1),
    address: "10.210.1.10",
    health: { ...HEALTH, ...health },
  };
  const runner = {
    probe: async () => {
      watched.at.push(clock.bootMs() - startMs);
      return { ok: watched.isUp, output: watched.isUp ? "" : "connection refused" };
    },
  };
  const prober = new Prober(runner, { listens: () => true }, clock, () => {
    watched.verdicts++;
  });
  const watched: Watched = { clock, prober, at: [], verdicts: 0, isUp };
  prober.sync([target]);
  return watched;
}

test("a container that responds immediately is healthy after 10 ms and is then probed at the configured interval", async () => {
  const watched = watch({}, true);
  await watched.clock.advance(10);
  expect(watched.prober.verdicts.get("c1")).toEqual({ healthy: true, output: "" });
  await watched.clock.advance(30_000);
  expect(watched.at).toEqual([10, 10_010, 20_010, 30_010]);
  expect(watched.verdicts, "only a change wakes the agent").toBe(1);
});

test("a network health probe repeats quickly until its first success, so a container's start is detected at most 25 % late", async () => {
  const watched = watch({ retries: 100 });
  await watched.clock.advance(8_000);
  const early = watched.at.filter((at) => at < 4_000);
  expect(early.slice(0, 5)).toEqual([10, 20, 30, 40, 50]);
  for (const [index, at] of early.entries()) {
    const before = early[index - 1] ?? 0;
    expect(at - before).toBeLessThanOrEqual(Math.max(10, before / 4 + 1));
  }
  const [first = 0, ...late] = watched.at.filter((at) => at >= 4_000);
  expect(late.map((at) => at - first)).toEqual([2_000]);
});

test("during a container's startup, a health check command runs at doubling intervals, because each run starts a process in the container", async () => {
  const watched = watch({ retries: 100, probe: { kind: "command", argv: ["true"] } });
  await watched.clock.advance(8_000);
  expect(watched.at.map((at, index) => at - (watched.at[index - 1] ?? 0))).toEqual([
    50, 50, 100, 200, 400, 800, 1_600, 2_000, 2_000,
  ]);
});

test("failures of the extra, more frequent health probes at startup are ignored, so only `retries` regular failures make a container unhealthy", async () => {
  const watched = watch();
  await watched.clock.advance(5_149);
  expect(watched.prober.verdicts.get("c1")).toBeUndefined();
  await watched.clock.advance(4_100);
  expect(watched.prober.verdicts.get("c1")).toEqual({ healthy: false, output: "connection refused" });
});

test("until its first success a command probe counts at most one failure per interval, so that slow databases can start", async () => {
  const probe = { kind: "shell", command: "pg_isready" } as const;
  const watched = watch({ probe });
  await watched.clock.advance(29_900);
  expect(watched.prober.verdicts.get("c1")).toBeUndefined();
  await watched.clock.advance(4_000);
  expect(watched.prober.verdicts.get("c1")?.healthy).toBe(false);
  const patient = watch({ probe, startPeriodMs: 60_000 });
  await patient.clock.advance(79_900);
  expect(patient.prober.verdicts.get("c1")).toBeUndefined();
  await patient.clock.advance(8_000);
  expect(patient.prober.verdicts.get("c1")?.healthy).toBe(false);
});

test("probe failures during the start period do not count, but a success does", async () => {
  const watched = watch({ startPeriodMs: 60_000 });
  await watched.clock.advance(59_000);
  expect(watched.prober.verdicts.size).toBe(0);
  watched.isUp = true;
  await watched.clock.advance(2_000);
  expect(watched.prober.verdicts.get("c1")?.healthy).toBe(true);
});

test("after a first success, probe failures count even during the start period, and one success resets the count", async () => {
  const watched = watch({ startPeriodMs: 600_000 }, true);
  await watched.clock.advance(100);
  watched.isUp = false;
  await watched.clock.advance(20_000);
  expect(watched.prober.verdicts.get("c1")?.healthy, "two of three").toBe(true);
  watched.isUp = true;
  await watched.clock.advance(10_000);
  watched.isUp = false;
  await watched.clock.advance(20_000);
  expect(watched.prober.verdicts.get("c1")?.healthy).toBe(true);
  await watched.clock.advance(10_000);
  expect(watched.prober.verdicts.get("c1")?.healthy).toBe(false);
});

test("once the agent stops monitoring a container, the container is not probed and has no health result", async () => {
  const watched = watch({}, true);
  await watched.clock.advance(100);
  watched.prober.sync([]);
  await watched.clock.advance(60_000);
  expect(watched.at).toEqual([10]);
  expect(watched.prober.verdicts.size).toBe(0);
});

test("a health probe result is ignored if it arrives after the agent has stopped monitoring the container", async () => {
  const clock = new FakeClock();
  const { promise, resolve } = Promise.withResolvers<{ ok: boolean; output: string }>();
  const prober = new Prober({ probe: () => promise }, { listens: () => true }, clock, () => {});
  prober.sync([{ containerId: "c1", taskId: taskId(1), address: "10.210.1.10", health: HEALTH }]);
  await clock.advance(60);
  prober.sync([]);
  resolve({ ok: true, output: "" });
  await settle();
  expect(prober.verdicts.size).toBe(0);
});

test("an unknown kind of health check leaves a task neither healthy nor unhealthy, and the reason suggests an upgrade", async () => {
  const world = await new AgentWorld().start();
  const probe = { kind: "semaphore" } as unknown as HealthSpec["probe"];
  await world.assign(taskAssignmentOf(1, { health: { ...HEALTH, probe } }));
  await world.clock.advance(600_000);
  expect(world.status(1)).toMatchObject({ state: "running", attempt: 1 });
  expect(world.status(1)).not.toHaveProperty("healthy");
  expect(world.status(1)?.reason).toContain("does not support 'semaphore' health checks: run `davit upgrade`");
});
