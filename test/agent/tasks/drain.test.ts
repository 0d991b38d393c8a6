// Tests connection draining. A task that shuts down lets its open connections finish within the drain time, and does
// not wait if there are none.

import { describe, expect, test } from "vitest";
import { AgentWorld, taskId, taskAssignmentOf } from "../agent-world.ts";

const ADDRESS = taskAssignmentOf(1).address;

/** Fakes the kernel's count of open connections to an address. */
class Connections {
  open = 0;
  used = 0;
  asked = 0;
  readonly forgotten: string[] = [];
  error: string | undefined;

  async countOpenConnectionsTo(address: string): Promise<number> {
    expect(address).toBe(ADDRESS);
    this.asked += 1;
    if (this.error !== undefined) throw new Error(this.error);
    return this.open;
  }

  async countUsedConnections(): Promise<number> {
    if (this.error !== undefined) throw new Error(this.error);
    return this.used;
  }

  async deleteConnections(address: string): Promise<void> {
    this.forgotten.push(address);
  }
}

async function running(
  drainMs = 30_000,
): Promise<{ world: AgentWorld; connections: Connections; shutDown: () => Promise<void> }> {
  const world = new AgentWorld();
  const connections = new Connections();
  world.connections = connections;
  await world.start();
  await world.assign(taskAssignmentOf(1, { drainMs }));
  await world.clock.advance(2_000);
  expect(world.engine.running).toHaveLength(1);
  return { world, connections, shutDown: () => world.assign(taskAssignmentOf(1, { drainMs, desired: "shutdown" })) };
}

describe("connection draining at task shutdown", () => {
  test("a draining task without connections stops after the agent has waited briefly for packets in flight and checked for connections once", async () => {
    const { world, connections, shutDown } = await running();
    await shutDown();
    await world.clock.advance(90);
    expect(world.engine.running).toHaveLength(1);
    await world.clock.advance(30);
    expect(world.engine.running).toEqual([]);
    expect(connections.asked).toBe(1);
    expect(connections.forgotten).toEqual([ADDRESS]);
  });

  test("a draining task keeps running while connections are open, reports why, and stops soon after the last one closes", async () => {
    const { world, connections, shutDown } = await running();
    connections.open = 3;
    await shutDown();
    await world.clock.advance(8_000);
    expect(world.engine.running).toHaveLength(1);
    expect(world.status(1)).toMatchObject({ state: "running", reason: "open connections have up to 30 s to end" });
    expect(connections.asked).toBeLessThan(25);
    connections.open = 0;
    await world.clock.advance(1_100);
    expect(world.engine.running).toEqual([]);
    expect(world.status(1)).toMatchObject({ state: "shutdown", reason: "" });
  });

  test("the agent checks a draining task's connections frequently at first, so the task stops soon after short requests finish", async () => {
    const { world, connections, shutDown } = await running();
    connections.open = 1;
    await shutDown();
    await world.clock.advance(300);
    connections.open = 0;
    await world.clock.advance(130);
    expect(world.engine.running).toEqual([]);
  });

  test("a draining task stops when its drain timeout expires, even if connections remain or cannot be counted", async () => {
    for (const trouble of [undefined, "conntrack is not there"]) {
      const { world, connections, shutDown } = await running(5_000);
      connections.open = 1;
      connections.error = trouble;
      await shutDown();
      await world.clock.advance(4_500);
      expect(world.engine.running).toHaveLength(1);
      await world.clock.advance(1_000);
      expect(world.engine.running).toEqual([]);
    }
  });

  test("an agent restart does not reset the time that a stopping task waits for its connections to close", async () => {
    const { world, connections, shutDown } = await running(5_000);
    connections.open = 1;
    await shutDown();
    await world.clock.advance(4_000);
    await world.stop();
    await world.start();
    await world.clock.advance(1_500);
    expect(world.engine.running).toEqual([]);
  });

  test("a task does not wait for connections if it is being removed, has a drain time of 0, or has exited", async () => {
    const removed = await running();
    removed.connections.open = 1;
    await removed.shutDown();
    await removed.world.assign(taskAssignmentOf(1, { drainMs: 30_000, desired: "remove" }));
    await removed.world.clock.advance(100);
    expect(removed.world.engine.running).toEqual([]);
    const unreached = await running(0);
    unreached.connections.open = 1;
    await unreached.shutDown();
    await unreached.world.clock.advance(100);
    expect(unreached.connections.asked).toBe(0);
    expect(unreached.world.engine.running).toEqual([]);
    const ended = await running();
    ended.connections.open = 1;
    await ended.shutDown();
    await ended.world.clock.advance(500);
    const [container] = ended.world.engine.running;
    ended.world.engine.exit(container?.id ?? "", 0);
    await ended.world.clock.advance(100);
    expect(ended.world.core.runs.all.get(taskId(1))?.status.state).toBe("shutdown");
  });
});

describe("the stop of a service's last task", () => {
  const LAST = { drainMs: 5_000, desired: "shutdown", isLastServing: true } as const;

  test("waits only for the connections that are in use, if it has no route", async () => {
    const { world, connections } = await running();
    Object.assign(connections, { open: 9, used: 1 });
    await world.assign(taskAssignmentOf(1, { ...LAST, ignoresIdleConnections: true }));
    await world.clock.advance(2_000);
    expect(world.engine.running).toHaveLength(1);
    connections.used = 0;
    await world.clock.advance(1_000);
    expect(world.status(1)?.state).toBe("shutdown");
    expect(world.status(1)).not.toHaveProperty("cutConnections");
  });

  test.each([2, 0])("reports %i connections that were still in use at its end", async (used) => {
    const { world, connections } = await running();
    Object.assign(connections, { open: 9, used });
    await world.assign(taskAssignmentOf(1, LAST));
    await world.clock.advance(5_010);
    expect([world.status(1)?.state, world.status(1)?.cutConnections ?? 0]).toEqual(["shutdown", used]);
  });

  test.each([
    ["ignores its signal", { hasSignalHandlers: false, listeners: ["any:80"] }, true],
    ["handles its signal", { hasSignalHandlers: true, listeners: ["any:80"] }, undefined],
    ["has closed its port", { hasSignalHandlers: false, listeners: [] }, undefined],
  ])("asks for connections until shortly before the kill if the program %s: %j, %s", async (_, program, ignores) => {
    const { world } = await running();
    Object.assign(world, program).engine.stubborn.add(taskAssignmentOf(1).container.image);
    await world.assign(taskAssignmentOf(1, LAST));
    const reports = [];
    for (const ms of [500, 200, 7_700, 300]) {
      await world.clock.advance(ms);
      reports.push(world.status(1)?.ignoresStopSignal);
    }
    expect([reports, world.status(1)?.state]).toEqual([[undefined, ignores, ignores, undefined], "running"]);
  });
});
