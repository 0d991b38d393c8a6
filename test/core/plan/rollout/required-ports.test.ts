// Tests which ports the tasks of an update must listen on, and the problem of a route whose port is closed.

import { expect, test } from "vitest";
import { progressView } from "#api/views/services/progress.ts";
import { serviceViews } from "#api/views/services/service-views.ts";
import { taskAssignment } from "#core/assignments/assignments.ts";
import type { PortSpec } from "#core/model/services/service-spec.ts";
import type { UpdatePolicy } from "#core/model/services/update-policy.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";
import { CANARY, GREEN, rollout, tasksOfVersion } from "./trial-fixtures.ts";

type Version = {
  readonly image?: string;
  readonly routePort?: number;
  readonly ports?: readonly PortSpec[];
  readonly update?: Partial<UpdatePolicy>;
};

function published(from: number, target = from, protocol: PortSpec["protocol"] = "tcp"): PortSpec {
  return { published: { from, to: from }, target, protocol, mode: "ingress" };
}

function deploy(world: WorldModel, { image = "web:v1", routePort = 80, ports = [], update }: Version): void {
  world.deploy("web", { kind: "replicated", replicas: 2 }, template({ image, ports }), update);
  const version = [...world.state.serviceVersion.values()].at(-1) ?? expect.fail("no version");
  const ingress = [{ host: "a.test", path: "/", port: routePort, tls: "off" }] as const;
  world.state.serviceVersion.set(version.id, { ...version, spec: { ...version.spec, ingress } });
  world.planUntilIdle();
}

/** Reports the watched ports of tasks that listen on `listening`. */
function report(world: WorldModel, listening: readonly number[], tasks = world.live("web")): void {
  for (const task of tasks) {
    const { watchedPorts = [] } = taskAssignment(world.state, task);
    const open = watchedPorts.filter((port) => listening.includes(port));
    const closed = watchedPorts.filter((port) => !open.includes(port)).map((port) => ({ port, reason: `no ${port}` }));
    world.status(task.id, { ports: { open, closed } });
  }
  world.planUntilIdle();
}

function serving(listening: readonly number[] | undefined, version: Version = {}): WorldModel {
  const world = new WorldModel();
  world.node("n1");
  deploy(world, version);
  world.run(12_000);
  if (listening !== undefined) report(world, listening);
  return world;
}

function requiredPorts(world: WorldModel, version: number): readonly number[] | undefined {
  return taskAssignment(world.state, tasksOfVersion(world, version)[0] ?? expect.fail("no task")).requiredPorts;
}

test.each<Partial<UpdatePolicy>>([
  { order: "start-first" },
  { order: "stop-first" },
  { strategy: CANARY },
  { strategy: GREEN },
])("new tasks must listen on the ports that were served, but not on unused ones, UDP ports or ranges: %j", (update) => {
  const range = [30, 31, 32, 33, 34].map((port) => published(port));
  const ports = [published(25), published(443), published(53, 53, "udp"), ...range];
  const world = serving([25, 31, 53, 80], { ports });
  deploy(world, { image: "web:v2", ports, update });
  expect(requiredPorts(world, 2)).toEqual([25, 80]);
});

test("a route or published port that leads to another port must work there, and a removed one is not required", () => {
  const world = serving([25, 80, 443], { ports: [published(25), published(443)] });
  deploy(world, { image: "web:v2", routePort: 3000, ports: [published(25, 2525)] });
  expect(requiredPorts(world, 2)).toEqual([2525, 3000]);
});

test("a port that only one of the listening replicas has is not required", () => {
  const world = serving([80], { ports: [published(25)] });
  report(world, [25, 80], world.live("web").slice(0, 1));
  deploy(world, { image: "web:v2", ports: [published(25)] });
  expect(requiredPorts(world, 2)).toEqual([80]);
});

test("with agents that report no ports, there is no problem and no port is required", () => {
  const world = serving(undefined);
  expect(serviceViews(world.world(), world.nowMs)[0]?.problem).toBeUndefined();
  deploy(world, { image: "web:v2" });
  expect(requiredPorts(world, 2)).toBeUndefined();
});

test("an update fails if its tasks stop listening while it is monitored, and the next update needs the port too", () => {
  const world = serving([80]);
  deploy(world, { image: "web:v2", update: { monitorMs: 60_000, failureAction: "pause" } });
  world.run(20_000);
  report(world, []);
  expect(rollout(world)).toMatchObject({ state: "paused", message: expect.stringContaining("no 80") });
  deploy(world, { image: "web:v3" });
  expect(requiredPorts(world, 3)).toEqual([80]);
});

test.each([
  [[80], false, 1],
  [[80, 3000], true, 2],
])("a change of only a route's port waits for the report of the running tasks: %j", (listening, ok, version) => {
  const world = serving([80]);
  deploy(world, { routePort: 3000, update: { failureAction: "rollback" } });
  const message = "waiting for a task to listen on port 3000";
  expect(progressView(world.world(), "web", false)).toMatchObject({ done: false, message });
  report(world, listening);
  expect(progressView(world.world(), "web", false)).toMatchObject({ done: true, ok });
  expect(world.state.service.get("web")?.version).toBe(version);
});

test("a route is a problem once its last task has closed the port, although all tasks are healthy", () => {
  const world = serving([80]);
  report(world, [], world.live("web").slice(0, 1));
  expect(serviceViews(world.world(), world.nowMs)[0]?.problem).toBeUndefined();
  report(world, []);
  expect(serviceViews(world.world(), world.nowMs)[0]).toMatchObject({
    healthy: 2,
    problem: { cause: "not_listening", reason: "web.1: no 80", unservedRoutes: ["a.test/"] },
  });
});
