// Tests depends_on: which service waits for which, when the wait ends, and that no service waits for a condition that
// can never be met.

import { describe, expect, test } from "vitest";
import { progressView } from "#api/views/services/progress.ts";
import type { Dependency, ServiceMode, TaskTemplate } from "#core/model/services/service-spec.ts";
import { templateFor } from "#test/fakes/sites.ts";
import { template, UNTIL_DONE, WorldModel } from "#test/fakes/world-model.ts";
import { nodeId, nodes, waitReasons } from "../place/placing.ts";

const two = { kind: "replicated", replicas: 2 } as const;
const one = { kind: "replicated", replicas: 1 } as const;
const job = { kind: "replicated-job", completions: 1, concurrency: 1 } as const;

function dependencyOn(service: string, changes: Partial<Dependency> = {}): Dependency {
  return { service, condition: "service_healthy", required: true, restart: false, ...changes };
}

function deploy(
  world: WorldModel,
  name: string,
  image: string,
  dependsOn: readonly Dependency[] = [],
  mode: ServiceMode = two,
  changes: Partial<TaskTemplate> = {},
): void {
  world.deploy(name, mode, template({ image, ...changes }), {}, {}, dependsOn);
}

function placed(world: WorldModel, name: string): number {
  return world.live(name).filter((task) => task.nodeId !== undefined).length;
}

function images(world: WorldModel, name: string): readonly string[] {
  return world
    .running(name)
    .map((task) => world.state.serviceVersion.get(`${name}/${task.specVersion}`)?.spec.template.container.image ?? "")
    .sort();
}

/** Ends the current run of a job. */
function endRun(world: WorldModel, name: string, state: "complete" | "failed"): void {
  for (const task of world.live(name))
    world.status(task.id, {
      state,
      exhausted: true,
      exitCode: state === "failed" ? 1 : 0,
      reason: state === "failed" ? "exit code 1" : "",
    });
}

describe("depends_on at the first start", () => {
  test("a first start waits for a dependency on an offline edge node, and an update does not", () => {
    const world = nodes(1);
    const pi = world.edgeNode("pi", "shop");
    world.deploy("db", one, templateFor("node.site == shop"));
    deploy(world, "web", "web:1", [dependencyOn("db")]);
    world.planUntilIdle();
    expect(world.live("db")[0]?.nodeId).toBe(pi);
    world.presence.set(pi, "silent");
    world.planUntilIdle();
    expect(placed(world, "web")).toBe(0);

    world.reconnect(pi);
    world.run(20_000);
    world.presence.set(pi, "silent");
    deploy(world, "web", "web:2", [dependencyOn("db")]);
    world.run(30_000);
    expect(images(world, "web")).toEqual(["web:2", "web:2"]);
  });

  test("a new service waits for the first healthy task of its dependency and reports why it waits", () => {
    const world = nodes(2);
    deploy(world, "db", "db:1", [], one, { settleMs: 5_000 });
    deploy(world, "web", "web:1", [dependencyOn("db")]);
    world.run(3_000);
    expect(placed(world, "web")).toBe(0);
    expect(waitReasons(world, "web")).toEqual(
      Array(2).fill("waiting for its dependency db: none of its tasks is healthy yet"),
    );
    expect(progressView(world.world(), "web", false)).toMatchObject({
      state: "converging",
      done: false,
      ok: true,
      message: "waiting for its dependency db: none of its tasks is healthy yet",
    });
    expect(world.plan()).toEqual([]);
    world.run(5_000);
    expect(placed(world, "web")).toBe(2);
    expect(world.state.rollout.get("web")?.message).not.toContain("comes first");
    world.run(10_000);
    expect(world.state.rollout.get("web")?.state).toBe("completed");
    expect(world.plan()).toEqual([]);
  });

  test("a service with the condition service_started does not wait for its dependency to be healthy", () => {
    const world = nodes(1);
    deploy(world, "db", "db:1", [], one, { settleMs: 60_000 });
    deploy(world, "web", "web:1", [dependencyOn("db", { condition: "service_started" })]);
    world.run(2_000);
    expect(placed(world, "web")).toBe(2);
    expect(world.plan()).toEqual([]);
  });

  test("a new service waits for a job that it depends on, while that job waits for its own dependency", () => {
    const world = nodes(2);
    deploy(world, "db", "db:1", [], one, { settleMs: 3_000 });
    deploy(world, "migrate", "m:1", [dependencyOn("db")], job);
    deploy(world, "web", "web:1", [dependencyOn("migrate", { condition: "service_completed_successfully" })]);
    world.run(2_000);
    expect(world.tasks("migrate")).toEqual([]);
    expect(progressView(world.world(), "migrate", false).message).toBe(
      "waiting for its dependency db: none of its tasks is healthy yet",
    );
    expect(waitReasons(world, "web")[0]).toBe("waiting for its dependency migrate: its run has not started yet");
    world.run(3_000);
    expect(placed(world, "migrate")).toBe(1);
    expect(waitReasons(world, "web")[0]).toBe("waiting for its dependency migrate: its run 1 is under way");
    endRun(world, "migrate", "complete");
    world.run(2_000);
    expect(placed(world, "web")).toBe(2);
    expect(world.plan()).toEqual([]);
  });

  test("a new service fails when the job that it depends on fails, and starts when a later run succeeds", () => {
    const world = nodes(1);
    deploy(world, "migrate", "m:1", [], job);
    deploy(world, "web", "web:1", [dependencyOn("migrate", { condition: "service_completed_successfully" })]);
    world.run(1_000);
    endRun(world, "migrate", "failed");
    world.run(2_000);
    expect(progressView(world.world(), "web", false)).toMatchObject({ done: true, ok: false });
    expect(waitReasons(world, "web")[0]).toBe(
      "waiting for its dependency migrate: its run 1 failed: migrate.run-1.1 on n1: exit code 1",
    );
    deploy(world, "migrate", "m:2", [], job);
    world.run(1_000);
    endRun(world, "migrate", "complete");
    world.run(2_000);
    expect(placed(world, "web")).toBe(2);
    expect(world.plan()).toEqual([]);
  });

  test("a new service does not wait for a job that it depends on if the job succeeded at its deploy, even if a later run failed", () => {
    const world = nodes(1);
    deploy(world, "migrate", "m:1", [], job);
    world.run(1_000);
    endRun(world, "migrate", "complete");
    world.run(1_000);
    const service = world.state.service.get("migrate");
    if (service === undefined) expect.fail("no job");
    world.state.service.set("migrate", { ...service, job: { suspended: false, requestedRunCount: 1 } });
    world.run(1_000);
    endRun(world, "migrate", "failed");
    world.run(1_000);
    expect([...world.state.run.values()].map(({ state }) => state)).toEqual(["succeeded", "failed"]);
    deploy(world, "web", "web:1", [dependencyOn("migrate", { condition: "service_completed_successfully" })]);
    world.run(2_000);
    expect(placed(world, "web")).toBe(2);
    expect(world.plan()).toEqual([]);
  });

  test("a new service waits until all tasks of a one-off dependency complete, and those tasks do not rerun when their node is drained or lost", () => {
    const world = nodes(2);
    deploy(world, "init", "i:1", [], two, { restart: UNTIL_DONE });
    deploy(world, "web", "web:1", [dependencyOn("init", { condition: "service_completed_successfully" })], one);
    world.run(2_000);
    const [first, second] = world.live("init");
    if (first === undefined || second === undefined) expect.fail("init has no tasks");
    world.status(first.id, { state: "complete", exhausted: true, exitCode: 0 });
    world.run(1_000);
    expect(waitReasons(world, "web")).toEqual(["waiting for its dependency init: 1 of its 2 tasks have completed"]);
    world.status(second.id, { state: "complete", exhausted: true, exitCode: 0 });
    world.run(3_000);
    expect(placed(world, "web")).toBe(1);
    world.availability(nodeId("n1"), "drain");
    world.run(3_000);
    world.lose(nodeId("n2"));
    world.run(3_000);
    expect(world.live("init").map(({ id }) => id)).toEqual([first.id, second.id]);
    expect(world.plan()).toEqual([]);
  });

  test("a new service does not wait for an optional dependency that fails or does not exist", () => {
    const world = nodes(1);
    world.broken.add("cache:1");
    deploy(world, "cache", "cache:1", [], one);
    deploy(world, "web", "web:1", [
      dependencyOn("cache", { required: false }),
      dependencyOn("gone", { required: false }),
    ]);
    world.run(3_000);
    expect(placed(world, "web")).toBe(2);
    expect(world.plan()).toEqual([]);
  });

  test.each([
    ["wants no task", (world: WorldModel) => deploy(world, "db", "db:1", [], { kind: "replicated", replicas: 0 })],
    ["was removed", () => undefined],
    [
      "is a job that is suspended",
      (world: WorldModel) => {
        deploy(world, "db", "db:1", [], job);
        const service = world.state.service.get("db");
        if (service !== undefined)
          world.state.service.set("db", { ...service, job: { suspended: true, requestedRunCount: 0 } });
      },
    ],
  ])("a new service does not wait for a dependency that %s", (_, prepare) => {
    const world = nodes(1);
    prepare(world);
    deploy(world, "web", "web:1", [dependencyOn("db", { condition: "service_completed_successfully" })]);
    world.run(2_000);
    expect(placed(world, "web")).toBe(2);
    expect(world.plan()).toEqual([]);
  });
});

describe("depends_on after the first start", () => {
  function running(): WorldModel {
    const world = nodes(3);
    deploy(world, "db", "db:1", [], one);
    deploy(world, "web", "web:1", [dependencyOn("db")]);
    world.run(15_000);
    expect(placed(world, "web")).toBe(2);
    return world;
  }

  test("a running service replaces lost tasks and scales up without waiting for an unhealthy dependency", () => {
    const world = running();
    const home = world.running("db")[0]?.nodeId;
    world.volume("never");
    if (home === undefined) expect.fail("db runs nowhere");
    world.status(world.live("db")[0]?.id ?? expect.fail(), { healthy: false });
    const away = world.running("web").find(({ nodeId: id }) => id !== home)?.nodeId;
    if (away === undefined) expect.fail("web is only beside db");
    world.lose(away);
    world.scale("web", 4);
    world.run(4_000);
    expect(world.running("web")).toHaveLength(4);
    expect(world.plan()).toEqual([]);
  });

  test("an update in progress does not wait for its dependency again when the node of an updated task is removed", () => {
    const world = nodes(3);
    const slowly = { delayMs: 60_000 };
    const change = (version: number): void => {
      world.deploy("db", two, template({ image: `db:${version}` }), slowly);
      world.deploy("web", two, template({ image: `web:${version}` }), slowly, {}, [dependencyOn("db")]);
    };
    change(1);
    world.run(15_000);
    change(2);
    world.run(20_000);
    const first = world.running("web").find(({ specVersion }) => specVersion === 2);
    if (first?.nodeId === undefined) expect.fail("nothing has changed");
    for (const { id } of world.live("db")) world.status(id, { healthy: false });
    world.state.node.delete(first.nodeId);
    world.planUntilIdle();
    for (let minutes = 0; minutes < 4; minutes++) world.run(60_000);
    expect(images(world, "web")).toEqual(["web:2", "web:2"]);
  });

  test("a service is updated only after the new version of its dependency has a healthy task", () => {
    const world = running();
    deploy(world, "db", "db:2", [], one, { settleMs: 6_000 });
    deploy(world, "web", "web:2", [dependencyOn("db")]);
    world.run(5_000);
    expect(images(world, "web")).toEqual(["web:1", "web:1"]);
    expect(world.state.rollout.get("web")?.message).toBe(
      "waiting for its dependency db: none of its tasks is healthy yet",
    );
    expect(world.plan()).toEqual([]);
    world.run(20_000);
    expect(images(world, "web")).toEqual(["web:2", "web:2"]);
    expect(world.state.rollout.get("web")?.state).toBe("completed");
    expect(world.plan()).toEqual([]);
  });

  test.each([
    ["service_healthy", { healthy: false }],
    ["service_started", { state: "starting" }],
  ] as const)("an update does not wait for %s if the dependency is unchanged", (condition, status) => {
    const world = running();
    const { id } = world.live("db")[0] ?? expect.fail();
    world.status(id, status);
    deploy(world, "web", "web:2", [dependencyOn("db", { condition })]);
    world.run(10_000);
    expect(images(world, "web")).toEqual(["web:2", "web:2"]);
    expect(world.plan()).toEqual([]);
  });

  test("a service's update waits while the update of its dependency is paused, and continues after the dependency is rolled back", () => {
    const world = running();
    world.broken.add("db:2");
    deploy(world, "db", "db:2", [], one);
    deploy(world, "web", "web:2", [dependencyOn("db")]);
    world.run(8_000);
    expect(world.state.rollout.get("db")?.state).toBe("paused");
    expect(images(world, "web")).toEqual(["web:1", "web:1"]);
    const db = world.state.service.get("db");
    if (db !== undefined) world.state.service.set("db", { ...db, version: 1, previousVersion: 2, isRollback: true });
    world.run(20_000);
    expect(images(world, "web")).toEqual(["web:2", "web:2"]);
    expect(world.plan()).toEqual([]);
  });

  test("a rollback does not wait for a dependency that is being updated", () => {
    const world = running();
    deploy(world, "db", "db:2", [], one, { settleMs: 60_000 });
    const web = world.state.service.get("web");
    deploy(world, "web", "web:2", [dependencyOn("db")]);
    world.run(2_000);
    const now = world.state.service.get("web");
    if (web === undefined || now === undefined) expect.fail("no web");
    world.state.service.set("web", { ...now, version: 1, previousVersion: 2, isRollback: true });
    world.run(5_000);
    expect(world.state.rollout.get("web")?.state).toBe("rolled_back");
    expect(images(world, "web")).toEqual(["web:1", "web:1"]);
    expect(world.plan()).toEqual([]);
  });
});
