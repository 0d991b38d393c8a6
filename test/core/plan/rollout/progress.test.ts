// Tests manual pauses of a rollout, the progress deadline, and parallelism as a percentage. Most tests end by checking
// that planning again changes nothing.

import { describe, expect, test } from "vitest";
import { template } from "#test/fakes/world-model.ts";
import {
  CANARY,
  expectSteadyState,
  four,
  GREEN,
  tasksOfVersion,
  rollout,
  running,
  withSecondVersion,
} from "./trial-fixtures.ts";

describe("manually paused rollouts", () => {
  test("a paused rollout starts no more updates, stops its timers, and continues when it is resumed", () => {
    const world = running();
    world.deploy("web", four, template({ image: "web:v2" }), { progressDeadlineMs: 30_000 });
    world.run(2_000);
    world.requestRollout("web", "pause");
    world.run(3_000);
    const changed = tasksOfVersion(world, 2).length;
    expect(rollout(world)).toMatchObject({ state: "paused", message: "paused by a user while it was updating" });
    world.run(100_000);
    expect(tasksOfVersion(world, 2).length).toBe(changed);
    expectSteadyState(world);
    world.requestRollout("web", "resume");
    world.run(20_000);
    expect(rollout(world).state).toBe("completed");
    expectSteadyState(world);
  });

  test("paused time does not count towards how long a blue-green rollout keeps the old tasks", () => {
    const world = withSecondVersion(GREEN);
    world.requestRollout("web", "pause");
    world.run(200_000);
    expect([tasksOfVersion(world, 1).length, tasksOfVersion(world, 2).length]).toEqual([4, 4]);
    world.requestRollout("web", "resume");
    world.run(30_000);
    expect(rollout(world).state).toBe("switched");
    world.run(60_000);
    expect(rollout(world).state).toBe("completed");
    expectSteadyState(world);
  });

  test("a paused rollout does not promote its canaries, and the wait before their automatic promotion restarts when the rollout is resumed", () => {
    const world = withSecondVersion({ ...CANARY, holdMs: 20_000 });
    world.run(10_000);
    world.requestRollout("web", "pause");
    world.run(60_000);
    expect(rollout(world).state).toBe("paused");
    expect(tasksOfVersion(world, 1).length).toBe(4);
    world.requestRollout("web", "resume");
    world.run(15_000);
    expect(rollout(world).state).toBe("trial");
    world.run(40_000);
    expect(rollout(world).state).toBe("completed");
    expectSteadyState(world);
  });
});

describe("progress deadline", () => {
  test("a rollout that exceeds its progress deadline pauses and reports what it waited for", () => {
    const world = running();
    world.deploy("web", four, template({ image: "web:v2" }), { progressDeadlineMs: 30_000 });
    world.run(1_500);
    const [first] = tasksOfVersion(world, 2);
    if (first === undefined) expect.fail("no new task");
    world.run(35_000, () => world.status(first.id, { state: "preparing", reason: "pulling web:v2" }));
    expect(rollout(world)).toMatchObject({
      state: "paused",
      message: `paused: no progress for 30 s: it waited for web.1 on ${first.nodeId} to become healthy; it is preparing: pulling web:v2`,
    });
  });

  test("a canary or blue-green rollout that exceeds its progress deadline rolls back if its failure action is rollback", () => {
    for (const strategy of [CANARY, GREEN]) {
      const world = running();
      const constraints = [{ attribute: "node.labels.disk", operator: "==", value: "ssd" }] as const;
      const onSsd = template({
        image: "web:v2",
        placement: { constraints, spreadOver: [], maxPerNode: 0, platforms: [] },
      });
      world.deploy("web", four, onSsd, { strategy, failureAction: "rollback", progressDeadlineMs: 30_000 });
      world.run(40_000);
      expect(rollout(world)).toMatchObject({ state: "rolled_back" });
      expect(rollout(world).message).toMatch(/no progress for 30 s: it waited for a node for web.\d \(3 nodes lack/);
      expect(tasksOfVersion(world, 1).length).toBe(4);
      expectSteadyState(world);
    }
  });

  test("a resumed rollout gets its full progress deadline again", () => {
    const world = running();
    world.deploy("web", four, template({ image: "web:v2" }), { progressDeadlineMs: 30_000 });
    world.run(1_500);
    const [first] = tasksOfVersion(world, 2);
    if (first === undefined) expect.fail("no new task");
    const stuck = (): void => world.status(first.id, { state: "preparing", reason: "" });
    world.run(60_000, stuck);
    world.requestRollout("web", "resume");
    world.run(25_000, stuck);
    expect(rollout(world).state).toBe("updating");
    world.run(10_000, stuck);
    expect(rollout(world).state).toBe("paused");
  });

  test("time spent waiting for a dependency does not count towards a rollout's progress deadline", () => {
    const world = running();
    const dependsOn = [{ service: "db", condition: "service_healthy", required: true, restart: false }] as const;
    world.deploy("db", { kind: "replicated", replicas: 1 }, template({ image: "db:1" }));
    world.run(12_000);
    const late = { strategy: { ...CANARY, holdMs: 1_000 }, progressDeadlineMs: 30_000 } as const;
    world.deploy("db", { kind: "replicated", replicas: 1 }, template({ image: "db:2", settleMs: 45_000 }));
    world.deploy("web", four, template({ image: "web:v2" }), late, {}, dependsOn);
    world.run(40_000);
    expect(rollout(world)).toMatchObject({ state: "trial", isBlocked: true });
    world.run(60_000);
    expect(rollout(world).state).toBe("completed");
    expectSteadyState(world);
  });

  test("a rollout in its canary phase gets its full progress deadline again when its update policy changes", () => {
    const world = running();
    const update = { strategy: CANARY, progressDeadlineMs: 30_000 } as const;
    world.deploy("web", four, template({ image: "web:v2" }), update);
    world.run(1_500);
    const stuck = (): void => {
      for (const task of tasksOfVersion(world, 2)) world.status(task.id, { state: "preparing", reason: "" });
    };
    world.run(25_000, stuck);
    world.deploy("web", four, template({ image: "web:v2" }), { ...update, delayMs: 1_000 });
    const again = (): void => {
      for (const task of [...tasksOfVersion(world, 2), ...tasksOfVersion(world, 3)])
        world.status(task.id, { state: "preparing", reason: "" });
    };
    world.run(20_000, again);
    expect(rollout(world).state).toBe("trial");
    world.run(15_000, again);
    expect(rollout(world).state).toBe("paused");
  });

  test("the progress deadline does not apply while healthy canaries wait for promotion", () => {
    const world = withSecondVersion(CANARY, { progressDeadlineMs: 30_000 });
    world.run(120_000);
    expect(rollout(world).state).toBe("trial");
    expectSteadyState(world);
  });
});

describe("parallelism as a percentage", () => {
  test("when update parallelism is a percentage, that share of the tasks is updated at once, rounded down but at least one", () => {
    const world = running();
    world.scale("web", 10);
    world.run(5_000);
    for (const [parallelismPercent, atOnce] of [
      [25, 2],
      [1, 1],
      [100, 10],
    ] as const) {
      const version = (world.state.service.get("web")?.version ?? 0) + 1;
      world.deploy("web", { kind: "replicated", replicas: 10 }, template({ image: `web:v${version}` }), {
        parallelismPercent,
      });
      world.planUntilIdle();
      expect(tasksOfVersion(world, version).length).toBe(atOnce);
      world.run(60_000);
    }
    expectSteadyState(world);
  });
});
