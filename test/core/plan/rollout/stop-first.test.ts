// Tests updates that stop the old task first, because of the update policy, a host port, or a volume that only one task
// may write to.

import { describe, expect, test } from "vitest";
import { template, WorldModel } from "#test/fakes/world-model.ts";
import { NEVER_TWICE, ON_SSD, one, running, versions } from "./rollout-fixtures.ts";

describe("a stop-first update whose new task fits on no node", () => {
  /** Returns a cluster with a service whose new task fits on no node. */
  function waiting(): WorldModel {
    const world = running();
    world.deploy("queue", one, template());
    world.run(12_000);
    world.deploy("queue", one, template({ image: "web:v2", placement: ON_SSD }), { order: "stop-first" });
    world.run(10_000);
    return world;
  }

  test("when a stop-first update is waiting for a node and one joins, the old and new tasks never run at the same time", () => {
    const world = waiting();
    world.node("n4", { disk: "ssd" });
    world.run(20_000, () => expect(world.running("queue").length).toBeLessThanOrEqual(1));
    expect(world.running("queue").map((task) => task.nodeId)).toEqual(["n4"]);
    expect(world.plan()).toEqual([]);
  });

  test("a paused stop-first update starts nothing when an eligible node joins, until it is resumed", () => {
    const world = waiting();
    const old = world.running("queue").map((task) => task.id);
    world.requestRollout("queue", "pause");
    world.planUntilIdle();
    world.node("n4", { disk: "ssd" });
    world.run(20_000);
    expect(world.running("queue").map((task) => task.id)).toEqual(old);
    expect(world.plan()).toEqual([]);
    world.requestRollout("queue", "resume");
    world.run(20_000, () => expect(world.running("queue").length).toBeLessThanOrEqual(1));
    expect(world.running("queue").map((task) => task.nodeId)).toEqual(["n4"]);
    expect(world.plan()).toEqual([]);
  });
});

test("with a fixed host port, an update stops the old task first even if its order is start-first", () => {
  const world = new WorldModel();
  world.node("n1");
  const ports = [{ target: 80, published: { from: 80, to: 80 }, protocol: "tcp", mode: "host" }] as const;
  world.deploy("web", one, template({ ports }));
  world.run(10_000);
  world.deploy("web", one, template({ ports, image: "web:v2" }), { order: "start-first" });
  world.run(10_000, () => expect(world.running("web").length).toBeLessThanOrEqual(1));
  expect(versions(world)).toEqual([2]);
  expect(world.plan()).toEqual([]);
});

describe("updates of a task that writes to a volume", () => {
  test("while an update waits for the node that has the service's volume, the wait reason changes with that node's state", () => {
    const world = new WorldModel();
    const home = world.node("n1");
    world.node("n2");
    world.volume("data");
    world.deploy("store", one, template({ image: "store:v1", volume: "data" }));
    world.run(10_000);
    world.availability(home, "pause");
    world.deploy("store", one, template({ image: "store:v2", volume: "data" }));
    world.run(2_000);
    const waiting = (): readonly (string | undefined)[] =>
      world.live("store").flatMap(({ nodeId, waitReason: reason }) => (nodeId === undefined ? [reason] : []));
    expect(waiting()).toEqual(["volume data: its data is on n1, which is paused"]);
    world.presence.set(home, "silent");
    world.planUntilIdle();
    expect(waiting()).toEqual(["volume data: its data is on n1, which is silent"]);
    world.presence.set(home, "ready");
    world.availability(home, "active");
    world.run(20_000);
    expect(world.running("store").map(({ specVersion }) => specVersion)).toEqual([2]);
  });

  test("reverting an update while the old task is still stopping starts no second writer on the volume", () => {
    const world = new WorldModel();
    world.node("n1");
    world.volume("data");
    world.deploy("store", one, template({ image: "store:v1", volume: "data", ...NEVER_TWICE }));
    world.run(12_000);
    world.deploy("store", one, template({ image: "store:v2", volume: "data", ...NEVER_TWICE }));
    world.planUntilIdle();
    world.deploy("store", one, template({ image: "store:v1", volume: "data", ...NEVER_TWICE }));
    world.planUntilIdle();
    const [next] = world.live("store");
    expect(next).toMatchObject({ specVersion: 3, waitReason: "the old store.1 on n1 stops first", waitsFor: "task" });
    expect(next?.nodeId).toBeUndefined();
    world.run(12_000);
    expect(world.running("store").map((task) => task.specVersion)).toEqual([3]);
    expect(world.plan()).toEqual([]);
  });

  test("returning to the version of a task that still stops starts no second writer, also without a lease", () => {
    const world = new WorldModel();
    world.node("n1");
    world.volume("data");
    const deploy = (replicas: number, image: string): void => {
      world.deploy("store", { kind: "replicated", replicas }, template({ image, volume: "data" }));
      world.planUntilIdle();
    };
    deploy(1, "store:v1");
    world.run(12_000);
    deploy(0, "store:v1");
    deploy(1, "store:v2");
    deploy(1, "store:v1");
    const next = world.live("store").at(-1);
    expect([next?.waitReason, next?.nodeId]).toEqual(["the old store.1 on n1 stops first", undefined]);
    world.run(12_000);
    expect(world.running("store").map(({ id }) => id)).toEqual([next?.id]);
    expect(world.plan()).toEqual([]);
  });

  test("the scheduler adds the missing waitsFor field to a task record from an older release", () => {
    const world = new WorldModel();
    world.node("n1");
    world.volume("data");
    world.deploy("store", one, template({ image: "store:v1", volume: "data", ...NEVER_TWICE }));
    world.run(12_000);
    world.deploy("store", one, template({ image: "store:v2", volume: "data", ...NEVER_TWICE }));
    world.planUntilIdle();
    const next =
      world.live("store").find(({ specVersion }) => specVersion === 2) ?? expect.fail("there is no new task");
    const { waitsFor, ...older } = next;
    expect(waitsFor).toBe("task");
    world.state.task.set(next.id, older);
    world.planUntilIdle();
    expect(world.state.task.get(next.id)).toEqual(next);
  });

  test("when an update supersedes another whose task was never placed, the newest task still waits for the original task to stop writing to their volume", () => {
    const world = new WorldModel();
    world.node("n1");
    world.volume("data");
    world.deploy("store", one, template({ image: "store:v1", volume: "data", ...NEVER_TWICE }));
    world.planUntilIdle();
    const [first] = world.live("store");
    world.nowMs += 1_000;
    world.deploy("store", one, template({ image: "store:v2", volume: "data", ...NEVER_TWICE, placement: ON_SSD }));
    world.planUntilIdle();
    expect(world.live("store").map(({ nodeId }) => nodeId)).toEqual([first?.nodeId, undefined]);
    world.deploy("store", one, template({ image: "store:v3", volume: "data", ...NEVER_TWICE }));
    world.planUntilIdle();
    const next = world.live("store").find(({ specVersion }) => specVersion === 3);
    expect(next).toMatchObject({ replaces: first?.id, waitReason: "the old store.1 on n1 stops first" });
    expect(next?.nodeId).toBeUndefined();
    world.run(12_000);
    expect(world.running("store").map((task) => task.specVersion)).toEqual([3]);
    expect(world.plan()).toEqual([]);
  });
});
