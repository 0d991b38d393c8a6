// Tests tasks that move without a new version: drains, which respect the update limits and an optional deadline, and
// rebalances.

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { progressView } from "#api/views/services/progress.ts";
import type { RebalanceView } from "#contract/services/tasks.ts";
import { rebalance } from "#core/commands/services/rebalance.ts";
import { isHealthy } from "#core/facts/services/tasks.ts";
import { applyChanges } from "#core/model/world.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { template, UNTIL_DONE, type WorldModel } from "#test/fakes/world-model.ts";
import { expectSteadyState, nodeId, nodes, placesOf, placing, replicated } from "../place/placing.ts";

function rebalanced(world: WorldModel): Pick<RebalanceView, "moves" | "stays"> {
  const outcome = rebalance({ worldOf: (state) => ({ ...world.world(), state }) })(
    world.state,
    commandContext(world.nowMs),
  );
  applyChanges(world.state, outcome.changes);
  return outcome.result;
}

/**
 * Advances time. Returns the lowest number of healthy tasks and the highest number of live but unhealthy tasks seen
 * meanwhile.
 */
function observeHealth(world: WorldModel, name: string, forMs: number): { fewest: number; most: number } {
  const seen = { fewest: Number.POSITIVE_INFINITY, most: 0 };
  world.run(forMs, () => {
    const now = world.world();
    const live = world.live(name);
    const healthy = live.filter((task) => isHealthy(now, task)).length;
    seen.fewest = Math.min(seen.fewest, healthy);
    seen.most = Math.max(seen.most, live.length - healthy);
  });
  return seen;
}

describe("draining", () => {
  test("a drain moves as many tasks of a service at once as the service's update parallelism allows, and reports why the others wait", () => {
    const world = nodes(2);
    world.availability(nodeId("n2"), "pause");
    world.deploy("web", replicated(5), template(), { parallelism: 2 });
    world.run(10_000);
    world.availability(nodeId("n2"), "active");
    world.availability(nodeId("n1"), "drain");
    world.planUntilIdle();
    expect(
      world
        .live("web")
        .filter(({ waitReason }) => waitReason !== undefined)
        .map(({ waitReason }) => waitReason),
    ).toEqual(Array(3).fill("n1 is draining; it moves later: 2 tasks of the service change at a time"));
    expect(observeHealth(world, "web", 20_000)).toEqual({ fewest: 5, most: 2 });
    expect(placesOf(world, "web")).toEqual(Array(5).fill("n2"));
    expect(world.live("web").every(({ waitReason }) => waitReason === undefined)).toBe(true);
    expectSteadyState(world);
  });

  test("a drain keeps a task until its replacement is healthy, even if the replacement had to wait for nodes to connect", () => {
    const world = nodes(2);
    world.availability(nodeId("n2"), "pause");
    world.deploy("web", replicated(1), template());
    world.run(10_000);
    world.availability(nodeId("n2"), "active");
    world.presence.set(nodeId("n2"), "silent");
    world.connecting.add(nodeId("n2"));
    world.availability(nodeId("n1"), "drain");
    world.planUntilIdle();
    expect(world.live("web").map(({ nodeId: id }) => id)).toEqual(["n1", undefined]);
    world.presence.set(nodeId("n2"), "ready");
    world.connecting.clear();
    expect(observeHealth(world, "web", 20_000).fewest).toBe(1);
    expect(placesOf(world, "web")).toEqual(["n2"]);
    expectSteadyState(world);
  });

  test("a failing replacement does not block a drain: the old tasks keep running while all replacements retry", () => {
    const world = nodes(2);
    world.availability(nodeId("n2"), "pause");
    world.deploy("web", replicated(3), template());
    world.run(10_000);
    world.availability(nodeId("n2"), "active");
    world.broken.add("web:v1");
    world.availability(nodeId("n1"), "drain");
    expect(observeHealth(world, "web", 20_000).fewest).toBe(3);
    expect(world.live("web")).toHaveLength(6);
    world.broken.clear();
    world.run(60_000);
    expect(placesOf(world, "web")).toEqual(["n2", "n2", "n2"]);
    expectSteadyState(world);
  });

  test("a node drain is not blocked when a replica has a healthy old task and a new task that is not placed yet", () => {
    const world = nodes(2);
    world.deploy("web", replicated(4), placing({ maxPerNode: 2 }), { order: "start-first" });
    world.run(10_000);
    world.lose(nodeId("n2"));
    world.run(2_000);
    // The replacements for n2's tasks fit only on n2. When it returns, each slot has both tasks until one is chosen.
    world.reconnect(nodeId("n2"));
    world.node("n3");
    world.availability(nodeId("n3"), "pause");
    world.availability(nodeId("n1"), "drain");
    world.run(5_000);
    world.availability(nodeId("n3"), "active");
    world.run(20_000);
    expect(placesOf(world, "web").filter((name) => name === "n1")).toEqual([]);
    expectSteadyState(world);
  });

  test("a drain with a deadline keeps tasks that fit nowhere else until the deadline, and then stops them", () => {
    const world = nodes(2, (at) => (at === 1 ? { disk: "ssd" } : {}));
    const onSsd = placing({ constraints: [{ attribute: "node.labels.disk", operator: "==", value: "ssd" }] });
    world.deploy("store", replicated(2), onSsd);
    world.run(10_000);
    const node = world.state.node.get("n1");
    if (node === undefined) expect.fail("no node");
    world.state.node.set("n1", { ...node, availability: "drain", drainUntilMs: world.nowMs + 30_000 });
    world.run(25_000);
    expect(placesOf(world, "store")).toEqual(["n1", "n1"]);
    expect(world.wakeAtMs).toBe(world.state.node.get("n1")?.drainUntilMs ?? 0);
    world.run(10_000);
    expect(placesOf(world, "store")).toEqual([]);
    expect(world.live("store").map(({ waitReason }) => waitReason)).toEqual(
      Array(2).fill("1 node is draining; 1 node lacks label disk=ssd"),
    );
    expectSteadyState(world);
  });

  test("when a drain's deadline has stopped a task, the drain moves no other replica until that task's replacement is healthy", () => {
    const world = nodes(2);
    world.deploy("web", replicated(3), template({ settleMs: 20_000 }));
    world.run(90_000);
    const there = world.live("web");
    const staying = there.find((task) => there.filter(({ nodeId: id }) => id === task.nodeId).length === 1);
    if (staying?.nodeId === undefined) expect.fail("the tasks are not spread over both nodes");
    const crowded = staying.nodeId === nodeId("n1") ? "n2" : "n1";
    const drain = (name: string, forMs: number): void => {
      const node = world.state.node.get(name);
      if (node === undefined) expect.fail("no node");
      world.state.node.set(name, { ...node, availability: "drain", drainUntilMs: world.nowMs + forMs });
    };
    drain(crowded, 4_000);
    world.run(2_000);
    drain(staying.nodeId, 600_000);
    world.run(4_000);
    const onWay = world.live("web").filter(({ slot }) => slot !== staying.slot);
    expect(onWay.some((task) => task.nodeId === staying.nodeId && !isHealthy(world.world(), task))).toBe(true);
    expect(world.live("web").filter(({ slot }) => slot === staying.slot)).toHaveLength(1);
  });

  test("a drain without a deadline stops tasks that fit nowhere else", () => {
    const world = nodes(1);
    world.deploy("web", replicated(3), template());
    world.run(10_000);
    world.availability(nodeId("n1"), "drain");
    world.run(10_000);
    expect(placesOf(world, "web")).toEqual([]);
    expectSteadyState(world);
  });

  test("a draining node that is activated again keeps the tasks that have not moved yet", () => {
    const world = nodes(2);
    world.availability(nodeId("n2"), "pause");
    world.deploy("web", replicated(4), template({ settleMs: 5_000 }));
    world.run(30_000);
    world.availability(nodeId("n2"), "active");
    world.availability(nodeId("n1"), "drain");
    world.run(2_000);
    world.availability(nodeId("n1"), "active");
    world.run(80_000);
    expect(placesOf(world, "web").filter((name) => name === "n1").length).toBeGreaterThanOrEqual(3);
    expect(world.live("web")).toHaveLength(4);
    expect(world.live("web").every(({ waitReason }) => waitReason === undefined)).toBe(true);
    expectSteadyState(world);
  });
});

describe("a rebalance", () => {
  function crowded(update = {}): WorldModel {
    const world = nodes(2);
    world.availability(nodeId("n2"), "pause");
    world.deploy("web", replicated(4), template(), update);
    world.run(10_000);
    world.availability(nodeId("n2"), "active");
    return world;
  }

  test("a rebalance moves tasks one at a time to the planned nodes without reducing healthy tasks, and a second rebalance moves nothing", () => {
    const world = crowded();
    const { moves } = rebalanced(world);
    expect(moves.map(({ task, from, to, why }) => [task, from, to, why])).toEqual([
      ["web.1", "n1", "n2", "tasks of the same version: 3 on n1 (not counting this task), 0 on n2"],
      ["web.2", "n1", "n2", "tasks of the same version: 3 on n1 (not counting this task), 0 on n2"],
    ]);
    expect(progressView(world.world(), "web", false)).toMatchObject({
      done: false,
      message: "2 tasks are still to move",
    });
    expect(observeHealth(world, "web", 20_000)).toEqual({ fewest: 4, most: 1 });
    expect(placesOf(world, "web")).toEqual(["n1", "n1", "n2", "n2"]);
    expect(world.state.service.get("web")?.moves).toBeUndefined();
    expect(progressView(world.world(), "web", false)).toMatchObject({ done: true, ok: true });
    expect(rebalanced(world).moves).toEqual([]);
    expectSteadyState(world);
  });

  test("a rebalance moves a task to the node on which its update has failed, and does not report that rollback again", () => {
    const world = crowded();
    world.broken.add("web:v2");
    world.deploy("web", replicated(4), template({ image: "web:v2" }), {
      failureAction: "rollback",
      order: "start-first",
    });
    world.run(120_000);
    expect(progressView(world.world(), "web", false)).toMatchObject({ state: "rolled_back", ok: false });
    expect(rebalanced(world).moves).toHaveLength(2);
    world.run(30_000);
    expect(placesOf(world, "web")).toEqual(["n1", "n1", "n2", "n2"]);
    expect(progressView(world.world(), "web", false)).toMatchObject({ done: true, ok: true });
    expectSteadyState(world);
  });

  test("a rebalance moves some single-task services to a node that has just joined", () => {
    const world = nodes(1);
    for (const name of ["a", "b", "c", "d"]) world.deploy(name, replicated(1), template());
    world.run(10_000);
    world.node("n2");
    expect(rebalanced(world).moves).toHaveLength(2);
    world.run(20_000);
    expect(["a", "b", "c", "d"].flatMap((name) => placesOf(world, name)).sort()).toEqual(["n1", "n1", "n2", "n2"]);
    expectSteadyState(world);
  });

  test("a rebalance reports why it skips services that have a local volume, are co-located, or are being updated", () => {
    const world = nodes(2);
    world.volume("data");
    world.availability(nodeId("n2"), "pause");
    world.deploy("store", replicated(1), template({ volume: "data" }));
    world.deploy("base", replicated(1), template());
    world.deploy("side", replicated(1), placing({ with: "base" }));
    world.broken.add("sick:1");
    world.deploy("sick", replicated(1), template({ image: "sick:1" }));
    world.run(10_000);
    world.availability(nodeId("n2"), "active");
    expect(Object.fromEntries(rebalanced(world).stays.map(({ service, reason }) => [service, reason]))).toEqual({
      store: "its volume data is on one node's disk",
      side: "it follows base",
      sick: "it is being updated",
    });
  });

  test("a rebalance leaves a task in place when its replacement fails, and does not retry the move", () => {
    const world = crowded();
    rebalanced(world);
    world.broken.add("web:v1");
    world.run(5_000);
    expect(observeHealth(world, "web", 60_000).fewest).toBe(4);
    expect(placesOf(world, "web")).toEqual(["n1", "n1", "n1", "n1"]);
    expect(world.state.service.get("web")?.moves).toBeUndefined();
    expectSteadyState(world);
  });

  test("a rebalance leaves a task in place when its replacement completes and exits", () => {
    const world = nodes(2);
    world.availability(nodeId("n2"), "pause");
    world.deploy("web", replicated(2), template({ restart: UNTIL_DONE }));
    world.run(10_000);
    world.availability(nodeId("n2"), "active");
    rebalanced(world);
    world.planUntilIdle();
    const mover = world.live("web").find(({ nodeId: id }) => id === nodeId("n2"));
    world.status(mover?.id ?? expect.fail("nothing moves"), { state: "complete", exitCode: 0, exhausted: true });
    expect(observeHealth(world, "web", 10_000).fewest).toBe(2);
    expect(placesOf(world, "web")).toEqual(["n1", "n1"]);
    expect(world.state.service.get("web")?.moves).toBeUndefined();
    expectSteadyState(world);
  });

  test("a rebalance cancels its moves when the target node is no longer eligible or the service is updated", () => {
    const world = crowded();
    rebalanced(world);
    world.availability(nodeId("n2"), "pause");
    world.run(5_000);
    expect(world.state.service.get("web")?.moves).toBeUndefined();
    expect(placesOf(world, "web")).toEqual(["n1", "n1", "n1", "n1"]);
    world.availability(nodeId("n2"), "active");
    rebalanced(world);
    world.deploy("web", replicated(4), template({ image: "web:v2" }));
    world.run(40_000);
    expect(world.state.service.get("web")?.moves).toBeUndefined();
    expect(world.state.rollout.get("web")?.state).toBe("completed");
    expectSteadyState(world);
  });

  test("a rebalance keeps its planned moves while the target node has not connected yet, for example after a coordinator restart", () => {
    const world = crowded();
    rebalanced(world);
    for (const name of ["n1", "n2"]) world.presence.delete(nodeId(name));
    world.run(3_000);
    expect(world.state.service.get("web")?.moves).toBeDefined();
    for (const name of ["n1", "n2"]) world.presence.set(nodeId(name), "ready");
    world.run(60_000);
    expect(placesOf(world, "web")).toEqual(["n1", "n1", "n2", "n2"]);
    expectSteadyState(world);
  });

  test("for any placement, a rebalance never reduces healthy tasks, reaches a steady state, and finds no more moves after a few rounds", async () => {
    const service = fc.record({
      replicas: fc.integer({ min: 1, max: 6 }),
      cpus: fc.constantFrom(0, 0.5, 1),
      binpack: fc.boolean(),
    });
    await fc.assert(
      fc.property(
        fc.array(service, { minLength: 1, maxLength: 4 }),
        fc.integer({ min: 1, max: 3 }),
        (services, late) => {
          const world = nodes(2);
          services.forEach(({ replicas, cpus, binpack }, at) => {
            const placement = binpack ? { strategy: "binpack" as const } : {};
            world.deploy(`s${at}`, replicated(replicas), placing(placement, { cpus }));
          });
          world.run(6_000);
          const running = services.map((_, at) => world.running(`s${at}`).length);
          for (let node = 0; node < late; node++) world.node(`late${node}`);
          world.run(6_000);
          rebalanced(world);
          world.run(40_000, () => {
            services.forEach((_, at) => {
              const healthy = world.live(`s${at}`).filter((task) => isHealthy(world.world(), task)).length;
              expect(healthy).toBeGreaterThanOrEqual(running[at] ?? 0);
            });
          });
          expectSteadyState(world);
          // On full nodes, one move frees the resources for the next.
          let again = rebalanced(world).moves;
          for (let round = 0; round < 3 && again.length > 0; round++) {
            world.run(40_000);
            again = rebalanced(world).moves;
          }
          expect(again).toEqual([]);
        },
      ),
      { numRuns: 25 },
    );
  });
});
