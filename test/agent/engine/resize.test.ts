// Tests changing the resource limits of a running container. The engine is asked once and the container keeps running.
// A refusal is reported and not retried.

import { describe, expect, test } from "vitest";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { ResourceSpec } from "#core/model/services/service-spec.ts";
import { renderUpdateBody } from "#workers/agent/engine/create-body.ts";
import { AgentWorld, taskAssignmentOf } from "../agent-world.ts";

const MIB = 1_048_576;

function limited(cpus: number, memoryMib: number, version: number): Partial<TaskAssignment> {
  const resources: ResourceSpec = {
    limits: { cpus, memoryBytes: memoryMib * MIB, pids: 0 },
    reservations: { cpus: 0, memoryBytes: 0, generic: {} },
  };
  return { resources, specVersion: version };
}

function updates(world: AgentWorld): readonly string[] {
  return world.engine.calls.filter((call) => call.startsWith("updateContainer"));
}

async function running(): Promise<AgentWorld> {
  const world = await new AgentWorld().start();
  await world.assign(taskAssignmentOf(1, limited(0.5, 64, 1)));
  await world.clock.advance(2_000);
  return world;
}

describe("new limits for a running container", () => {
  test("new resource limits are applied once to a running container without a restart, and the task's status reports the new service version", async () => {
    const world = await running();
    const [before] = world.engine.running;
    expect(world.status(1)).toMatchObject({ limitsOf: 1, healthy: true });
    await world.assign(taskAssignmentOf(1, limited(1, 128, 2)));
    await world.clock.advance(5_000);
    const [after] = world.engine.running;
    expect(after?.id).toBe(before?.id);
    expect(after?.request?.task.resources.limits).toEqual({ cpus: 1, memoryBytes: 128 * MIB, pids: 0 });
    expect(world.status(1)).toMatchObject({ limitsOf: 2, healthy: true, attempt: 1, reason: "" });
    expect(updates(world)).toHaveLength(1);
  });

  test("a new service version with unchanged resource limits causes no container update", async () => {
    const world = await running();
    await world.assign(taskAssignmentOf(1, limited(0.5, 64, 2)));
    await world.clock.advance(1_000);
    expect(world.status(1)).toMatchObject({ limitsOf: 2 });
    expect(updates(world)).toEqual([]);
  });

  test("when Docker rejects new resource limits, the agent reports the reason, does not retry, and applies them to the task's next attempt", async () => {
    const world = await running();
    world.engine.fail("updateContainer", "failed", "the kernel would not");
    await world.assign(taskAssignmentOf(1, limited(1, 128, 2)));
    await world.clock.advance(120_000);
    expect(updates(world)).toHaveLength(1);
    expect(world.status(1)).toMatchObject({
      limitsOf: 1,
      unresizedTo: 2,
      healthy: true,
      reason: "its limits could not be changed in place: the kernel would not",
    });
    world.engine.exit(world.engine.running[0]?.id ?? "", 1);
    await world.clock.advance(5_000);
    expect(world.engine.running[0]?.request?.task.resources.limits.cpus).toBe(1);
    expect(world.status(1)).toMatchObject({ attempt: 2, limitsOf: 2, reason: "" });
    expect("unresizedTo" in (world.status(1) ?? {})).toBe(false);
  });

  test("when an update of resource limits times out and is then reverted, the agent applies the old limits to the container again", async () => {
    const world = await running();
    world.engine.fail("updateContainer", "timeout", "no answer in time");
    await world.assign(taskAssignmentOf(1, limited(1, 128, 2)));
    await world.clock.advance(100);
    expect("limitsOf" in (world.status(1) ?? {})).toBe(false);
    world.engine.heal("updateContainer");
    const count = updates(world).length;
    await world.assign(taskAssignmentOf(1, limited(0.5, 64, 1)));
    await world.clock.advance(5_000);
    expect(updates(world).length).toBeGreaterThan(count);
    expect(world.engine.running[0]?.request?.task.resources.limits.cpus).toBe(0.5);
    expect(world.status(1)).toMatchObject({ limitsOf: 1, attempt: 1 });
  });

  test("a limits update is retried after an engine outage and an agent restart, and not repeated once it has succeeded", async () => {
    const world = await running();
    world.engine.fail("updateContainer", "unreachable", "no engine");
    await world.assign(taskAssignmentOf(1, limited(1, 128, 2)));
    await world.clock.advance(1_000);
    expect(world.status(1)).toMatchObject({ attempt: 1, state: "running" });
    world.engine.heal("updateContainer");
    await world.stop();
    await world.start();
    await world.clock.advance(5_000);
    expect(world.status(1)).toMatchObject({ limitsOf: 2, attempt: 1 });
    expect(world.engine.running).toHaveLength(1);
    await world.stop();
    await world.start();
    const count = updates(world).length;
    await world.clock.advance(60_000);
    expect(updates(world)).toHaveLength(count);
  });
});

test("a limits update sends the swap limit together with the memory limit, and -1 for unlimited processes", () => {
  const reservations = { cpus: 0, memoryBytes: 32 * MIB, generic: {} };
  expect(renderUpdateBody({ limits: { cpus: 1.5, memoryBytes: 64 * MIB, pids: 0 }, reservations }, undefined)).toEqual({
    NanoCpus: 1_500_000_000,
    Memory: 64 * MIB,
    MemorySwap: 128 * MIB,
    MemoryReservation: 32 * MIB,
    PidsLimit: -1,
  });
  expect(renderUpdateBody({ limits: { cpus: 0, memoryBytes: 64 * MIB, pids: 9 }, reservations }, -1)).toMatchObject({
    MemorySwap: -1,
    PidsLimit: 9,
  });
});
