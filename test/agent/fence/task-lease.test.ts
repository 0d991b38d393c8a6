// Tests the task lease on a node, which protects tasks that must never run twice. Covers what renews the lease and what
// happens when it expires.

import { describe, expect, test } from "vitest";
import { leaseWaitReason } from "#workers/agent/plan/plan-lease.ts";
import { confirmLease, recordHeartbeatSent, initialLease, applyRenewal } from "#workers/agent/session/lease-store.ts";
import { AgentWorld, taskAssignmentOf, taskId } from "../agent-world.ts";

const LEASE_MS = 20_000;

/**
 * Sends a heartbeat and renews the lease immediately. The renewal names the given assignments version, by default the
 * one that the agent has stored.
 */
function confirm({ core }: AgentWorld, work = core.assignments.version): void {
  core.lease.renew(core.lease.recordHeartbeat(), 6_000, work, core.assignments.version);
}

async function started(): Promise<AgentWorld> {
  const world = await new AgentWorld().start();
  await world.assign(taskAssignmentOf(1, { leaseMs: LEASE_MS }));
  confirm(world);
  await world.clock.advance(2_000);
  expect(world.status(1)).toMatchObject({ state: "running", attempt: 1 });
  return world;
}

function stops({ engine }: AgentWorld): number {
  return engine.calls.filter((call) => call.startsWith("stopContainer")).length;
}

describe("the task lease", () => {
  test("a task's lease is renewed only if the node has already stored the assignments that the renewal refers to", () => {
    const work = { epoch: 1, generation: 7 };
    const { lease, seq } = recordHeartbeatSent(initialLease(), 1_000);
    const granted = applyRenewal(lease, seq, 6_000, work);
    expect(confirmLease(granted, { epoch: 1, generation: 6 }).confirmedBootMs).toBe(Number.NEGATIVE_INFINITY);
    expect(confirmLease(granted, work).confirmedBootMs).toBe(1_000);
    expect(confirmLease(granted, { epoch: 2, generation: 1 }).confirmedBootMs).toBe(1_000);
    const bare = applyRenewal(lease, seq, 6_000);
    expect(confirmLease(bare, work).confirmedBootMs, "a grant that names no work").toBe(Number.NEGATIVE_INFINITY);
  });

  test("a lease renewal does not restart a task until the node has received the assignments that the renewal refers to", async () => {
    const world = await started();
    await world.clock.advance(LEASE_MS + 11_000);
    expect(world.engine.running).toEqual([]);
    confirm(world, { epoch: 1, generation: 99 });
    await world.clock.advance(5_000);
    expect(world.engine.running, "the work that it is for has not come").toEqual([]);
    expect(world.status(1)?.state).not.toBe("running");
  });

  test("when a task's lease expires, its container is stopped without counting a failure, and a renewal starts the task again", async () => {
    const world = await started();
    await world.clock.advance(LEASE_MS - 3_000);
    expect(world.engine.running).toHaveLength(1);
    await world.clock.advance(1_500);
    expect(stops(world)).toBe(1);
    await world.clock.advance(15_000);
    expect(world.engine.running).toEqual([]);
    expect(world.status(1)).toMatchObject({ attempt: 2, interrupted: 1 });
    expect(world.status(1)?.reason).toContain("waits for its lease: no coordinator has confirmed it for 20 s");
    confirm(world);
    await world.clock.advance(2_000);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 2, reason: "" });
  });

  test("after a host reboot, a task that needs a lease does not run until a coordinator renews the lease", async () => {
    const world = await started();
    await world.reboot();
    await world.clock.advance(30_000);
    expect(world.engine.running).toEqual([]);
    confirm(world);
    await world.clock.advance(2_000);
    expect(world.engine.running).toHaveLength(1);
  });

  test("a task whose lease has run out may not start, even if the watchdog works", async () => {
    const { watchdog } = await started();
    const task = taskAssignmentOf(1, { leaseMs: LEASE_MS });
    expect(leaseWaitReason({ watchdog, leaseLeftMs: () => LEASE_MS }, task)).toBeUndefined();
    expect(leaseWaitReason({ watchdog, leaseLeftMs: () => 0 }, task)).toMatch(/^waits for its lease/);
  });

  test("a task lease keeps only its remaining time after an agent restart", async () => {
    const world = await started();
    await world.clock.advance(10_000);
    await world.stop();
    await world.start();
    await world.clock.advance(5_000);
    expect(world.engine.running).toHaveLength(1);
    await world.clock.advance(5_000);
    expect(stops(world)).toBe(1);
  });

  test("an expired task lease also stops a task that is draining connections", async () => {
    const world = new AgentWorld();
    world.connections = {
      countOpenConnectionsTo: async () => 1,
      countUsedConnections: async () => 1,
      deleteConnections: async () => {},
    };
    await world.start();
    await world.assign(taskAssignmentOf(1, { leaseMs: LEASE_MS, drainMs: 600_000 }));
    confirm(world);
    await world.clock.advance(2_000);
    await world.assign(taskAssignmentOf(1, { leaseMs: LEASE_MS, drainMs: 600_000, desired: "shutdown" }));
    await world.clock.advance(10_000);
    expect(stops(world)).toBe(0);
    await world.clock.advance(9_000);
    expect(stops(world)).toBe(1);
  });

  test("tasks without a task lease keep running when another task's lease expires", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1), taskAssignmentOf(2, { leaseMs: LEASE_MS }));
    confirm(world);
    await world.clock.advance(60_000);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 1 });
    expect(world.engine.running).toHaveLength(1);
  });
});

describe("the agent's work for the watchdog", () => {
  const GRACE_MS = 10_000;

  function deadlines({ disk }: AgentWorld): string {
    return disk.volatile.get("fence-deadlines") ?? "";
  }

  test("a task's deadline is the send time of the confirmed heartbeat plus the lease duration and grace period, however late the renewal arrives", async () => {
    const world = await started();
    const { lease, assignments } = world.core;
    const [sentMs, seq] = [world.clock.bootMs(), lease.recordHeartbeat()];
    await world.clock.advance(9_000);
    lease.renew(seq, 6_000, assignments.version, assignments.version);
    await world.clock.advance(0);
    expect(deadlines(world)).toBe(`${taskId(1)} ${sentMs + LEASE_MS + GRACE_MS}\n`);
  });

  test("a task with a lease has its own parent cgroup until its container is removed, and other tasks have none", async () => {
    const world = await started();
    await world.assign(taskAssignmentOf(1, { leaseMs: LEASE_MS }), taskAssignmentOf(2));
    const parents = world.engine.running.map(({ request }) => request?.task.container.runtime.cgroupParent);
    expect(parents).toEqual([`cgroup-${taskId(1)}`, undefined]);
    await world.assign(taskAssignmentOf(1, { leaseMs: LEASE_MS, desired: "shutdown" }));
    await world.clock.advance(GRACE_MS);
    expect([world.engine.running, [...world.watchdog.taskIds]]).toEqual([[], [taskId(1)]]);
    await world.assign();
    await world.clock.advance(1_000);
    expect(world.watchdog.taskIds.size).toBe(0);
  });

  test("a container that was created before a reboot gets its cgroup again before it starts", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1, { leaseMs: LEASE_MS }));
    await world.reboot();
    confirm(world);
    await world.clock.advance(2_000);
    expect([world.createCalls, world.engine.running.length, world.watchdog.taskIds.size]).toEqual([1, 1, 1]);
  });

  test("the agent keeps extending a stopping task's lease deadline, even after an agent restart, but not once a deadline has passed", async () => {
    const world = await started();
    world.engine.stubborn.add(taskAssignmentOf(1).container.image);
    await world.assign(taskAssignmentOf(1, { leaseMs: LEASE_MS, desired: "shutdown" }));
    await world.stop();
    await world.start();
    const sentMs = world.clock.bootMs();
    confirm(world);
    await world.clock.advance(0);
    expect(deadlines(world)).toBe(`${taskId(1)} ${sentMs + LEASE_MS + GRACE_MS}\n`);
    await world.clock.advance(LEASE_MS + GRACE_MS);
    confirm(world);
    await world.clock.advance(0);
    expect(deadlines(world)).toBe("");
  });

  test("a stopped task loses its deadline at once, so that a late start of its container cannot run beside its replacement", async () => {
    const world = await started();
    await world.assign(taskAssignmentOf(1, { leaseMs: LEASE_MS, desired: "shutdown" }));
    await world.clock.advance(1_000);
    expect([world.engine.running, deadlines(world)]).toEqual([[], ""]);
    confirm(world);
    await world.clock.advance(1_000);
    expect(deadlines(world)).toBe("");
  });

  test("while a node's watchdog does not work, a task that needs a lease waits and reports the reason, and the node reports the problem", async () => {
    const world = await new AgentWorld().start();
    world.watchdog.setProblem("it does not run");
    await world.assign(taskAssignmentOf(1, { leaseMs: LEASE_MS }), taskAssignmentOf(2));
    confirm(world);
    await world.clock.advance(2_000);
    expect(world.status(1)).toMatchObject({
      state: "ready",
      reason: "waits for the watchdog of its node: it does not run",
    });
    expect(world.status(2)?.state).toBe("running");
    expect((await world.core.readNodeInfo()).watchdog).toEqual({ problem: "it does not run" });
    world.watchdog.setProblem(undefined);
    await world.clock.advance(2_000);
    expect(world.status(1)?.state).toBe("running");
    expect((await world.core.readNodeInfo()).watchdog).toEqual({});
  });

  test("a kill by the watchdog does not count as a failure, but a later exit does", async () => {
    const world = await started();
    world.watchdog.killedTaskIds.add(taskId(1));
    world.engine.exit(world.engine.running[0]?.id ?? "", 137);
    await world.clock.advance(5_000);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 2, interrupted: 1 });
    world.engine.exit(world.engine.running[0]?.id ?? "", 137);
    await world.clock.advance(5_000);
    expect(world.status(1)).toMatchObject({ attempt: 3, interrupted: 1 });
  });
});

describe("a task with local data after a reboot", () => {
  const lineage = { generation: "g1", supersedes: [] };
  const volume = { name: "data", driver: "local", driverOpts: {}, labels: {}, external: false, lineage };

  async function rebooted(): Promise<AgentWorld> {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1, { volumes: [{ ...volume, mustExist: false }] }));
    await world.clock.advance(2_000);
    await world.assign(taskAssignmentOf(1, { volumes: [{ ...volume, mustExist: true }] }));
    await world.reboot();
    await world.clock.advance(30_000);
    expect(world.engine.running).toEqual([]);
    expect(world.status(1)?.reason).toContain("to confirm that data still has its current data");
    return world;
  }

  test("after a reboot, a task that waits for confirmation that its volume data is current starts once a coordinator confirms the node's assignments", async () => {
    const world = await rebooted();
    confirm(world);
    await world.clock.advance(1_000);
    expect(world.engine.running).toHaveLength(1);
  });

  test("after a reboot without a coordinator, a task that waits for confirmation that its volume data is current starts after a minute", async () => {
    const world = await rebooted();
    await world.clock.advance(31_000);
    expect(world.engine.running).toHaveLength(1);
  });

  const held = { volumes: [{ ...volume, mustExist: true, isOnHold: true }] } as const;

  test("after a reboot, a task does not start until the coordinator ends the hold of its volume", async () => {
    const world = await rebooted();
    await world.assign(taskAssignmentOf(1, held));
    confirm(world);
    await world.clock.advance(120_000);
    expect(world.engine.running).toEqual([]);
    expect(world.status(1)?.reason).toContain("another node may have newer data of volume data");
    await world.assign(taskAssignmentOf(1, { volumes: [{ ...volume, mustExist: true }] }));
    await world.clock.advance(1_000);
    expect(world.engine.running).toHaveLength(1);
  });

  test("a running task continues while its volume is on hold, and restarts after a crash, but not after a reboot", async () => {
    const world = await rebooted();
    await world.clock.advance(31_000);
    await world.assign(taskAssignmentOf(1, held));
    await world.clock.advance(5_000);
    world.engine.exit((world.engine.running[0] ?? expect.fail("the task was stopped")).id, 1);
    await world.clock.advance(30_000);
    expect(world.engine.running).toHaveLength(1);
    await world.reboot();
    await world.clock.advance(120_000);
    expect(world.engine.running).toEqual([]);
  });
});
