// Tests a session's lease and heartbeats, also when clocks jump or the network drops frames.

import { describe, expect, test } from "vitest";
import { encodeFrame } from "#core/protocol/codec.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { NODE, sectionsOf, taskAssignmentOf } from "../agent-world.ts";
import { agentWith, CoordinatorSide } from "../coordinator-side.ts";
import { CHAIN, connected, keys } from "./connected-session.ts";

const HOUR_MS = 3_600_000;

describe("clock jumps and network cuts", () => {
  test.each([HOUR_MS, -HOUR_MS])(
    "sessions and tasks survive a wall clock jump of %i ms on the agent or the coordinator",
    async (step) => {
      const world = await agentWith(keys).start();
      const theirs = new FakeClock();
      const side = new CoordinatorSide(keys, CHAIN, theirs);
      const { opening, link } = side.connect(world);
      const session = await opening;
      side.sections = sectionsOf([NODE, taskAssignmentOf(1)]);
      session.sendAssignments();
      await world.clock.advance(3_000);
      for (const clock of [world.clock, theirs]) {
        clock.stepWall(step);
        for (let time = 0; time < 10; time++) {
          await world.clock.advance(2_000);
          await theirs.advance(2_000);
          expect(world.core.lease.isValid).toBe(true);
        }
      }
      expect(side.closed).toEqual([]);
      expect(link.agent.closed).toBeUndefined();
      expect(world.status(1)).toMatchObject({ state: "running", attempt: 1, healthy: true });
      expect(world.createCalls).toBe(1);
    },
  );

  test.each([HOUR_MS, -HOUR_MS])(
    "a session opens even if the clocks of agent and coordinator are %i ms apart",
    async (apart) => {
      const world = await agentWith(keys).start();
      const theirs = new FakeClock();
      theirs.stepWall(apart);
      await new CoordinatorSide(keys, CHAIN, theirs).connect(world).opening;
      await world.clock.advance(10);
      expect(world.core.lease.isValid).toBe(true);
    },
  );

  test("without valid renewals, a node's lease expires six seconds after the last acknowledged heartbeat, even if other messages arrive", async () => {
    const { world, side, session, link } = await connected();
    await world.clock.advance(2_010);
    const lastGranted = world.core.lease.endsBootMs;
    link.coordinator.alter = (frame) => (frame.type === "leaseRenewal" ? { ...frame, seq: 0 } : frame);
    for (let time = 0; time < 5; time++) {
      side.revision++;
      side.sections = sectionsOf([NODE, taskAssignmentOf(time + 1)]);
      session.sendAssignments();
      await world.clock.advance(1_000);
    }
    expect(world.core.lease.endsBootMs).toBe(lastGranted);
    await world.clock.advance(1_500);
    expect(world.core.lease.isValid).toBe(false);
    expect(world.engine.running.length, "tasks go on without a lease").toBeGreaterThan(0);
  });

  test.each([{ epoch: 3 }, { nonce: "x" }])(
    "a lease renewal from another coordinator epoch (%j) is ignored",
    async (other) => {
      const { world, link } = await connected();
      await world.clock.advance(10);
      const { endsBootMs } = world.core.lease;
      link.coordinator.alter = (frame) => (frame.type === "leaseRenewal" ? { ...frame, ...other } : frame);
      await world.clock.advance(4_000);
      expect(world.core.lease.endsBootMs).toBe(endsBootMs);
    },
  );

  test("a node's lease expires when its agent's messages do not reach the coordinator", async () => {
    const { world, link, side } = await connected();
    await world.clock.advance(10);
    link.agent.isCut = true;
    const heartbeats = side.heartbeats;
    await world.clock.advance(6_100);
    expect(side.heartbeats).toBe(heartbeats);
    expect(world.core.lease.isValid).toBe(false);
  });

  test("a node's lease keeps its remaining time after an agent restart, but is lost after a host reboot", async () => {
    const { world } = await connected();
    await world.clock.advance(10);
    const endsBootMs = world.core.lease.endsBootMs;
    await world.stop();
    await world.clock.advance(3_000);
    await world.start();
    expect(world.core.lease.endsBootMs).toBe(endsBootMs);
    expect(world.core.lease.isValid).toBe(true);
    await world.clock.advance(3_000);
    expect(world.core.lease.isValid).toBe(false);
    await world.reboot();
    expect(world.core.lease.endsBootMs).toBe(0);
  });
});

describe("heartbeats of a node with a longer lease", () => {
  async function connectedWithLease(leaseMs: number): ReturnType<typeof connected> {
    const world = await agentWith(keys).start();
    const side = new CoordinatorSide(keys, CHAIN, world.clock);
    side.leaseMs = leaseMs;
    const { link, opening } = side.connect(world);
    const session = await opening;
    await world.clock.advance(10);
    return { world, side, link, session };
  }

  test("the agent sends a heartbeat every third of the lease that it was last granted", async () => {
    const { world, side } = await connectedWithLease(60_000);
    await world.clock.advance(59_000);
    expect(side.heartbeats).toBe(3);
    side.leaseMs = 15_000;
    await world.clock.advance(12_000);
    expect(side.heartbeats).toBe(6);
  });

  test("a task whose lease is shorter than its node's makes the agent send heartbeats sooner", async () => {
    const { world, side, session } = await connectedWithLease(600_000);
    side.revision++;
    side.sections = sectionsOf([NODE, taskAssignmentOf(1, { leaseMs: 30_000 })]);
    session.sendAssignments();
    await world.clock.advance(95_000);
    expect(side.heartbeats).toBe(10);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 1 });
  });

  test("the heartbeats of an idle edge node and their answers have less than 1 MB a day", async () => {
    const { world, link, session } = await connectedWithLease(60_000);
    session.sendAssignments();
    await world.clock.advance(1_000);
    const sentBytes = (): number =>
      [...link.agent.sent, ...link.coordinator.sent].reduce((sum, frame) => sum + encodeFrame(frame).length, 0);
    const bytesBefore = sentBytes();
    await world.clock.advance(HOUR_MS / 6);
    expect((sentBytes() - bytesBefore) * 6 * 24).toBeLessThan(1_000_000);
  });
});
