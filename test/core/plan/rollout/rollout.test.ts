// Tests rollouts when tasks fail, fit on no node, or lose their node. Each test ends by checking that planning again
// changes nothing.

import { describe, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { rollbackService } from "#core/commands/services/services.ts";
import { applyChanges } from "#core/model/world.ts";
import { updateStatusOf } from "#core/plan/rollout/rollout.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";
import { ON_SSD, one, running, three, versions } from "./rollout-fixtures.ts";

function stateOf(world: WorldModel): string | undefined {
  return world.state.rollout.get("web")?.state;
}

describe("a first deploy", () => {
  test("a first deploy has no update status, and its version becomes stable after the monitor period", () => {
    const world = running();
    expect(updateStatusOf(world.state.rollout.get("web"))).toBeUndefined();
    expect(world.state.serviceVersion.get("web/1")?.stable).toBe(true);
    expect(world.plan()).toEqual([]);
  });

  test("a first deploy of a broken image keeps retrying and completes once the image is fixed", () => {
    const world = new WorldModel();
    world.node("n1");
    world.broken.add("web:v1");
    world.deploy("web", three, template());
    world.run(20_000);
    expect(stateOf(world)).toBe("updating");
    world.broken.clear();
    world.run(20_000);
    expect(stateOf(world)).toBe("completed");
    expect(world.plan()).toEqual([]);
  });
});

describe("a failed version", () => {
  test("while a failed rollout is paused, missing tasks are created from the previous version, not from the failed one", () => {
    const world = running();
    world.deploy("web", three, template({ image: "web:v2" }), { parallelism: 2 });
    world.planUntilIdle();
    world.broken.add("web:v2");
    world.run(5_000);
    expect(stateOf(world)).toBe("paused");
    for (const task of world.live("web")) if (task.specVersion === 2) world.status(task.id, { exhausted: true });
    world.run(20_000);
    expect(versions(world)).toEqual([1, 1, 1]);
    expect(stateOf(world)).toBe("paused");
    expect(world.plan()).toEqual([]);
  });

  test("when a node is drained, a task of a failed service version is taken off that node without being repeatedly created and removed", () => {
    const world = running();
    world.deploy("web", three, template({ image: "web:v2" }));
    world.run(1_000);
    world.broken.add("web:v2");
    world.run(15_000);
    expect(stateOf(world)).toBe("paused");
    const failed = world.live("web").find((task) => task.specVersion === 2);
    world.availability(failed?.nodeId ?? asId("n1"), "drain");
    world.run(10_000);
    expect(world.running("web").every((task) => task.nodeId !== failed?.nodeId)).toBe(true);
    expect(world.plan()).toEqual([]);
  });

  test("an automatic rollback returns to the last stable version and skips versions that were never stable", () => {
    const world = running();
    for (const image of ["web:v2", "web:v3"]) world.broken.add(image);
    world.deploy("web", three, template({ image: "web:v2" }));
    world.run(3_000);
    world.deploy("web", three, template({ image: "web:v3" }), { failureAction: "rollback" });
    world.run(30_000);
    expect(world.state.service.get("web")?.version).toBe(1);
    expect(stateOf(world)).toBe("rolled_back");
    expect(updateStatusOf(world.state.rollout.get("web"))?.state).toBe("rollback_completed");
    expect(versions(world)).toEqual([1, 1, 1]);
    expect(world.plan()).toEqual([]);
  });

  test("an automatic rollback does not return to a version that the user has rolled back", () => {
    const world = running();
    world.deploy("web", three, template({ image: "web:v2" }));
    world.run(30_000);
    applyChanges(world.state, rollbackService({ ref: "web" })(world.state, commandContext(world.nowMs)).changes);
    world.run(30_000);
    world.broken.add("web:v3");
    world.deploy("web", three, template({ image: "web:v3" }), { failureAction: "rollback" });
    world.run(30_000);
    expect([stateOf(world), versions(world)]).toEqual(["rolled_back", [1, 1, 1]]);
  });

  test("when a rollback fails, it pauses instead of being rolled back in turn", () => {
    const world = running();
    world.broken.add("web:v2").add("web:v1");
    world.deploy("web", three, template({ image: "web:v2" }), { failureAction: "rollback", parallelism: 0 });
    world.run(30_000);
    expect(stateOf(world)).toBe("rollback_paused");
    expect(world.told.filter((line) => line.startsWith("roll web back")).length).toBe(1);
    expect(world.plan()).toEqual([]);
  });

  test("a version does not become stable if a user resumes its update and none of its tasks works", () => {
    const world = running(one);
    world.broken.add("web:v2");
    world.deploy("web", one, template({ image: "web:v2" }));
    world.run(30_000);
    world.requestRollout("web", "resume");
    world.run(30_000);
    expect(world.state.rollout.get("web")?.state).toBe("completed");
    expect(world.state.serviceVersion.get("web/2")?.stable).toBe(false);
  });

  test("a rollback to a version whose task keeps failing does not mark that version as stable", () => {
    const world = running(one);
    world.broken.add("web:v2");
    world.deploy("web", one, template({ image: "web:v2" }));
    world.run(30_000);
    world.deploy("web", one, template({ image: "web:v3", placement: ON_SSD }));
    world.run(30_000);
    world.rollBack("web", 2);
    world.run(30_000);
    expect(world.state.rollout.get("web")).toMatchObject({ state: "rolled_back", unhealthyCount: 1 });
    expect(world.state.serviceVersion.get("web/2")?.stable).toBe(false);
    expect(world.plan()).toEqual([]);
  });

  test("a host reboot during the monitor period does not count as a failure of the new version", () => {
    const world = running();
    world.deploy("web", three, template({ image: "web:v2" }), { failureAction: "rollback", parallelism: 0 });
    world.run(4_000);
    expect(stateOf(world)).toBe("watching");
    const [task] = world.running("web");
    if (task === undefined) expect.fail("no task");
    world.status(task.id, { state: "failed", reason: "the host rebooted", interrupted: 1 });
    world.planUntilIdle();
    world.status(task.id, { state: "running", attempt: 2, reason: "", interrupted: 1, healthy: true });
    world.run(10_000);
    expect(stateOf(world)).toBe("completed");
    expect(world.plan()).toEqual([]);
  });

  test("when a forced restart fails, it pauses, because there is no other version to roll back to", () => {
    const world = running();
    const service = world.state.service.get("web");
    if (service === undefined) expect.fail("no service");
    world.deploy("web", three, template({ image: "web:v2" }), { failureAction: "rollback" });
    world.run(30_000);
    const updated = world.state.service.get("web") ?? service;
    world.broken.add("web:v2");
    world.state.service.set("web", { ...updated, forceUpdateCount: updated.forceUpdateCount + 1 });
    world.run(20_000);
    expect(stateOf(world)).toBe("paused");
    expect(world.state.service.get("web")?.version).toBe(2);
    expect(versions(world)).toEqual([2, 2]);
    expect(world.plan()).toEqual([]);
  });
});

describe("failures that the update policy tolerates", () => {
  test("task failures below max_failure_ratio do not block a rollout from completing", () => {
    const world = running({ kind: "replicated", replicas: 4 });
    world.deploy("web", { kind: "replicated", replicas: 4 }, template({ image: "web:v2" }), { maxFailureRatio: 0.3 });
    world.run(1_500);
    const [first] = world.live("web").filter((task) => task.specVersion === 2);
    if (first === undefined) expect.fail("no task of the new version");
    world.status(first.id, { state: "failed", reason: "exit code 1", exitCode: 1 });
    world.run(30_000);
    expect(versions(world)).toEqual([2, 2, 2, 2]);
    expect(stateOf(world)).toBe("completed");
    expect(world.plan()).toEqual([]);
  });

  test("with the failure action continue, a rollout updates all tasks and reports how many are not healthy", () => {
    const world = running();
    world.broken.add("web:v2");
    world.deploy("web", three, template({ image: "web:v2" }), { failureAction: "continue" });
    world.run(30_000);
    expect(stateOf(world)).toBe("completed");
    expect(world.state.rollout.get("web")?.message).toBe("3 of 3 tasks are not healthy");
    expect(world.state.serviceVersion.get("web/2")?.stable).toBe(false);
    expect(world.plan()).toEqual([]);
  });
});

describe("availability during a rollout", () => {
  test("when a new version fits on no node, the update stops no task, and continues once a node is eligible", () => {
    const world = running();
    world.deploy("web", three, template({ image: "web:v2", placement: ON_SSD }));
    world.run(10_000, () => expect(world.running("web").length).toBe(3));
    expect(world.live("web").find((task) => task.specVersion === 2)?.waitReason).toBe("3 nodes lack label disk=ssd");
    world.node("n4", { disk: "ssd" });
    world.run(40_000);
    expect(versions(world)).toEqual([2, 2, 2]);
    expect(world.running("web").every((task) => task.nodeId === "n4")).toBe(true);
    expect(world.plan()).toEqual([]);
  });

  test("an update keeps a service evenly spread over the nodes", () => {
    for (const order of ["start-first", "stop-first"] as const) {
      const world = running();
      world.deploy("web", three, template({ image: "web:v2" }), { order });
      world.run(20_000);
      expect(versions(world)).toEqual([2, 2, 2]);
      expect(new Set(world.running("web").map((task) => task.nodeId)).size).toBe(3);
      expect(world.plan()).toEqual([]);
    }
  });

  test("an update replaces unhealthy tasks first and stops no healthy task while too few are healthy", () => {
    const world = running();
    const [sick] = world.running("web");
    if (sick === undefined) expect.fail("no task");
    world.status(sick.id, { healthy: false });
    world.deploy("web", three, template({ image: "web:v2" }));
    world.planUntilIdle();
    expect(
      world
        .live("web")
        .filter((task) => task.specVersion === 2)
        .map((task) => task.slot),
    ).toEqual([sick.slot]);
    world.run(20_000);
    expect(versions(world)).toEqual([2, 2, 2]);
    expect(world.plan()).toEqual([]);
  });

  test("a new update supersedes a rollout in progress", () => {
    const world = running();
    world.deploy("web", three, template({ image: "web:v2" }));
    world.run(2_000);
    world.deploy("web", three, template({ image: "web:v3" }));
    world.run(20_000);
    expect(versions(world)).toEqual([3, 3, 3]);
    expect(world.state.rollout.get("web")).toMatchObject({ state: "completed", fromVersion: 2, toVersion: 3 });
    expect(world.plan()).toEqual([]);
  });
});

describe("lost nodes during a rollout", () => {
  test("an update of a global service does not wait for a lost node, and updates that node's task when the node returns", () => {
    const world = running({ kind: "global" });
    world.lose(asId("n2"));
    world.deploy("web", { kind: "global" }, template({ image: "web:v2" }));
    world.run(20_000);
    expect(stateOf(world)).toBe("completed");
    world.reconnect(asId("n2"));
    world.run(10_000);
    expect(versions(world)).toEqual([2, 2, 2]);
    expect(world.plan()).toEqual([]);
  });

  test("when a lost node returns with an outdated task, that task is stopped, even if its replacement has only just started", () => {
    const world = running();
    world.deploy("web", three, template({ image: "web:v2" }), { parallelism: 0 });
    world.lose(asId("n2"));
    world.run(4_000);
    world.reconnect(asId("n2"));
    world.run(4_000);
    expect(versions(world)).toEqual([2, 2, 2]);
    expect(world.plan()).toEqual([]);
  });
});

describe("a new task that fails in a start-first update", () => {
  test("in a start-first update with the failure action `continue`, an old task keeps running if its replacement fails, and the rollout completes", () => {
    const world = running();
    world.deploy("web", three, template({ image: "web:v2" }), {
      order: "start-first",
      failureAction: "continue",
      parallelism: 1,
    });
    world.planUntilIdle();
    const [first] = world.live("web").filter((task) => task.specVersion === 2);
    world.run(8_000, () => {
      if (first !== undefined) world.status(first.id, { state: "failed", reason: "exit code 1" });
    });
    expect(versions(world)).toEqual([1, 2, 2]);
    expect(stateOf(world)).toBe("completed");
    expect(world.plan()).toEqual([]);
  });
});

describe("slots in restart backoff", () => {
  test("an update immediately starts replicas that were waiting for their restart backoff after the previous version failed", () => {
    const world = new WorldModel();
    for (const name of ["n1", "n2", "n3"]) world.node(name);
    world.broken.add("web:v1");
    const restart = { condition: "any", delayMs: 60_000, maxAttempts: 1, windowMs: 0 } as const;
    world.deploy("web", { kind: "replicated", replicas: 2 }, template({ restart }));
    world.run(1_000);
    for (const task of world.live("web")) world.status(task.id, { state: "failed", exhausted: true });
    world.run(1_000);
    expect(world.live("web")).toEqual([]);
    world.deploy("web", { kind: "replicated", replicas: 2 }, template({ image: "web:v2" }));
    world.run(20_000);
    expect(versions(world)).toEqual([2, 2]);
    expect(stateOf(world)).toBe("completed");
    expect(world.plan()).toEqual([]);
  });
});
