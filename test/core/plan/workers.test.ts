// Tests which new tasks count as workers, and so do not wait for the ports that their image exposes.

import { expect, test } from "vitest";
import { taskAssignment } from "#core/assignments/assignments.ts";
import type { ContainerSpec, Dependency, TaskTemplate } from "#core/model/services/service-spec.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

const ONE = { kind: "replicated", replicas: 1 } as const;
const WORKER = { command: ["celery", "worker"] };

function templateOf(container: Partial<ContainerSpec>, more: Partial<TaskTemplate> = {}): TaskTemplate {
  return template({ container: { ...template().container, ...container }, ...more });
}

/** Returns a cluster with one other service. With a condition, that depends on `app`. */
function cluster(condition?: Dependency["condition"], other: Partial<ContainerSpec> = {}): WorldModel {
  const world = new WorldModel();
  world.node("n1");
  const dependsOn = condition === undefined ? [] : [{ service: "app", condition, required: true, restart: false }];
  world.deploy("other", ONE, templateOf(other), {}, {}, dependsOn);
  return world;
}

/** Deploys `app`, and returns whether its agent is told that the new task is a worker. */
function deploysWorker(world: WorldModel, ...given: Parameters<typeof templateOf>): boolean {
  world.deploy("app", ONE, templateOf(...given));
  world.run(20_000);
  expect(world.plan()).toEqual([]);
  const task = world.live("app").at(-1) ?? expect.fail("there is no task");
  return taskAssignment(world.state, task).isWorker === true;
}

test("a service with its own command that nobody uses is a worker from its first deployment on", () => {
  const world = cluster();
  expect(deploysWorker(world, WORKER)).toBe(true);
  expect(deploysWorker(world, { ...WORKER, image: "web:v2" })).toBe(true);
  expect(deploysWorker(world, { command: ["celery", "beat"] })).toBe(true);
});

test("a migration is a worker, even with the command of its image", () => {
  expect(deploysWorker(cluster("service_completed_successfully"), {})).toBe(true);
});

test.each<Partial<ContainerSpec>>([
  {},
  { image: "registry:5000/postgres:17", command: ["postgres", "-c", "fsync=on"] },
  { command: ["--appendonly", "yes"] },
  { command: ["gunicorn", "shop.wsgi"] },
  { command: ["sh", "-c", "shop -b :8000"] },
  { ...WORKER, labels: { "traefik.enable": "true" } },
])("a new service with %j counts as a server", (container) => {
  expect(deploysWorker(cluster(), container)).toBe(false);
});

test.each<Partial<ContainerSpec>>([
  { env: { API: "http://app/v1" } },
  { env: { DB_HOST: "app" } },
  { command: ["proxy", "--to=app:80"] },
])("a new service counts as a server if another one names it with %j", (other) => {
  expect(deploysWorker(cluster(undefined, other), WORKER)).toBe(false);
});

test("a service with a published port is no worker", () => {
  const ports = [{ target: 80, published: { from: 80, to: 80 }, protocol: "tcp", mode: "ingress" }] as const;
  expect(deploysWorker(cluster(), WORKER, { ports })).toBe(false);
});

test.each([
  ["service_started", true],
  ["service_healthy", false],
] as const)("a dependency with %s that has run without listening is a worker: %s", (condition, isWorker) => {
  const world = cluster(condition);
  expect(deploysWorker(world, WORKER)).toBe(false);
  expect(deploysWorker(world, { ...WORKER, image: "web:v2" })).toBe(isWorker);
  expect(deploysWorker(world, { command: ["shop"] })).toBe(false);
});

test.each([0, 1])("a service whose task has listened is a server at its next update, from %i replicas", (replicas) => {
  const world = cluster();
  deploysWorker(world, WORKER);
  for (const task of world.live("app")) {
    expect(taskAssignment(world.state, task).watchesExposedPorts).toBe(true);
    world.status(task.id, { isListening: true });
  }
  world.scale("app", replicas);
  world.plan();
  expect(deploysWorker(world, { ...WORKER, image: "web:v2" })).toBe(false);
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

test("a service stays a server while its agent is too old to report listeners", () => {
  const world = cluster();
  deploysWorker(world, {});
  for (const { id } of world.state.node.values()) world.useOldAgent(id, 9);
  expect(deploysWorker(world, { image: "web:v2" })).toBe(false);
});

/** Returns a cluster in which the second version of a worker has just become ready, without waiting for a port. */
function updatedWorker(monitorMs = 5_000): WorldModel {
  const world = cluster();
  deploysWorker(world, WORKER);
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

test("after a failed update, a worker waits for the ports of its image until an update has succeeded", () => {
  const world = updatedWorker();
  crash(world);
  expect(deploysWorker(world, { ...WORKER, image: "web:v3" })).toBe(false);
  expect(deploysWorker(world, { ...WORKER, image: "web:v4" })).toBe(true);
});
