// A host that shuts down: what can run elsewhere moves there first, all at once, and the host is told when it may go down.

import { describe, expect, test } from "vitest";
import { leavingTasks } from "../../../src/core/plan/moves.ts";
import { isHealthy } from "../../../src/core/facts/tasks.ts";
import { template, type WorldModel } from "../../fakes/world-model.ts";
import { expectRest, nodeId, nodes, placesOf, placing, replicated } from "../place/placing.ts";

/** Names of tasks that a host waits for, and of those that stop with it. */
function leaving(
  world: WorldModel,
  name: string,
): { readonly moving: readonly string[]; readonly staying: readonly string[] } {
  const { moving, staying } = leavingTasks(world.state, nodeId(name));
  const named = (tasks: typeof moving): readonly string[] =>
    tasks.map((task) => `${task.serviceId}.${task.slot}`).sort();
  return { moving: named(moving), staying: named(staying) };
}

/** Time goes by until the host waits for nothing. Gives how long, in milliseconds. */
function untilFree(world: WorldModel, name: string, each: () => void = () => undefined): number {
  const startMs = world.nowMs;
  world.rest();
  while (leaving(world, name).moving.length > 0) {
    world.run(500, each);
    if (world.nowMs - startMs > 60_000) expect.fail(`n1 waits for ${leaving(world, name).moving.join()}`);
  }
  return world.nowMs - startMs;
}

describe("a host that shuts down", () => {
  test("waits until all that can run elsewhere does, and no service has a healthy task less meanwhile", () => {
    const world = nodes(3);
    world.deploy("web", replicated(6), template({ settleMs: 3_000 }));
    world.deploy("one", replicated(1), template({ image: "one:v1" }));
    world.run(20_000);
    world.leaving.add(nodeId("n1"));
    world.rest();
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
    // all at once, though updates change one task at a time
    expect(tookMs).toBeLessThan(2 * 3_000);
    expect([...placesOf(world, "web"), ...placesOf(world, "one")]).not.toContain("n1");
    expectRest(world);
  });

  test("during a drain moves its remaining tasks at once", () => {
    const world = nodes(1);
    world.deploy("web", replicated(3), template({ settleMs: 3_000 }));
    world.run(20_000);
    world.node("n2");
    world.availability(nodeId("n1"), "drain");
    world.rest();
    expect(leaving(world, "n1").moving).toHaveLength(1);
    world.leaving.add(nodeId("n1"));
    world.rest();
    expect(leaving(world, "n1").moving).toHaveLength(3);
    world.run(20_000);
    expectRest(world);
  });

  test("waits neither for tasks whose data it has, nor for those that are one to a node, nor for what fits nowhere else", () => {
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
    // they are to run there when the host is back, with or without a coordinator
    expect([...world.state.task.values()]).toEqual(before);
    expectRest(world);
  });

  test("gets nothing new, also no task of a service with one on each node", () => {
    const world = nodes(2);
    world.leaving.add(nodeId("n1"));
    world.deploy("web", replicated(2), template());
    world.deploy("agent", { kind: "global" }, template({ image: "agent:v1" }));
    world.run(5_000);
    expect(placesOf(world, "web")).toEqual(["n2", "n2"]);
    expect(placesOf(world, "agent")).toEqual(["n2"]);
    world.comeBack(nodeId("n1"));
    world.run(5_000);
    expect(placesOf(world, "agent")).toEqual(["n1", "n2"]);
  });

  test("does not wait for a task whose replacement fails, and that goes on until the end", () => {
    const world = nodes(2);
    world.deploy("web", replicated(2), template());
    world.run(10_000);
    world.broken.add("web:v1");
    world.leaving.add(nodeId("n1"));
    world.run(10_000);
    expect(leaving(world, "n1")).toEqual({ moving: [], staying: expect.arrayContaining([expect.any(String)]) });
    expect(placesOf(world, "web")).toEqual(["n1", "n2"]);
  });

  test("that is off before all has moved is like a lost one: what is on its way goes on, and nothing is made twice", () => {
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
    world.comeBack(nodeId("n1"));
    world.run(10_000);
    expect(world.live("web")).toHaveLength(2);
    expectRest(world);
  });
});
