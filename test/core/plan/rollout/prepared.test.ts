// Tests stop-first updates, in which the replacement is prepared before the old task stops. Each slot has at most one
// running task.

import { describe, expect, test } from "vitest";
import { taskAssignment } from "#core/assignments/assignments.ts";
import { asId } from "#core/base/ids.ts";
import type { Task } from "#core/model/records.ts";
import type { UpdatePolicy } from "#core/model/services/update-policy.ts";
import { endpointStatesOf } from "#core/routes/endpoint-state.ts";
import { template, UNTIL_DONE, WorldModel } from "#test/fakes/world-model.ts";
import { one, running, three, versions } from "./rollout-fixtures.ts";
import { GREEN } from "./trial-fixtures.ts";

const STOP_FIRST: Partial<UpdatePolicy> = { order: "stop-first" };

function prepared(world: WorldModel): readonly Task[] {
  return world.live("web").filter(({ isPrepareOnly }) => isPrepareOnly === true);
}

function oneOnOneNode(from = template()): WorldModel {
  const world = new WorldModel();
  world.node("n1");
  world.deploy("web", one, from);
  world.run(12_000);
  return world;
}

function update(world: WorldModel, mode: typeof one | typeof three, policy = STOP_FIRST): void {
  world.deploy("web", mode, template({ image: "web:v2" }), policy);
}

describe("stop-first updates", () => {
  test("a stop-first update keeps the old task running until the new container is created, and starts that container after the old task has stopped", () => {
    const world = oneOnOneNode();
    update(world, one);
    world.planUntilIdle();
    expect([versions(world), prepared(world).length]).toEqual([[1], 1]);
    world.run(20_000, () => expect(world.running("web").length).toBeLessThanOrEqual(1));
    expect(versions(world)).toEqual([2]);
    expect(world.plan()).toEqual([]);
  });

  test("a stop-first update to a missing image stops no task, leaves no new task behind, and reports why it failed", () => {
    const world = running();
    const before = world.running("web").map(({ id }) => id);
    world.missing.add("web:v2");
    update(world, three);
    world.run(20_000, () => expect(world.running("web").length).toBe(3));
    expect(world.live("web").map(({ id }) => id)).toEqual(before);
    const message = "paused: web.1 on n1: image web:v2 was not found";
    expect(world.state.rollout.get("web")).toMatchObject({ state: "paused", message });
    expect(world.plan()).toEqual([]);
  });

  test("a stop-first update to a missing image rolls back without touching the old tasks if its failure action is rollback", () => {
    const world = running();
    const before = world.running("web").map(({ id }) => id);
    world.missing.add("web:v2");
    update(world, three, { ...STOP_FIRST, failureAction: "rollback" });
    world.run(20_000);
    expect(world.live("web").map(({ id }) => id)).toEqual(before);
    expect(world.state.rollout.get("web")?.state).toBe("rolled_back");
    expect(world.plan()).toEqual([]);
  });

  test("a stop-first update creates the next container in advance while one task is being replaced, within the limit of its parallelism", () => {
    const world = running();
    update(world, three);
    let atOnce = 0;
    world.run(20_000, () => {
      const isReplacing = world
        .tasks("web")
        .some((task) => task.desired === "shutdown" && task.isAddressReleased !== true);
      if (isReplacing) atOnce = Math.max(atOnce, prepared(world).length);
      expect(prepared(world).length).toBeLessThanOrEqual(2);
      expect(world.running("web").length).toBeGreaterThanOrEqual(2);
    });
    expect(atOnce).toBeGreaterThan(0);
    expect(versions(world)).toEqual([2, 2, 2]);
  });

  test("when a stop-first update is reverted while the new container is created but not started, no running task is stopped", () => {
    const world = oneOnOneNode();
    const before = world.running("web").map(({ id }) => id);
    update(world, one);
    world.planUntilIdle();
    world.deploy("web", one, template(), STOP_FIRST);
    world.run(12_000);
    expect(world.live("web").map(({ id }) => id)).toEqual(before);
    expect(world.plan()).toEqual([]);
  });

  test("a container that was created in advance still waits for the old task if a blue-green update returns to that task's image", () => {
    const world = oneOnOneNode();
    update(world, one);
    for (let round = 0; round < 10 && prepared(world)[0]?.startsAfter === undefined; round++) {
      world.stepAgents();
      world.planUntilIdle();
    }
    const [waiting] = prepared(world);
    expect(waiting?.startsAfter).toHaveLength(1);
    world.deploy("web", one, template(), { strategy: GREEN });
    world.planUntilIdle();
    expect(prepared(world).map(({ id }) => id)).toEqual([waiting?.id]);
  });

  test("a paused stop-first update keeps the container that it created in advance, stops nothing, and continues when it is resumed", () => {
    const world = oneOnOneNode();
    update(world, one);
    world.planUntilIdle();
    world.requestRollout("web", "pause");
    world.run(20_000);
    expect([versions(world), prepared(world).length]).toEqual([[1], 1]);
    expect(world.plan()).toEqual([]);
    world.requestRollout("web", "resume");
    world.run(12_000);
    expect(versions(world)).toEqual([2]);
  });

  test("a stop-first update creates the new container in advance on the old task's node, even if it needs the same memory, port and volume", () => {
    const reservations = { cpus: 3, memoryBytes: 6_000_000_000, generic: {} };
    const limits = { cpus: 0, memoryBytes: 0, pids: 0 };
    const ports = [{ target: 80, published: { from: 80, to: 80 }, protocol: "tcp", mode: "host" }] as const;
    const placement = { constraints: [], spreadOver: [], maxPerNode: 1, platforms: [] };
    const from = (image: string) =>
      template({ image, volume: "data", ports, placement, resources: { limits, reservations } });
    const world = new WorldModel();
    world.volume("data");
    world.node("n1");
    world.deploy("web", one, from("web:v1"));
    world.run(12_000);
    world.deploy("web", one, from("web:v2"), { order: "start-first" });
    world.planUntilIdle();
    expect(prepared(world).map(({ nodeId }) => nodeId)).toEqual(["n1"]);
    world.deploy("other", one, template({ resources: { limits, reservations: { ...reservations, cpus: 2 } } }));
    world.run(12_000, () => expect(world.running("web").length).toBeLessThanOrEqual(1));
    expect(versions(world)).toEqual([2]);
    expect(world.running("other")).toEqual([]);
  });

  test("when the node on which a stop-first update created a container in advance is lost, the update creates it on another node", () => {
    const world = running(one);
    world.availability(asId("n1"), "pause");
    update(world, one);
    world.planUntilIdle();
    const [first] = prepared(world);
    expect(first?.nodeId).toBe("n2");
    world.lose(asId("n2"));
    world.planUntilIdle();
    expect(prepared(world).map(({ nodeId }) => nodeId)).toEqual(["n3"]);
    world.run(12_000);
    expect(versions(world)).toEqual([2]);
  });

  test("in a stop-first update, a container created in advance starts when the node of the old task is lost", () => {
    const world = running(one);
    const [old] = world.running("web");
    world.availability(old?.nodeId ?? asId("n1"), "pause");
    update(world, one);
    world.planUntilIdle();
    world.requestRollout("web", "pause");
    world.run(1_000);
    world.lose(old?.nodeId ?? asId("n1"));
    world.run(5_000);
    expect(versions(world)).toEqual([2]);
  });

  test("in a stop-first update, the agent starts the new task without the coordinator if the old task is on the same node", () => {
    const world = oneOnOneNode();
    const [old] = world.running("web");
    update(world, one);
    world.planUntilIdle();
    world.stepAgents();
    world.planUntilIdle();
    const [next] = prepared(world);
    expect(next?.startsAfter).toEqual([old?.id]);
    expect(taskAssignment(world.state, next ?? expect.fail("nothing is prepared"))).toMatchObject({
      onlyPrepare: true,
      after: [old?.id],
    });
    // The agents continue without further planning by the coordinator.
    for (let round = 0; round < 3; round += 1) world.stepAgents();
    expect(versions(world)).toEqual([2]);
    world.run(12_000);
    const [now] = world.live("web");
    expect([now?.isPrepareOnly, now?.startsAfter, now?.waitReason]).toEqual([undefined, undefined, undefined]);
  });

  test("update parallelism is respected even when a newer update replaces a task that was created in advance and is about to start", () => {
    const world = new WorldModel();
    const node = world.node("n1");
    world.deploy("web", three, template());
    world.run(12_000);
    update(world, three, { ...STOP_FIRST, delayMs: 600_000 });
    world.run(12_000);
    expect(versions(world).toSorted((a, b) => a - b)).toEqual([1, 1, 2]);
    world.deploy("web", three, template(), STOP_FIRST);
    world.planUntilIdle();
    world.stepAgents();
    world.planUntilIdle();
    expect(prepared(world).filter(({ startsAfter }) => startsAfter !== undefined)).toHaveLength(1);
    // No node accepts the new tasks yet, so they wait while the old ones run.
    world.availability(node, "pause");
    update(world, three);
    world.planUntilIdle();
    expect(world.live("web").filter(({ specVersion }) => specVersion === 4)).toHaveLength(1);
    world.availability(node, "active");
    world.run(30_000);
    expect(versions(world)).toEqual([4, 4, 4]);
    expect(world.plan()).toEqual([]);
  });

  test("a replica whose new task is starting counts against the parallelism, even if it still has a completed old task", () => {
    const world = new WorldModel();
    for (const name of ["n1", "n2", "n3"]) world.node(name);
    world.deploy("web", three, template({ restart: UNTIL_DONE }));
    world.run(12_000);
    const original = world.running("web")[0] ?? expect.fail("nothing runs");
    const away = original.nodeId ?? expect.fail("it runs nowhere");
    world.lose(away);
    world.run(5_000);
    update(world, three);
    world.planUntilIdle();
    // The lost node's first report ends the replacement, so the task that was prepared for that one may start.
    world.status(original.id, { state: "complete", exhausted: true, exitCode: 0 });
    world.planUntilIdle();
    world.reconnect(away);
    world.planUntilIdle();
    world.stepAgents();
    update(world, three, { order: "start-first" });
    world.planUntilIdle();
    const starting = prepared(world).filter(({ startsAfter }) => startsAfter !== undefined);
    expect(starting.map(({ slot }) => slot)).toEqual([original.slot]);
    expect(world.live("web").filter(({ specVersion, isPrepareOnly }) => specVersion > 1 && !isPrepareOnly)).toEqual([]);
    world.run(30_000);
    expect(versions(world).filter((version) => version > 1)).toHaveLength(3);
  });

  test("in a stop-first update, the coordinator triggers the start of the new task if the old task is on another node", () => {
    const world = running(one);
    world.availability(world.running("web")[0]?.nodeId ?? expect.fail("no node"), "pause");
    update(world, one);
    world.run(20_000, () => {
      for (const task of world.tasks("web")) expect(task.startsAfter).toBeUndefined();
    });
    expect(versions(world)).toEqual([2]);
  });
});

describe("the last serving task", () => {
  /** Returns the state in which the update has decided to stop the old task, but its node has not been notified yet. */
  function stopping(drainMs?: number, key = "web/1"): { readonly world: WorldModel; readonly old: Task } {
    const world = oneOnOneNode();
    const [before] = world.running("web");
    world.routesGeneration = 1;
    update(world, one);
    const version = world.state.serviceVersion.get(key) ?? expect.fail("no version");
    const reach = { names: [], ...(drainMs === undefined ? {} : { drainMs }) };
    world.state.serviceVersion.set(key, { ...version, spec: { ...version.spec, reach } });
    world.planUntilIdle();
    world.stepAgents();
    world.planUntilIdle();
    return { world, old: world.state.task.get(before?.id ?? "") ?? expect.fail("no old task") };
  }

  test("during a stop-first update, a service's last working task keeps receiving traffic until it stops, and does not wait for open connections", () => {
    const { world, old } = stopping();
    expect(old).toMatchObject({ desired: "shutdown", isLastServing: true });
    expect(endpointStatesOf(world.state, [old], false)).toEqual(["in"]);
    expect(taskAssignment(world.state, old).drainMs).toBeUndefined();
    world.run(12_000);
    expect(versions(world)).toEqual([2]);
  });

  test("with a drain time configured, a stop-first update stops routing to a service's last working task and waits for its open connections", () => {
    const { world, old } = stopping(5_000);
    expect(old.deregistration).toBeDefined();
    expect(endpointStatesOf(world.state, [old], false)).toEqual(["out"]);
    expect(taskAssignment(world.state, old).drainMs).toBe(5_000);
  });

  test("a drain time that was set after the task had started applies to it too", () => {
    const { world, old } = stopping(45_000, "web/2");
    expect([old.isLastServing, taskAssignment(world.state, old).drainMs]).toEqual([undefined, 45_000]);
  });
});

test("an update replaces all of a service's tasks at once if none of them ever worked", () => {
  const world = new WorldModel();
  for (const name of ["n1", "n2", "n3"]) world.node(name);
  world.broken.add("web:v1");
  world.deploy("web", three, template());
  world.run(5_000);
  update(world, three, { ...STOP_FIRST, delayMs: 60_000 });
  world.run(6_000);
  expect(versions(world)).toEqual([2, 2, 2]);
});
