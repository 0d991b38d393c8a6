// Tests canary and blue-green updates, whose new tasks run next to the old ones before they are promoted. Most tests
// end by checking that planning again changes nothing.

import { describe, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";
import {
  CANARY,
  expectSteadyState,
  four,
  GREEN,
  ids,
  tasksOfVersion,
  rollout,
  running,
  withSecondVersion,
  weights,
} from "./trial-fixtures.ts";

describe("canaries", () => {
  test("canaries run next to the old tasks with the configured weight until a user promotes them", () => {
    const world = running();
    const before = ids(world.live("web"));
    world.deploy("web", four, template({ image: "web:v2" }), { strategy: CANARY });
    world.run(30_000, () => expect(ids(tasksOfVersion(world, 1))).toEqual(before));
    expect(weights(world, 2)).toEqual([10]);
    expect(weights(world, 1)).toEqual([100, 100, 100, 100]);
    expect(rollout(world)).toMatchObject({
      state: "trial",
      message: "the new task is healthy; it waits to be promoted",
    });
    expectSteadyState(world);
    world.requestRollout("web", "promote");
    world.run(20_000);
    expect(weights(world, 2)).toEqual([100, 100, 100, 100]);
    expect(tasksOfVersion(world, 1)).toEqual([]);
    expect(rollout(world)).toMatchObject({ state: "completed", message: "the new version is stable" });
    expect(world.state.serviceVersion.get("web/2")).toMatchObject({ stable: true, outcome: { state: "completed" } });
    expectSteadyState(world);
  });

  test("canaries are promoted automatically after they have been healthy for the configured time", () => {
    const world = withSecondVersion({ ...CANARY, holdMs: 20_000 });
    const sinceMs = rollout(world).healthySinceMs ?? expect.fail("not healthy");
    world.run(sinceMs + 20_000 - world.nowMs - 500);
    expect(rollout(world).state).toBe("trial");
    world.run(30_000);
    expect(rollout(world).state).toBe("completed");
    expectSteadyState(world);
  });

  test("when canaries stop being healthy, the wait before their automatic promotion restarts", () => {
    const world = withSecondVersion({ ...CANARY, holdMs: 20_000 });
    world.run(15_000);
    const [canary] = tasksOfVersion(world, 2);
    if (canary?.nodeId === undefined) expect.fail("no canary");
    world.lose(canary.nodeId);
    world.run(1_000);
    const again = tasksOfVersion(world, 2).filter((task) => task.id !== canary.id);
    expect(again.length).toBe(1);
    world.run(10_000);
    expect(rollout(world).state).toBe("trial");
    world.run(15_000);
    expect(rollout(world).state).not.toBe("trial");
    world.reconnect(canary.nodeId);
    world.run(90_000);
    expect(world.running("web").map((task) => task.specVersion)).toEqual([2, 2, 2, 2]);
    expectSteadyState(world);
  });

  test("failing canaries trigger an automatic rollback that touches no old task", () => {
    const world = running();
    const before = ids(world.live("web"));
    world.broken.add("web:v2");
    world.deploy("web", four, template({ image: "web:v2" }), { strategy: CANARY, failureAction: "rollback" });
    world.run(20_000);
    expect(ids(world.live("web"))).toEqual(before);
    expect(rollout(world).state).toBe("rolled_back");
    expect(world.state.serviceVersion.get("web/2")?.outcome?.message).toMatch(/version 2 failed: web.1 on n\d: exit/);
    expectSteadyState(world);
  });

  test("with the failure action pause, failing canaries pause the rollout and are not recreated until it is resumed", () => {
    const world = running();
    const before = ids(world.live("web"));
    world.broken.add("web:v2");
    world.deploy("web", four, template({ image: "web:v2" }), { strategy: CANARY });
    world.run(5_000);
    expect(rollout(world).state).toBe("paused");
    for (const task of tasksOfVersion(world, 2)) world.status(task.id, { exhausted: true });
    world.run(20_000);
    expect(ids(world.live("web"))).toEqual(before);
    expectSteadyState(world);
    world.broken.clear();
    world.requestRollout("web", "resume");
    world.run(5_000);
    expect(rollout(world).state).toBe("trial");
    expect(tasksOfVersion(world, 2).length).toBe(1);
    expectSteadyState(world);
  });

  test("a manual rollback removes the canaries without creating any task", () => {
    const world = withSecondVersion(CANARY);
    const before = ids(tasksOfVersion(world, 1));
    const told = world.told.length;
    world.rollBack("web", 1);
    world.run(20_000);
    expect(ids(world.live("web"))).toEqual(before);
    expect(world.told.slice(told).filter((line) => line.startsWith("create"))).toEqual([]);
    expect(rollout(world).state).toBe("rolled_back");
    expectSteadyState(world);
  });

  test("an update during a canary rollout replaces the existing canaries with canaries of the newest version, and keeps the old tasks", () => {
    const world = withSecondVersion(CANARY);
    const before = ids(tasksOfVersion(world, 1));
    world.deploy("web", four, template({ image: "web:v3" }), { strategy: CANARY });
    world.run(10_000, () => expect(ids(tasksOfVersion(world, 1))).toEqual(before));
    expect(tasksOfVersion(world, 2)).toEqual([]);
    expect(tasksOfVersion(world, 3).length).toBe(1);
    expect(rollout(world)).toMatchObject({ state: "trial", fromVersion: 1, toVersion: 3 });
    expect(world.state.serviceVersion.get("web/2")?.outcome?.state).toBe("superseded");
    expectSteadyState(world);
  });

  test("canaries are kept when only their weight changes, and removing the canary strategy turns the rollout into a rolling update", () => {
    const world = withSecondVersion(CANARY);
    const canaries = ids(tasksOfVersion(world, 2));
    world.deploy("web", four, template({ image: "web:v2" }), { strategy: { ...CANARY, weight: 50 } });
    world.run(5_000);
    expect(ids(tasksOfVersion(world, 2))).toEqual(canaries);
    expect(rollout(world)).toMatchObject({ state: "trial", toVersion: 3 });
    expect(weights(world, 2)).toEqual([50]);
    expectSteadyState(world);
    world.deploy("web", four, template({ image: "web:v2" }));
    world.run(30_000);
    expect(tasksOfVersion(world, 1)).toEqual([]);
    expect(rollout(world).state).toBe("completed");
    expectSteadyState(world);
  });

  test("during the canary phase, added replicas and replacements for a lost node's tasks run the old version", () => {
    const world = withSecondVersion(CANARY);
    world.scale("web", 6);
    world.run(3_000);
    expect(tasksOfVersion(world, 1).length).toBe(6);
    expect(tasksOfVersion(world, 2).length).toBe(1);
    const lost = tasksOfVersion(world, 1).find((task) => task.nodeId !== tasksOfVersion(world, 2)[0]?.nodeId)?.nodeId;
    world.lose(lost ?? asId("n1"));
    world.run(90_000);
    expect(world.running("web").filter((task) => task.specVersion === 1).length).toBe(6);
    expectSteadyState(world);
  });

  test("canaries move off a draining node like any other task", () => {
    const world = withSecondVersion(CANARY);
    const [canary] = tasksOfVersion(world, 2);
    if (canary?.nodeId === undefined) expect.fail("no canary");
    world.availability(canary.nodeId, "drain");
    world.run(15_000);
    expect(world.live("web").every((task) => task.nodeId !== canary.nodeId)).toBe(true);
    expect([tasksOfVersion(world, 1).length, tasksOfVersion(world, 2).length]).toEqual([4, 1]);
    expect(rollout(world).state).toBe("trial");
    expectSteadyState(world);
  });

  test("canaries of a global service run next to the old task on some of the nodes", () => {
    const world = new WorldModel();
    for (const name of ["n1", "n2", "n3"]) world.node(name);
    world.deploy("web", { kind: "global" }, template());
    world.run(12_000);
    world.deploy("web", { kind: "global" }, template({ image: "web:v2" }), {
      strategy: { kind: "canary", canaries: { tasks: 2 }, weight: 100, holdMs: 5_000 },
    });
    world.run(3_000);
    expect([tasksOfVersion(world, 1).length, tasksOfVersion(world, 2).length]).toEqual([3, 2]);
    world.run(30_000);
    expect([tasksOfVersion(world, 1).length, tasksOfVersion(world, 2).length]).toEqual([0, 3]);
    expectSteadyState(world);
  });

  test("a first deploy and a forced restart skip the canary phase", () => {
    const world = new WorldModel();
    world.node("n1");
    world.deploy("web", four, template(), { strategy: CANARY });
    world.run(12_000);
    expect(rollout(world).state).toBe("completed");
    const service = world.state.service.get("web") ?? expect.fail("no service");
    world.state.service.set("web", { ...service, forceUpdateCount: 1 });
    world.run(20_000, () => expect(rollout(world).state).not.toBe("trial"));
    expect(rollout(world).state).toBe("completed");
    expectSteadyState(world);
  });
});

describe("blue-green updates", () => {
  test("the time for which old tasks are kept after a blue-green switch does not count towards the progress deadline", () => {
    const world = new WorldModel();
    for (const name of ["n1", "n2", "n3"]) world.node(name);
    const one = { kind: "replicated", replicas: 1 } as const;
    world.deploy("web", one, template());
    world.run(12_000);
    world.deploy("web", one, template({ image: "web:v2" }), { strategy: GREEN, progressDeadlineMs: 20_000 });
    world.run(3_000);
    expect(rollout(world).state).toBe("switched");
    world.run(50_000);
    // The new task's node is lost just before the old task is removed, and no other node is eligible.
    const home = tasksOfVersion(world, 2)[0]?.nodeId ?? expect.fail("it is on no node");
    const others = (["n1", "n2", "n3"] as const).map((name) => asId<"node">(name)).filter((id) => id !== home);
    for (const id of others) world.availability(id, "pause");
    world.lose(home);
    world.run(20_000);
    expect(rollout(world)).toMatchObject({ state: "updating", message: "the old tasks are not kept any longer" });
    for (const id of others) world.availability(id, "active");
    world.run(30_000);
    expect(rollout(world)).toMatchObject({ state: "completed", message: "the new version is stable" });
  });

  test("a blue-green update starts a full set of tasks without traffic, switches all at once, and removes the old tasks after a delay", () => {
    const world = running();
    const before = ids(world.live("web"));
    world.deploy("web", four, template({ image: "web:v2" }), { strategy: GREEN });
    world.planUntilIdle();
    expect(weights(world, 2)).toEqual([0, 0, 0, 0]);
    world.run(3_000, () => {
      const serving = world.live("web").filter((task) => task.weight > 0);
      expect(new Set(serving.map((task) => task.specVersion)).size).toBe(1);
      expect(serving.length).toBe(4);
    });
    expect(rollout(world).state).toBe("switched");
    expect([weights(world, 1), weights(world, 2)]).toEqual([
      [0, 0, 0, 0],
      [100, 100, 100, 100],
    ]);
    expect(ids(tasksOfVersion(world, 1))).toEqual(before);
    world.run(70_000);
    expect(tasksOfVersion(world, 1)).toEqual([]);
    expect(rollout(world).state).toBe("completed");
    expectSteadyState(world);
  });

  test("until a blue-green update removes its old tasks, a manual or automatic rollback switches traffic back immediately and starts no task", () => {
    for (const isByHand of [true, false]) {
      const world = running();
      const before = ids(world.live("web"));
      world.deploy("web", four, template({ image: "web:v2" }), { strategy: GREEN, failureAction: "rollback" });
      world.run(3_000);
      expect(rollout(world).state).toBe("switched");
      const told = world.told.length;
      const [one] = tasksOfVersion(world, 2);
      if (isByHand) world.rollBack("web", 1);
      else if (one !== undefined) world.status(one.id, { state: "failed", reason: "exit code 1" });
      world.planUntilIdle();
      expect(weights(world, 1)).toEqual([100, 100, 100, 100]);
      expect(tasksOfVersion(world, 2)).toEqual([]);
      world.run(10_000);
      expect(ids(world.live("web"))).toEqual(before);
      expect(world.told.slice(told).filter((line) => line.startsWith("create"))).toEqual([]);
      expect(rollout(world).state).toBe("rolled_back");
      expectSteadyState(world);
    }
  });

  test("a blue-green update without enough capacity reports why, keeps the old tasks, and pauses at its progress deadline", () => {
    const resources = {
      limits: { cpus: 0, memoryBytes: 0, pids: 0 },
      reservations: { cpus: 2, memoryBytes: 0, generic: {} },
    };
    const world = new WorldModel();
    for (const name of ["n1", "n2", "n3"]) world.node(name);
    world.deploy("web", four, template({ resources }));
    world.run(12_000);
    const before = ids(world.live("web"));
    const update = { strategy: GREEN, progressDeadlineMs: 60_000 };
    world.deploy("web", four, template({ image: "web:v2", resources }), update);
    world.run(20_000);
    expect(tasksOfVersion(world, 2).filter((task) => task.nodeId === undefined)).toMatchObject([
      { waitReason: "3 nodes lack 2 CPUs free" },
      { waitReason: "3 nodes lack 2 CPUs free" },
    ]);
    world.run(60_000);
    expect(rollout(world).message).toMatch(/^paused: no progress for 60 s: it waited for a node for web/);
    expect(ids(tasksOfVersion(world, 1))).toEqual(before);
    expectSteadyState(world);
  });

  test("a blue-green update does not switch while one of the new tasks is not healthy", () => {
    const world = running();
    world.deploy("web", four, template({ image: "web:v2" }), { strategy: GREEN });
    world.planUntilIdle();
    const [one] = tasksOfVersion(world, 2);
    if (one === undefined) expect.fail("no new task");
    world.run(10_000, () => world.status(one.id, { state: "starting" }));
    expect(rollout(world)).toMatchObject({ state: "trial", progress: { done: 3, total: 4 } });
    expect(weights(world, 1)).toEqual([100, 100, 100, 100]);
    world.status(one.id, { state: "running", healthy: true });
    world.run(1_000);
    expect(rollout(world).state).toBe("switched");
  });

  test("with manual promotion of a blue-green update, the first promotion switches the traffic and the second removes the old tasks", () => {
    const world = withSecondVersion({ kind: "blue-green", keepMs: 3_600_000 });
    world.run(20_000);
    expect(rollout(world).state).toBe("trial");
    world.requestRollout("web", "promote");
    world.run(20_000);
    expect(rollout(world).state).toBe("switched");
    world.requestRollout("web", "promote");
    world.run(20_000);
    expect(rollout(world).state).toBe("completed");
    expectSteadyState(world);
  });

  test("when a new update follows a blue-green update that has switched traffic, the tasks receiving traffic keep serving and the oldest tasks are removed", () => {
    const world = withSecondVersion(GREEN);
    const green = ids(tasksOfVersion(world, 2));
    world.deploy("web", four, template({ image: "web:v3" }), { strategy: GREEN });
    world.planUntilIdle();
    expect(tasksOfVersion(world, 1)).toEqual([]);
    expect(ids(tasksOfVersion(world, 2))).toEqual(green);
    expect(weights(world, 2)).toEqual([100, 100, 100, 100]);
    expect(rollout(world)).toMatchObject({ state: "trial", fromVersion: 2 });
    world.run(80_000);
    expect(tasksOfVersion(world, 3).length).toBe(4);
    expect(world.live("web").length).toBe(4);
    expectSteadyState(world);
  });
});
