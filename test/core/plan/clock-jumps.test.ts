// Tests that a step of the wall clock does not count as elapsed time: timers continue where they were. Each test ends
// by checking that planning again changes nothing, and most also check that no clock change remains to be recorded.

import { describe, expect, test } from "vitest";
import { applyChanges } from "#core/model/world.ts";
import { clockJumpChanges } from "#core/plan/clock-jumps.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

const HOUR_MS = 3_600_000;
const one = { kind: "replicated", replicas: 1 } as const;

class Machine {
  readonly world = new WorldModel();
  bootId = "first";
  /** How far the wall clock is ahead of the boot clock. */
  aheadMs = 0;

  constructor() {
    this.world.node("n1");
    this.world.node("n2");
    this.recordClocks();
  }

  /** Records the clocks, as the control loop does before each plan. Returns the number of changed records. */
  recordClocks(): number {
    const { world, bootId } = this;
    const changes = clockJumpChanges(world.state, { bootId, wallMs: world.nowMs, bootMs: world.nowMs - this.aheadMs });
    applyChanges(world.state, changes);
    return changes.length;
  }

  step(byMs: number): void {
    this.aheadMs += byMs;
    this.world.nowMs += byMs;
    this.recordClocks();
  }
}

/** Returns a machine with a canary that has been healthy for part of its hold time. */
function withHealthyCanary(holdMs: number): Machine {
  const machine = new Machine();
  const strategy = { kind: "canary", canaries: { tasks: 1 }, weight: 100, holdMs } as const;
  machine.world.deploy("web", one, template(), { strategy, monitorMs: 0 });
  machine.world.run(10_000);
  machine.world.deploy("web", one, template({ image: "web:v2" }), { strategy, monitorMs: 0 });
  machine.world.run(10_000);
  expect(machine.world.state.rollout.get("web")).toMatchObject({ state: "trial", healthySinceMs: expect.any(Number) });
  return machine;
}

describe("wall clock steps", () => {
  test.each([HOUR_MS, -HOUR_MS])(
    "a wall clock jump of %i ms does not change how long a canary must be healthy before it is promoted",
    (byMs) => {
      const machine = withHealthyCanary(60_000);
      machine.step(byMs);
      machine.world.run(40_000);
      expect(machine.world.state.rollout.get("web")?.state).toBe("trial");
      machine.world.run(20_000);
      expect(machine.world.state.rollout.get("web")?.state).toBe("completed");
      expect([machine.world.plan(), machine.recordClocks()]).toEqual([[], 0]);
    },
  );

  test("a wall clock jump neither triggers nor postpones a rollout's progress deadline", () => {
    const machine = new Machine();
    machine.world.deploy("web", one, template());
    machine.world.run(20_000);
    machine.world.broken.add("web:v2");
    const update = { progressDeadlineMs: 30_000, maxFailureRatio: 1, failureAction: "pause" } as const;
    machine.world.deploy("web", one, template({ image: "web:v2" }), update);
    machine.world.run(10_000);
    machine.step(HOUR_MS);
    machine.world.run(5_000);
    expect(machine.world.state.rollout.get("web")?.state).not.toBe("paused");
    machine.step(-2 * HOUR_MS);
    machine.world.run(40_000);
    expect(machine.world.state.rollout.get("web")?.message).not.toBe("");
    machine.world.planUntilIdle();
    expect([machine.world.plan(), machine.recordClocks()]).toEqual([[], 0]);
  });

  test("neither the ordinary passing of time nor a small correction of the wall clock counts as a clock jump", () => {
    const machine = withHealthyCanary(60_000);
    const before = machine.world.state.rollout.get("web");
    machine.world.nowMs += 10_000;
    machine.aheadMs += 900;
    expect(machine.recordClocks()).toBe(0);
    expect(machine.world.state.rollout.get("web")).toEqual(before);
    machine.world.planUntilIdle();
    expect(machine.world.plan()).toEqual([]);
  });

  test("when the coordinator's clock jumps forward across a reboot or a move to another machine, the jump counts as elapsed time", () => {
    const machine = withHealthyCanary(60_000);
    const before = machine.world.state.rollout.get("web");
    machine.bootId = "second";
    machine.aheadMs += 99 * HOUR_MS;
    expect(machine.recordClocks(), "only the clocks are noted").toBe(1);
    expect(machine.world.state.rollout.get("web")).toEqual(before);
    machine.step(HOUR_MS);
    expect(machine.world.state.rollout.get("web")?.healthySinceMs).toBe((before?.healthySinceMs ?? 0) + HOUR_MS);
    machine.world.planUntilIdle();
    expect([machine.world.plan(), machine.recordClocks()]).toEqual([[], 0]);
  });

  test("when the clock jumps back across a reboot, the jump is detected from timestamps in the future and does not delay a rollout", () => {
    const machine = withHealthyCanary(60_000);
    machine.bootId = "second";
    machine.step(-HOUR_MS);
    machine.world.run(70_000);
    expect(machine.world.state.rollout.get("web")?.state).toBe("completed");
    expect([machine.world.plan(), machine.recordClocks()]).toEqual([[], 0]);
  });
});
