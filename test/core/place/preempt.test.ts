// Tests preemption: which tasks are stopped for a task of higher priority, which never are, and that preemption
// terminates.

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { WorldModel } from "#test/fakes/world-model.ts";
import { expectSteadyState, nodeId, nodes, placesOf, placing, replicated, waitReasons } from "./placing.ts";

const urgent = { priority: 500, preempt: true } as const;

function preemptions(world: WorldModel): readonly string[] {
  return world.told
    .filter((line) => line.startsWith("remove") && line.includes("preempted by"))
    .map((line) => line.replace(/ from all routes/, ""));
}

describe("preemption", () => {
  test("preemption stops as few tasks as possible, choosing those with the lowest priority, and records which task displaced them", () => {
    const world = nodes(2);
    world.deploy("batch", replicated(3), placing({ constraints: [on("n1")] }, { cpus: 1 }));
    world.deploy("better", replicated(2), placing({ constraints: [on("n2")], priority: 10 }, { cpus: 2 }));
    world.run(3_000);
    world.deploy("web", replicated(1), placing(urgent, { cpus: 2 }));
    world.run(6_000);
    expect(placesOf(world, "web")).toEqual(["n1"]);
    expect(preemptions(world)).toEqual(["remove batch.3: preempted by web.1 of priority 500"]);
    expect(placesOf(world, "better")).toEqual(["n2", "n2"]);
    expect(placesOf(world, "batch")).toEqual(["n1", "n1"]);
    expect(waitReasons(world, "batch")).toEqual(["1 node lacks 1 CPUs free; 1 node lacks node.hostname=n1"]);
    expectSteadyState(world);
  });

  test("preemption stops one large task rather than two small ones", () => {
    const world = nodes(1);
    world.deploy("small", replicated(2), placing({}, { cpus: 1 }));
    world.deploy("large", replicated(1), placing({}, { cpus: 2 }));
    world.run(3_000);
    world.deploy("web", replicated(1), placing(urgent, { cpus: 2 }));
    world.run(6_000);
    expect(preemptions(world)).toEqual(["remove large.1: preempted by web.1 of priority 500"]);
    expectSteadyState(world);
  });

  test("a high-priority service with preemption disabled stops no other task, but is placed first when resources become free", () => {
    const world = nodes(1);
    world.deploy("batch", replicated(4), placing({}, { cpus: 1 }));
    world.run(3_000);
    world.deploy("web", replicated(1), placing({ priority: 500 }, { cpus: 1 }));
    world.run(6_000);
    expect(waitReasons(world, "web")).toEqual(["1 node lacks 1 CPUs free"]);
    expectSteadyState(world);
    world.scale("batch", 3);
    world.deploy("another", replicated(1), placing({}, { cpus: 1 }));
    world.run(6_000);
    expect(placesOf(world, "web")).toEqual(["n1"]);
    expect(preemptions(world)).toEqual([]);
    expectSteadyState(world);
  });

  test("a task that writes to a volume, or has the same or a higher priority, is never preempted", () => {
    const world = nodes(1);
    world.volume("data");
    const writer = placing({}, { cpus: 1 });
    const mounts = [{ kind: "volume" as const, volume: "data", target: "/data", readOnly: false }];
    world.deploy("store", replicated(1), { ...writer, container: { ...writer.container, mounts } });
    world.deploy("equal", replicated(3), placing({ priority: 500 }, { cpus: 1 }));
    world.run(3_000);
    world.deploy("web", replicated(1), placing(urgent, { cpus: 1 }));
    world.run(6_000);
    expect(waitReasons(world, "web")).toEqual(["1 node lacks 1 CPUs free"]);
    expect(preemptions(world)).toEqual([]);
    expectSteadyState(world);
  });

  test("no task is preempted if that would not free enough resources or if constraints exclude the node", () => {
    const world = nodes(2);
    world.deploy("batch", replicated(8), placing({}, { cpus: 1 }));
    world.run(3_000);
    world.deploy("huge", replicated(1), placing(urgent, { cpus: 5 }));
    world.deploy("elsewhere", replicated(1), placing({ ...urgent, constraints: [on("n3")] }, { cpus: 1 }));
    world.run(6_000);
    expect(preemptions(world)).toEqual([]);
    expectSteadyState(world);
  });

  test("when several new tasks preempt others, no more tasks are stopped than necessary, and the new tasks wait until the preempted ones have stopped", () => {
    const world = nodes(2);
    world.routesGeneration = 1;
    world.deploy("batch", replicated(8), placing({}, { cpus: 1 }));
    world.run(3_000);
    world.deploy("web", replicated(3), placing(urgent, { cpus: 2 }));
    world.planUntilIdle();
    expect(preemptions(world)).toHaveLength(6);
    expect(new Set(waitReasons(world, "web"))).toEqual(
      new Set(["waits for preempted tasks on n1 to stop", "waits for preempted tasks on n2 to stop"]),
    );
    world.run(15_000);
    expect(placesOf(world, "web")).toHaveLength(3);
    expect(preemptions(world)).toHaveLength(6);
    expect(placesOf(world, "batch")).toHaveLength(2);
    expectSteadyState(world);
  });

  test("a task can be preempted to free a host port", () => {
    const world = nodes(1);
    const ports = [{ target: 80, published: { from: 80, to: 80 }, protocol: "tcp", mode: "host" }] as const;
    world.deploy("batch", replicated(1), { ...placing({}), ports });
    world.run(3_000);
    world.deploy("web", replicated(1), { ...placing(urgent), ports });
    world.run(6_000);
    expect(placesOf(world, "web")).toEqual(["n1"]);
    expect(waitReasons(world, "batch")).toEqual(["1 node has port 80/tcp taken by web"]);
    expectSteadyState(world);
  });

  test("a task that keeps failing preempts no other task", () => {
    const world = nodes(1);
    world.broken.add("web:v1");
    const failing = placing(urgent, { cpus: 4 });
    world.deploy("web", replicated(1), { ...failing, restart: { ...failing.restart, maxAttempts: 1 } });
    world.run(3_000);
    world.deploy("batch", replicated(2), placing({}, { cpus: 2 }, "batch:v1"));
    for (const task of world.running("web")) world.status(task.id, { state: "failed", exhausted: true });
    for (const task of world.live("web")) world.status(task.id, { state: "failed", exhausted: true, attempt: 2 });
    world.run(1_500);
    expect(placesOf(world, "batch")).toEqual(["n1", "n1"]);
    world.run(10_000);
    expect(preemptions(world)).toEqual([]);
  });

  test("a preempting task is still placed when the node chosen for it is lost during the preemption", () => {
    const world = nodes(2);
    world.deploy("batch", replicated(8), placing({}, { cpus: 1 }));
    world.run(3_000);
    world.deploy("web", replicated(1), placing(urgent, { cpus: 4 }));
    world.planUntilIdle();
    const [reason = ""] = waitReasons(world, "web");
    world.lose(nodeId(/on (n\d)/.exec(reason)?.[1] ?? ""));
    world.run(20_000);
    expect(placesOf(world, "web")).toHaveLength(1);
    expectSteadyState(world);
  });

  test("for any priorities, preemption reaches a steady state and only stops tasks of lower priority", async () => {
    const service = fc.record({
      replicas: fc.integer({ min: 1, max: 6 }),
      cpus: fc.constantFrom(0.5, 1, 2, 3),
      priority: fc.constantFrom(0, 0, 5, 10, 500),
      preempt: fc.boolean(),
    });
    await fc.assert(
      fc.property(
        fc.array(service, { minLength: 2, maxLength: 6 }),
        fc.integer({ min: 1, max: 4 }),
        (services, count) => {
          const world = nodes(count);
          const priorities = new Map<string, number>();
          for (const [at, { replicas, cpus, priority, preempt }] of services.entries()) {
            priorities.set(`s${at}`, priority);
            world.deploy(
              `s${at}`,
              replicated(replicas),
              placing({ priority, preempt: preempt && priority > 0 }, { cpus }),
            );
            world.run(1_000);
          }
          world.run(20_000);
          expectSteadyState(world);
          for (const line of preemptions(world)) {
            const [, victim = "", winner = ""] = /remove (s\d)\.\d+: preempted by (s\d)\./.exec(line) ?? [];
            expect(priorities.get(winner) ?? 0).toBeGreaterThan(priorities.get(victim) ?? 999);
          }
          expect(preemptions(world).length).toBeLessThanOrEqual(60);
        },
      ),
      { numRuns: 60 },
    );
  }, 60_000);
});

function on(name: string) {
  return { attribute: "node.hostname", operator: "==" as const, value: name };
}
