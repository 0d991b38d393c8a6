// Tests affinity and anti-affinity between services, and co-location of slots with those of another service
// (x-davit.with).

import { describe, expect, test } from "vitest";
import { planRebalance } from "#core/place/rebalance.ts";
import { template } from "#test/fakes/world-model.ts";
import { expectSteadyState, nodeId, nodes, placeOf, placesOf, placing, replicated, waitReasons } from "./placing.ts";

const near = (service: string, required: boolean) => ({ affinity: [{ service, required }] });
const apart = (service: string, required: boolean) => ({ antiAffinity: [{ service, required }] });

describe("affinity", () => {
  test("with required affinity to another service, tasks wait for that service's first task and are placed only on that service's nodes", () => {
    const world = nodes(3);
    world.deploy("web", replicated(2), placing(near("cache", true)));
    world.run(2_000);
    expect(waitReasons(world, "web")).toEqual(["3 nodes have no task of cache", "3 nodes have no task of cache"]);
    world.deploy("cache", replicated(1), placing({ constraints: [on("n3")] }));
    world.run(3_000);
    expect(placesOf(world, "web")).toEqual(["n3", "n3"]);
    expectSteadyState(world);
  });

  test("preferred affinity takes precedence over spreading tasks evenly, and tasks use another node when the preferred one is full", () => {
    const world = nodes(3);
    world.deploy("cache", replicated(1), placing({ constraints: [on("n2")] }));
    world.run(2_000);
    world.deploy("web", replicated(5), placing(near("cache", false), { cpus: 1 }));
    world.run(3_000);
    expect(placesOf(world, "web")).toEqual(["n1", "n2", "n2", "n2", "n2"]);
    expectSteadyState(world);
  });

  test("when a service requires affinity to itself, its first task is placed anywhere and the other tasks on the same node", () => {
    const world = nodes(3);
    world.deploy("web", replicated(3), placing(near("web", true)));
    world.run(3_000);
    expect(new Set(placesOf(world, "web")).size).toBe(1);
    expectSteadyState(world);
  });

  test("tasks with required affinity to their own service move together when their node is lost or drained", () => {
    const world = nodes(3);
    world.deploy("web", replicated(2), placing(near("web", true)));
    world.run(3_000);
    world.lose(nodeId("n1"));
    world.run(3_000);
    expect(placesOf(world, "web")).toEqual(["n2", "n2"]);
    world.availability(nodeId("n2"), "drain");
    world.run(5_000, () => expect(placesOf(world, "web").length).toBeGreaterThan(1));
    expect(placesOf(world, "web")).toEqual(["n3", "n3"]);
    expectSteadyState(world);
  });

  test("services whose required affinities form a cycle are all placed on one node", () => {
    const world = nodes(3);
    world.deploy("busy", replicated(1), template());
    world.deploy("web", replicated(2), placing(near("cache", true)));
    world.deploy("cache", replicated(2), placing(near("queue", true)));
    world.run(2_000);
    expect(waitReasons(world, "web")).toHaveLength(2);
    world.deploy("queue", replicated(1), placing(near("web", true)));
    world.run(5_000);
    const places = ["web", "cache", "queue"].flatMap((name) => placesOf(world, name));
    expect([places.length, new Set(places).size]).toEqual([5, 1]);
    expectSteadyState(world);
  });

  test.each(["by an earlier plan", "by the same plan"])(
    "a task that is being stopped does not satisfy another task's affinity rule (case: stopped %s)",
    (when) => {
      const world = nodes(2);
      world.routesGeneration = 1;
      world.deploy("cache", replicated(1), template());
      world.run(2_000);
      world.scale("cache", 0);
      if (when === "by an earlier plan") world.plan();
      world.deploy("web", replicated(1), placing(near("cache", true)));
      world.planUntilIdle();
      expect(waitReasons(world, "web")).toEqual(["2 nodes have no task of cache"]);
    },
  );
});

describe("anti-affinity", () => {
  test("required anti-affinity keeps two services apart, whichever of them declares it", () => {
    const world = nodes(2);
    world.deploy("noisy", replicated(1), placing({ ...apart("web", true), constraints: [on("n1")] }));
    world.run(2_000);
    world.deploy("web", replicated(2), template());
    world.run(3_000);
    expect(placesOf(world, "web")).toEqual(["n2", "n2"]);
    world.deploy("late", replicated(1), placing({ ...apart("web", true), constraints: [on("n2")] }));
    world.run(3_000);
    expect(waitReasons(world, "late")).toEqual([
      "1 node lacks node.hostname=n2; 1 node runs web, which anti-affinity excludes",
    ]);
    expectSteadyState(world);
  });

  test("a task blocked by another service's anti-affinity names that service in its wait reason", () => {
    const world = nodes(1);
    world.deploy("noisy", replicated(1), placing(apart("web", true)));
    world.run(2_000);
    world.deploy("web", replicated(1), template());
    world.run(2_000);
    expect(waitReasons(world, "web")).toEqual(["1 node runs noisy, which anti-affinity excludes"]);
    expectSteadyState(world);
  });

  test("when a service requires anti-affinity to itself, each node gets one task and the extra task waits", () => {
    const world = nodes(2);
    world.deploy("web", replicated(3), placing(apart("web", true)));
    world.run(3_000);
    expect(placesOf(world, "web")).toEqual(["n1", "n2"]);
    expect(waitReasons(world, "web")).toEqual(["2 nodes run web, which anti-affinity excludes"]);
    expectSteadyState(world);
  });

  test("preferred anti-affinity is ignored when the task fits on no other node", () => {
    const world = nodes(2);
    world.deploy("noisy", replicated(1), placing({ constraints: [on("n1")] }));
    world.run(2_000);
    world.deploy("web", replicated(3), placing(apart("noisy", false), { cpus: 2 }));
    world.run(3_000);
    expect(placesOf(world, "web")).toEqual(["n1", "n2", "n2"]);
    expectSteadyState(world);
  });
});

describe("scarce nodes of services with anti-affinity", () => {
  const onSecond = placing({ constraints: [on("n2")] });

  test.each(["backup", "db"])(
    "with anti-affinity between two services, the unconstrained one avoids the only node that the other can use (rule declared by: %s)",
    (sayer) => {
      const world = nodes(3);
      const [mine, other] = sayer === "backup" ? [apart("db", true), {}] : [{}, apart("backup", true)];
      world.deploy("backup", replicated(4), placing(mine));
      world.deploy("db", replicated(2), placing({ ...other, constraints: [on("n2")] }));
      world.run(4_000);
      expect(placesOf(world, "backup")).toEqual(["n1", "n1", "n3", "n3"]);
      expect(placesOf(world, "db")).toEqual(["n2", "n2"]);
      expectSteadyState(world);
    },
  );

  test("with anti-affinity, the only node that a service can use is kept free for it, even while the service waits for a dependency", () => {
    const world = nodes(2);
    const first = { service: "schema", condition: "service_healthy", required: true, restart: false } as const;
    world.broken.add("schema:v1");
    world.deploy("schema", replicated(1), template({ image: "schema:v1" }));
    world.deploy("backup", replicated(2), placing(apart("db", true)));
    world.deploy("db", replicated(1), onSecond, {}, {}, [first]);
    world.run(4_000);
    expect(placesOf(world, "backup")).toEqual(["n1", "n1"]);
    expect(waitReasons(world, "db")).toEqual(["waiting for its dependency schema: none of its tasks is healthy yet"]);
    world.broken.clear();
    world.run(20_000);
    expect(placesOf(world, "db")).toEqual(["n2"]);
    expectSteadyState(world);
  });

  test.each([
    ["a limit for each node", placing({ maxPerNode: 1 })],
    ["one task per node, by anti-affinity to itself", placing(apart("db", true))],
  ])(
    "anti-affinity leaves enough nodes free for a service that needs a separate node per task (case: the service has %s)",
    (_how, db) => {
      const world = nodes(5);
      world.deploy("backup", replicated(5), placing(apart("db", true)));
      world.deploy("db", replicated(3), db);
      world.run(4_000);
      expect(new Set(placesOf(world, "backup")).size).toBe(2);
      expect(new Set(placesOf(world, "db")).size).toBe(3);
      expectSteadyState(world);
    },
  );

  test("a service with anti-affinity to a global service avoids the nodes that the global service can use, if other nodes are available", () => {
    const world = nodes(3, (at) => (at === 3 ? {} : { disk: "ssd" }));
    world.deploy("batch", replicated(2), placing(apart("store", true)));
    world.deploy(
      "store",
      { kind: "global" },
      placing({ constraints: [{ attribute: "node.labels.disk", operator: "==", value: "ssd" }] }),
    );
    world.run(4_000);
    expect(placesOf(world, "batch")).toEqual(["n3", "n3"]);
    expect(placesOf(world, "store")).toEqual(["n1", "n2"]);
    expectSteadyState(world);
  });

  test("when two services with anti-affinity fit only on the same node, one is placed there, and the other reports anti-affinity as its reason for waiting", () => {
    const world = nodes(2);
    world.deploy("backup", replicated(1), placing({ ...apart("db", true), constraints: [on("n2")] }));
    world.deploy("db", replicated(1), onSecond);
    world.run(3_000);
    expect(placesOf(world, "backup")).toEqual(["n2"]);
    expect(waitReasons(world, "db")).toEqual([
      "1 node lacks node.hostname=n2; 1 node runs backup, which anti-affinity excludes",
    ]);
    expectSteadyState(world);
  });

  test("a rebalance moves a task away when its anti-affinity blocks the only node that a newer service can use", () => {
    const world = nodes(2);
    world.deploy("backup", replicated(2), placing(apart("db", true)));
    world.run(10_000);
    world.deploy("db", replicated(1), onSecond);
    world.run(3_000);
    expect(waitReasons(world, "db")).toHaveLength(1);
    const { moves } = planRebalance(world.world(), world.nowMs);
    expect(moves.map(({ nodeId: to, reason: why }) => [to, why])).toEqual([
      ["n1", "services without another node: 1 on n2 (not counting this task), 0 on n1"],
    ]);
  });
});

describe("x-davit.with", () => {
  test("with x-davit.with, each replica is placed next to the other service's replica of the same number, and waits if there is none", () => {
    const world = nodes(3);
    world.deploy("side", replicated(4), placing({ with: "web" }));
    world.run(2_000);
    expect(new Set(waitReasons(world, "side"))).toEqual(new Set(["it must run next to web, which does not exist"]));
    world.deploy("web", replicated(3), template({ image: "web:v1" }));
    world.run(4_000);
    for (const slot of [1, 2, 3]) expect(placeOf(world, "side", slot)).toBe(placeOf(world, "web", slot));
    expect(waitReasons(world, "side")).toEqual(["it must run next to web.4, and web has only 3 replicas"]);
    expectSteadyState(world);
  });

  test("when a task must run next to another task but does not fit on that node, its wait reason names the node and the missing resource", () => {
    const world = nodes(2);
    world.deploy("web", replicated(1), placing({}, { cpus: 3 }));
    world.run(2_000);
    world.deploy("side", replicated(1), placing({ with: "web" }, { cpus: 2 }));
    world.run(2_000);
    expect(waitReasons(world, "side")).toEqual(["n1, where web.1 is, lacks 2 CPUs free"]);
    expectSteadyState(world);
  });

  test("two tasks that must run on the same node move off a draining node together, and every replica keeps a running task", () => {
    const world = nodes(3);
    world.deploy("side", replicated(2), placing({ with: "web" }, {}, "side:v1"));
    world.deploy("web", replicated(2), template());
    world.run(6_000);
    const emptied = placeOf(world, "web", 1);
    world.availability(nodeId(emptied), "drain");
    let least = 2;
    world.run(15_000, () => {
      least = Math.min(least, new Set(world.running("side").map((task) => task.slot)).size);
    });
    expect(least).toBe(2);
    for (const slot of [1, 2]) {
      expect(placeOf(world, "web", slot)).not.toBe(emptied);
      expect(placeOf(world, "side", slot)).toBe(placeOf(world, "web", slot));
    }
    expect(world.told.some((line) => line.includes("side.1") && line.includes("now"))).toBe(true);
    expectSteadyState(world);
  });

  test("co-located tasks of a lost node are replaced together on one node", () => {
    const world = nodes(3);
    world.deploy("side", replicated(2), placing({ with: "web" }));
    world.deploy("web", replicated(2), template());
    world.run(6_000);
    world.lose(nodeId(placeOf(world, "web", 1)));
    world.run(5_000);
    expect(placeOf(world, "side", 1)).toBe(placeOf(world, "web", 1));
    expect(placeOf(world, "web", 1)).not.toBe("nowhere");
    expectSteadyState(world);
  });

  test.each(["start-first", "stop-first"] as const)(
    "co-located tasks stay together when either service is updated (%s)",
    (order) => {
      const world = nodes(3);
      world.deploy("side", replicated(3), placing({ with: "web" }), { order });
      world.deploy("web", replicated(3), template(), { order });
      world.run(8_000);
      world.deploy("web", replicated(3), template({ image: "web:v2" }), { order });
      world.run(60_000);
      world.deploy("side", replicated(3), placing({ with: "web" }, {}, "side:v2"), { order });
      world.run(60_000);
      for (const slot of [1, 2, 3]) expect(placeOf(world, "side", slot)).toBe(placeOf(world, "web", slot));
      expect(world.state.rollout.get("side")?.state).toBe("completed");
      expectSteadyState(world);
    },
  );
});

function on(name: string) {
  return { attribute: "node.hostname", operator: "==" as const, value: name };
}
