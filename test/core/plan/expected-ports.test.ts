// Tests on which ports a new task is expected to listen, and how long a worker that waits for none is monitored.

import { expect, test } from "vitest";
import { progressView } from "#api/views/services/progress.ts";
import { taskAssignment } from "#core/assignments/assignments.ts";
import type { ContainerSpec, Dependency, TaskTemplate } from "#core/model/services/service-spec.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

const ONE = { kind: "replicated", replicas: 1 } as const;
const WORKER = { command: ["celery", "worker"] };

function templateOf(container: Partial<ContainerSpec>, more: Partial<TaskTemplate> = {}): TaskTemplate {
  return template({ container: { ...template().container, ...container }, ...more });
}

/** Returns a cluster with one other service. With a condition, that depends on `app`. */
function cluster(condition?: Dependency["condition"]): WorldModel {
  const world = new WorldModel();
  world.node("n1");
  const dependsOn = condition === undefined ? [] : [{ service: "app", condition, required: true, restart: false }];
  world.deploy("other", ONE, templateOf({}), {}, {}, dependsOn);
  return world;
}

/** Deploys `app`, and returns the ports that the agent of its new task expects. */
function deployedPorts(world: WorldModel, ...given: Parameters<typeof templateOf>): readonly number[] | undefined {
  world.deploy("app", ONE, templateOf(...given));
  return portsAfterRun(world);
}

function portsAfterRun(world: WorldModel): readonly number[] | undefined {
  world.run(20_000);
  expect(world.plan()).toEqual([]);
  return taskAssignment(world.state, world.live("app").at(-1) ?? expect.fail("there is no task")).expectedPorts;
}

/** Gives each task of `app` one of these lists. */
function listen(world: WorldModel, ...lists: readonly (readonly number[])[]): void {
  for (const [index, { id }] of world.live("app").entries()) world.status(id, { listeningPorts: lists[index] ?? [] });
}

function publishing(target: number): Partial<TaskTemplate> {
  return { ports: [{ target, published: { from: 80, to: 80 }, protocol: "tcp", mode: "ingress" }] };
}

test("nothing is expected of a new service, or after a task whose agent reports no listeners", () => {
  const world = cluster();
  expect(deployedPorts(world, WORKER)).toBeUndefined();
  expect(deployedPorts(world, { ...WORKER, image: "web:v2" })).toBeUndefined();
});

test.each([[[]], [[8000, 9100]]])(
  "a new task is expected to listen on %j like the old one, whatever its command",
  (ports) => {
    const world = cluster();
    deployedPorts(world, { command: ["gunicorn"] });
    listen(world, ports);
    expect(deployedPorts(world, WORKER)).toEqual(ports);
  },
);

test("a new service with a published port is compared, so that it must accept a connection", () => {
  expect(deployedPorts(cluster(), {}, publishing(8000))).toEqual([]);
});

test("a migration waits for no port", () => {
  expect(deployedPorts(cluster("service_completed_successfully"), {})).toEqual([]);
});

test("a task with a settle time is not compared", () => {
  const world = cluster();
  deployedPorts(world, {});
  listen(world, [8000]);
  expect(deployedPorts(world, {}, { settleMs: 3_000 })).toBeUndefined();
});

test("a service that had no task is compared with its last one", () => {
  const world = cluster();
  deployedPorts(world, {});
  listen(world, [8000]);
  world.scale("app", 0);
  world.plan();
  expect(deployedPorts(world, { image: "web:v2" })).toEqual([8000]);
});

test("a port that only one replica has is not expected", () => {
  const world = cluster();
  deployedPorts(world, {});
  world.scale("app", 2);
  world.run(20_000);
  listen(world, [8000, 9000], [8000]);
  world.scale("app", 3);
  expect(portsAfterRun(world)).toEqual([8000]);
});

test("a rollback is compared with its own version, not with the one that it undoes", () => {
  const world = cluster();
  deployedPorts(world, {});
  listen(world, [8000]);
  deployedPorts(world, { image: "web:v2" });
  listen(world, []);
  world.rollBack("app", 1);
  expect(portsAfterRun(world)).toEqual([8000]);
});

test("the earlier target of a published port is not expected", () => {
  const world = cluster();
  deployedPorts(world, {}, publishing(8000));
  listen(world, [8000, 9100]);
  expect(deployedPorts(world, {}, publishing(3000))).toEqual([9100]);
});

test("only the first tasks of a service must keep running after they have begun to listen", () => {
  const world = cluster();
  const listenTimes = () =>
    world.live("app").map((task) => [task.specVersion, taskAssignment(world.state, task).listenMs]);
  world.deploy("app", ONE, templateOf({}));
  world.plan();
  expect(listenTimes()).toEqual([[1, 300]]);
  world.run(20_000);
  expect(listenTimes()).toEqual([[1, undefined]]);
  world.deploy("app", ONE, templateOf({ image: "web:v2" }));
  world.planUntilIdle();
  expect(listenTimes()).toContainEqual([2, undefined]);
});

/** Returns a cluster in which the second version of a worker has just become ready, without waiting for a port. */
function updatedWorker(monitorMs = 5_000): WorldModel {
  const world = cluster();
  deployedPorts(world, WORKER);
  world.deploy("app", ONE, templateOf({ ...WORKER, image: "web:v2" }), { failureAction: "rollback", monitorMs });
  const report = (): void => {
    for (const { id } of world.running("app"))
      if (world.state.taskStatus.get(id)?.healthy) world.status(id, { hasSkippedPortWait: true });
  };
  do world.run(500, report);
  while (world.state.rollout.get("app")?.state === "updating");
  return world;
}

function crash(world: WorldModel): void {
  for (const { id } of world.live("app")) world.status(id, { state: "failed", exitCode: 1, reason: "exit code 1" });
  world.run(20_000);
}

test.each([
  [5_000, 13_000, "rolled_back"],
  [5_000, 14_000, "completed"],
  [0, 8_000, "rolled_back"],
])(
  "a worker's skipped wait adds to a monitor period of %i ms: after a crash at %i ms, the update is %s",
  (monitorMs, crashMs, state) => {
    const world = updatedWorker(monitorMs);
    world.run(crashMs);
    crash(world);
    expect(world.state.rollout.get("app")?.state).toBe(state);
    expect(world.plan()).toEqual([]);
  },
);

test("the progress of a worker says how much time it has skipped, until its monitor period ends", () => {
  const world = updatedWorker();
  expect(progressView(world.world(), "app", false)).toMatchObject({ state: "watching", skippedWaitMs: 9_000 });
  world.run(15_000);
  expect(progressView(world.world(), "app", false)).not.toHaveProperty("skippedWaitMs");
});
