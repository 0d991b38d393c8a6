// Tests when a new container's health check first runs, and what happens until it has passed.

import { expect, test } from "vitest";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { HealthSpec } from "#core/model/services/service-spec.ts";
import { AgentWorld, IMAGE, taskAssignmentOf, taskId } from "../agent-world.ts";

const HEALTH: HealthSpec = {
  probe: { kind: "shell", command: "pg_isready" },
  intervalMs: 30_000,
  timeoutMs: 1_000,
  retries: 3,
  startPeriodMs: 0,
  startIntervalMs: 1_000,
};
const FAILING = { ok: false, output: "no response" };

async function started(changes: Partial<TaskAssignment>): Promise<AgentWorld> {
  const world = await new AgentWorld().start();
  world.engine.putImageWithCheck(IMAGE, { ...HEALTH, argv: ["true"] });
  world.listeners = ["127.0.0.1:5432", "any:4369", "any:25672", "any:41234"];
  await world.assign(taskAssignmentOf(1, changes));
  return world;
}

test.each([
  ["file", () => started({ health: HEALTH })],
  ["image", () => started({ health: { ...HEALTH, probe: { kind: "image" } } })],
])("the check of the %s runs as soon as the program listens for clients", async (_, start) => {
  const world = await start();
  await world.clock.advance(15_000);
  expect(world.status(1)?.reason).toBe("waits until its health check passes");
  world.listeners = ["any:5432"];
  await world.clock.advance(1_100);
  expect(world.status(1)).toMatchObject({ healthy: true, reason: "" });
});

test.each<[Partial<HealthSpec>, number]>([
  [{}, 30_000],
  [{ startPeriodMs: 60_000 }, 5_000],
  [{ startPeriodMs: 60_000, startIntervalMs: 2_000 }, 2_000],
  [{ intervalMs: 600_000 }, 60_000],
])("with %j, a program that does not listen is first checked after %d ms", async (times, firstMs) => {
  const world = await started({ health: { ...HEALTH, ...times } });
  await world.clock.advance(firstMs - 100);
  expect(world.status(1)?.healthy).toBeUndefined();
  await world.clock.advance(200);
  expect(world.status(1)?.healthy).toBe(true);
});

test("a failing check restarts a container with data only after it has been healthy", async () => {
  const mounts = [{ kind: "bind", source: "/srv/db", target: "/data", readOnly: false }] as const;
  const world = await started({ health: HEALTH, container: { ...taskAssignmentOf(1).container, mounts } });
  world.probes.set(taskId(1), FAILING);
  await world.clock.advance(200_000);
  expect(world.status(1)).toMatchObject({ state: "running", attempt: 1, probeAnswer: "no response" });
  world.probes.clear();
  await world.clock.advance(30_000);
  expect(world.status(1)).toMatchObject({ healthy: true, reason: "" });
  expect(world.status(1)).not.toHaveProperty("probeAnswer");
  world.probes.set(taskId(1), FAILING);
  await world.clock.advance(100_000);
  expect(world.status(1)?.attempt).toBe(2);
});

test("a failing check restarts a container that has only configuration", async () => {
  const mounts = [{ kind: "volume", volume: "conf", target: "/conf", readOnly: false }] as const;
  const volume = { name: "conf", driver: "local", driverOpts: {}, labels: {}, external: false, mustExist: false };
  const volumes = [{ ...volume, isConfiguration: true }] as const;
  const world = await started({ health: HEALTH, container: { ...taskAssignmentOf(1).container, mounts }, volumes });
  world.probes.set(taskId(1), FAILING);
  await world.clock.advance(120_000);
  expect(world.status(1)?.attempt).toBe(2);
});

test("the minute for a required port begins when the program listens on any port", async () => {
  const world = await started({ watchedPorts: [80], requiredPorts: [80] });
  await world.clock.advance(200_000);
  world.listeners = ["any:9000"];
  await world.clock.advance(59_000);
  expect([world.status(1)?.healthy, world.status(1)?.reason]).toEqual([undefined, "waits until it listens on port 80"]);
  await world.clock.advance(3_000);
  expect(world.status(1)?.healthy).toBe(false);
});
