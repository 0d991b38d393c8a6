// Tests the shutdown of a host. Tasks that can run elsewhere move first, all at once, and the host is notified when it
// may shut down.

import { describe, expect, test } from "vitest";
import { isHealthy } from "#core/facts/services/tasks.ts";
import { shutdownTasksOf } from "#core/plan/tasks/moves.ts";
import { template, type WorldModel } from "#test/fakes/world-model.ts";
import { expectSteadyState, nodeId, nodes, placesOf, placing, replicated } from "../place/placing.ts";

/** Returns the names of the tasks that a host waits for (`moving`) and of those that stop with it (`staying`). */
function leaving(
  world: WorldModel,
  name: string,
): { readonly moving: readonly string[]; readonly staying: readonly string[] } {
  const { moving, staying } = shutdownTasksOf(world.state, nodeId(name));
  const named = (tasks: typeof moving): readonly string[] =>
    tasks.map((task) => `${task.serviceId}.${task.slot}`).sort();
  return { moving: named(moving), staying: named(staying) };
}

/** Advances time until the host waits for no task. Returns the elapsed milliseconds. */
function untilFree(world: WorldModel, name: string, each: () => void = () => undefined): number {
  const startMs = world.nowMs;
  world.planUntilIdle();
  while (leaving(world, name).moving.length > 0) {
    world.run(500, each);
    if (world.nowMs - startMs > 60_000) expect.fail(`n1 waits for ${leaving(world, name).moving.join()}`);
  }
  return world.nowMs - startMs;
}

describe("host shutdown", () => {
  test("a host shutdown waits until the movable tasks run on other nodes, and no service loses healthy tasks in the meantime", () => {
    const world = nodes(3);
    world.deploy("web", replicated(6), template({ settleMs: 3_000 }));
    world.deploy("one", replicated(1), template({ image: "one:v1" }));
    world.run(20_000);
    world.leaving.add(nodeId("n1"));
    world.planUntilIdle();
    expect(leaving(world, "n1").staying).toEqual([]);
    expect(leaving(world, "n1").moving.length).toBeGreaterThanOrEqual(2);
    const fewest = { web: 6, one: 1 };
    const tookMs = untilFree(world, "n1", () => {
      for (const name of ["web", "one"] as const) {
        const healthy = world.live(name).filter((task) => isHealthy(world.world(), task)).length;
        fewest[name] = Math.min(fewest[name], healthy);
      }
    });
    expect(fewest).toEqual({ web: 6, one: 1 });
    // All tasks move at once, although updates replace one task at a time.
    expect(tookMs).toBeLessThan(2 * 3_000);
    expect([...placesOf(world, "web"), ...placesOf(world, "one")]).not.toContain("n1");
    expectSteadyState(world);
  });

  test("when a host shuts down while it is being drained, all its remaining tasks move at once", () => {
    const world = nodes(1);
    world.deploy("web", replicated(3), template({ settleMs: 3_000 }));
    world.run(20_000);
    world.node("n2");
    world.availability(nodeId("n1"), "drain");
    world.planUntilIdle();
    expect(leaving(world, "n1").moving).toHaveLength(1);
    world.leaving.add(nodeId("n1"));
    world.planUntilIdle();
    expect(leaving(world, "n1").moving).toHaveLength(3);
    world.run(20_000);
    expectSteadyState(world);
  });

  test("a host shutdown does not wait for tasks with local data, global tasks, or tasks that fit nowhere else", () => {
    const world = nodes(2, (at) => (at === 1 ? { disk: "ssd" } : {}));
    world.volume("data");
    const onSsd = { constraints: [{ attribute: "node.labels.disk", operator: "==", value: "ssd" }] } as const;
    world.deploy("store", replicated(1), { ...template({ volume: "data" }), placement: placing(onSsd).placement });
    world.deploy("fast", replicated(1), placing(onSsd, {}, "fast:v1"));
    world.deploy("agent", { kind: "global" }, template({ image: "agent:v1" }));
    world.run(10_000);
    const before = [...world.state.task.values()];
    world.leaving.add(nodeId("n1"));
    world.run(10_000);
    expect(leaving(world, "n1")).toEqual({ moving: [], staying: ["agent.0", "fast.1", "store.1"] });
    // The tasks must run there again when the host is back, with or without a coordinator.
    expect([...world.state.task.values()]).toEqual(before);
    expectSteadyState(world);
  });

  test("a host that is shutting down gets no new tasks, not even those of a global service", () => {
    const world = nodes(2);
    world.leaving.add(nodeId("n1"));
    world.deploy("web", replicated(2), template());
    world.deploy("agent", { kind: "global" }, template({ image: "agent:v1" }));
    world.run(5_000);
    expect(placesOf(world, "web")).toEqual(["n2", "n2"]);
    expect(placesOf(world, "agent")).toEqual(["n2"]);
    world.reconnect(nodeId("n1"));
    world.run(5_000);
    expect(placesOf(world, "agent")).toEqual(["n1", "n2"]);
  });

  test("when a task's replacement fails during a host shutdown, the shutdown stops waiting for the replacement and the original task keeps running", () => {
    const world = nodes(2);
    world.deploy("web", replicated(2), template());
    world.run(10_000);
    world.broken.add("web:v1");
    world.leaving.add(nodeId("n1"));
    world.run(10_000);
    expect(leaving(world, "n1")).toEqual({ moving: [], staying: expect.arrayContaining([expect.any(String)]) });
    expect(placesOf(world, "web")).toEqual(["n1", "n2"]);
  });

  test("a host that powers off before its tasks have moved is treated as lost, and no task is replaced twice", () => {
    const world = nodes(2);
    world.deploy("web", replicated(2), template({ settleMs: 10_000 }));
    world.run(30_000);
    world.leaving.add(nodeId("n1"));
    world.run(2_000);
    world.presence.set(nodeId("n1"), "silent");
    world.run(5_000);
    expect(world.live("web")).toHaveLength(3);
    world.lose(nodeId("n1"));
    world.run(90_000);
    expect(placesOf(world, "web")).toEqual(["n2", "n2"]);
    expect(world.live("web")).toHaveLength(2);
    world.reconnect(nodeId("n1"));
    world.run(10_000);
    expect(world.live("web")).toHaveLength(2);
    expectSteadyState(world);
  });
});
