// Tests when a container with data is restarted whose health check fails from its start.

import { expect, test } from "vitest";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { AgentWorld, taskAssignmentOf, taskId } from "../agent-world.ts";

const USUAL = taskAssignmentOf(1);
const DATABASE: TaskAssignment = {
  ...USUAL,
  health: {
    ...USUAL.health,
    probe: { kind: "tcp", port: 80 },
    intervalMs: 10_000,
    startIntervalMs: 10_000,
    retries: 1,
  },
  container: { ...USUAL.container, mounts: [{ kind: "bind", source: "/srv/db", target: "/data", readOnly: false }] },
};
const FAILING = { ok: false, output: "no response" };

async function failingAfterReboot(): Promise<AgentWorld> {
  const world = await new AgentWorld().start();
  await world.assign(DATABASE);
  await world.clock.advance(5_000);
  world.probes.set(taskId(1), FAILING);
  await world.reboot();
  await world.clock.advance(1_000);
  return world;
}

/** The program does the given work in each minute. Returns Infinity if it still runs after two hours. */
async function minutesUntilRestart(world: AgentWorld, { cpuMs = 0, readBytes = 0, diskBytes = 0 } = {}) {
  const { attempt } = world.status(1) ?? {};
  for (let minutes = 1; minutes <= 120; minutes++) {
    world.work = { cpuMs: cpuMs * minutes, readBytes: readBytes * minutes, diskBytes: diskBytes * minutes };
    await world.clock.advance(60_000);
    if (world.status(1)?.attempt !== attempt) return minutes;
  }
  return Infinity;
}

test.each([
  ["only answers its check", 4, { cpuMs: 200, readBytes: 20_000 }],
  ["computes", 61, { cpuMs: 60_000 }],
  ["reads cached files", 61, { readBytes: 1e6 }],
  ["writes a little", 61, { diskBytes: 4_096 }],
  ["replays its log", Infinity, { diskBytes: 1e6 }],
])("a task that was healthy, and %s at a later start, is restarted after %d minutes", async (_, minutes, work) => {
  expect(await minutesUntilRestart(await failingAfterReboot(), work)).toBe(minutes);
});

test("a task that hangs again is restarted again, and says what it waits for", async () => {
  const world = await failingAfterReboot();
  await minutesUntilRestart(world);
  expect(world.status(1)?.reason).toContain("is restarted if it stays idle for 3 minutes");
  expect(await minutesUntilRestart(world)).toBe(3);
});

test.each([
  ["is restarted if its version has worked", { hasVersionWorked: true }, 4],
  ["is never restarted in the first start of its version", {}, Infinity],
] as const)("a new task that hangs %s", async (_, changes, minutes) => {
  const world = await new AgentWorld().start();
  world.probes.set(taskId(1), FAILING);
  await world.assign({ ...DATABASE, ...changes });
  expect(await minutesUntilRestart(world)).toBe(minutes);
});
