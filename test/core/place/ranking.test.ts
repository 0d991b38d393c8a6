// Tests the ranking of eligible nodes: spread preferences level by level, placement strategies, and earlier failures.

import { describe, expect, test } from "vitest";
import { planRebalance } from "#core/place/rebalance.ts";
import { template, type WorldModel } from "#test/fakes/world-model.ts";
import { expectSteadyState, nodeId, nodes, placesOf, placing, replicated } from "./placing.ts";

describe("spread preferences over several levels", () => {
  const zoneAndRack = { spreadOver: ["node.labels.zone", "node.labels.rack"] };

  test("spread preferences balance zones first and then the racks within each zone, even if rack names repeat across zones", () => {
    // Zone a has racks 1 and 2. Zone b has only rack 1, with three nodes.
    const labels = [
      { zone: "a", rack: "1" },
      { zone: "a", rack: "1" },
      { zone: "a", rack: "2" },
      { zone: "b", rack: "1" },
      { zone: "b", rack: "1" },
      { zone: "b", rack: "1" },
    ];
    const world = nodes(6, (at) => labels[at - 1] ?? {});
    world.deploy("web", replicated(8), placing(zoneAndRack));
    world.run(3_000);
    const places = placesOf(world, "web");
    const inZone = (zone: string): number =>
      places.filter((name) => world.state.node.get(name)?.labels["zone"] === zone).length;
    expect([inZone("a"), inZone("b")]).toEqual([4, 4]);
    expect(places.filter((name) => name === "n3")).toHaveLength(2);
    expect(places.filter((name) => name === "n1" || name === "n2")).toHaveLength(2);
    expectSteadyState(world);
  });

  test("when one zone is full, the remaining tasks are placed in another zone", () => {
    const world = nodes(3, (at) => ({ zone: at === 1 ? "a" : "b" }));
    world.deploy("web", replicated(10), placing(zoneAndRack, { cpus: 1 }));
    world.run(3_000);
    const places = placesOf(world, "web");
    expect(places.filter((name) => name === "n1")).toHaveLength(4);
    expect(places).toHaveLength(10);
    expectSteadyState(world);
  });

  test("when tasks are spread over a label, nodes without that label form their own group, separate from nodes where it is empty", () => {
    const world = nodes(3, (at) => (at === 1 ? {} : at === 2 ? { zone: "" } : { zone: "a" }));
    world.deploy("web", replicated(6), placing({ spreadOver: ["node.labels.zone"] }));
    world.run(3_000);
    expect(placesOf(world, "web")).toEqual(["n1", "n1", "n2", "n2", "n3", "n3"]);
    expectSteadyState(world);
  });
});

describe("strategies", () => {
  test("the binpack strategy fills one node before it uses the next", () => {
    const world = nodes(3);
    world.deploy("web", replicated(6), placing({ strategy: "binpack" }, { cpus: 1 }));
    world.run(3_000);
    expect(placesOf(world, "web")).toEqual(["n1", "n1", "n1", "n1", "n2", "n2"]);
    expectSteadyState(world);
  });

  test("binpack prefers the node with the most reservations, but avoids a node with high measured CPU load", () => {
    const world = nodes(3);
    world.deploy("base", replicated(1), placing({ constraints: [on("n2")] }, { cpus: 2 }));
    world.run(2_000);
    world.deploy("web", replicated(1), placing({ strategy: "binpack" }, { cpus: 1 }));
    world.run(2_000);
    expect(placesOf(world, "web")).toEqual(["n2"]);
    const figures = { memoryUsedBytes: 0, diskFreeBytes: 1, diskTotalBytes: 1 };
    world.measured.set(nodeId("n2"), { ...figures, cpuFraction: 0.95 });
    world.deploy("other", replicated(1), placing({ strategy: "binpack" }, { cpus: 1 }));
    world.run(2_000);
    expect(placesOf(world, "other")).toEqual(["n1"]);
    expectSteadyState(world);
  });

  test("among otherwise equal nodes, the spread strategy chooses the one with the lowest measured CPU load", () => {
    const world = nodes(2);
    const figures = { memoryUsedBytes: 0, diskFreeBytes: 1, diskTotalBytes: 1 };
    world.measured.set(nodeId("n1"), { ...figures, cpuFraction: 0.6 });
    world.deploy("web", replicated(1), template());
    world.run(2_000);
    expect(placesOf(world, "web")).toEqual(["n2"]);
    expectSteadyState(world);
  });
});

test("among otherwise equal nodes, the spread strategy chooses the one with the most measured free memory", () => {
  const world = nodes(2);
  const figures = { cpuFraction: 0, diskFreeBytes: 1, diskTotalBytes: 1 };
  world.measured.set(nodeId("n1"), { ...figures, memoryUsedBytes: 7_000_000_000 });
  world.deploy("web", replicated(1), template());
  world.run(2_000);
  expect(placesOf(world, "web")).toEqual(["n2"]);
  expectSteadyState(world);
});

describe("flapping nodes", () => {
  test("when a node is lost twice within ten minutes, the scheduler prefers stable nodes for the next ten minutes", () => {
    const world = nodes(2);
    loseTwice(world, "n1");
    world.deploy("web", replicated(1), template());
    world.deploy("packed", replicated(1), placing({ strategy: "binpack" }));
    world.run(3_000);
    expect([placesOf(world, "web"), placesOf(world, "packed")]).toEqual([["n2"], ["n2"]]);
    world.nowMs += 600_000;
    world.deploy("later", replicated(1), template());
    world.run(3_000);
    expect(placesOf(world, "later")).toEqual(["n1"]);
    expectSteadyState(world);
  });

  test("when all nodes are flapping, a service is still spread over them", () => {
    const world = nodes(3);
    for (const name of ["n1", "n2", "n3"]) loseTwice(world, name);
    world.deploy("web", replicated(3), template());
    world.run(3_000);
    expect(placesOf(world, "web")).toEqual(["n1", "n2", "n3"]);
    expectSteadyState(world);
  });

  test("flapping nodes still get their share of a service's tasks, so that not all replicas run on the only stable node", () => {
    const world = nodes(4);
    for (const name of ["n1", "n2", "n3"]) loseTwice(world, name);
    world.deploy("web", replicated(4), template());
    world.run(3_000);
    expect(placesOf(world, "web")).toEqual(["n1", "n2", "n3", "n4"]);
    expectSteadyState(world);
  });

  test("a rebalance does not move tasks off a node just because that node was recently lost several times", () => {
    const world = nodes(2);
    world.deploy("web", replicated(1), template());
    world.run(3_000);
    loseTwice(world, "n1");
    expect(planRebalance(world.world(), world.nowMs).moves).toEqual([]);
    expectSteadyState(world);
  });
});

test("after a service version fails several times on a node, the scheduler avoids that node for the version's tasks until the failures are cleared", () => {
  const world = nodes(2);
  world.deploy("web", replicated(1), template());
  world.run(2_000);
  const [task] = world.running("web");
  if (task === undefined) expect.fail("no task");
  expect(task.nodeId).toBe("n1");
  world.status(task.id, { attempt: 4, healthy: true });
  world.scale("web", 3);
  world.run(3_000);
  expect(placesOf(world, "web")).toEqual(["n1", "n2", "n2"]);
  // Clear the failures, as if they had expired.
  world.status(task.id, { attempt: 1 });
  world.scale("web", 4);
  world.run(3_000);
  expect(placesOf(world, "web")).toEqual(["n1", "n1", "n2", "n2"]);
  expectSteadyState(world);
});

test("when a task has just failed on a node, the scheduler avoids that node for a replacement of the same version, even with binpack", () => {
  const world = nodes(2);
  const binpacked = placing({ strategy: "binpack" });
  world.deploy("web", replicated(1), { ...binpacked, restart: { ...binpacked.restart, maxAttempts: 1 } });
  world.run(2_000);
  expect(placesOf(world, "web")).toEqual(["n1"]);
  const [task] = world.running("web");
  if (task === undefined) expect.fail("no task");
  world.status(task.id, { state: "failed", exhausted: true, attempt: 2, reason: "exit code 1" });
  world.run(6_000);
  expect(placesOf(world, "web")).toEqual(["n2"]);
  expectSteadyState(world);
});

function loseTwice(world: WorldModel, name: string): void {
  for (let loss = 0; loss < 2; loss++) {
    world.lose(nodeId(name));
    world.reconnect(nodeId(name));
  }
}

function on(name: string) {
  return { attribute: "node.hostname", operator: "==" as const, value: name };
}
