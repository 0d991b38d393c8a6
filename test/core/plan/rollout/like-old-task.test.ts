// Tests the planner's part in updates that lose no request: the comparison of a route's answers, the gap for
// connections, and the old task that stays if the new one fails.

import { describe, expect, test } from "vitest";
import { progressView } from "#api/views/services/progress.ts";
import { taskAssignment } from "#core/assignments/assignments.ts";
import { asId } from "#core/base/ids.ts";
import type { IngressSpec } from "#core/model/network/ingress.ts";
import type { Task, TaskStatus } from "#core/model/records.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import type { UpdatePolicy } from "#core/model/services/update-policy.ts";
import { buildServiceSection } from "#core/routes/service-routes.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

const ROUTE: IngressSpec = { host: "shop.test", path: "/", port: 80, tls: "auto" };
const RUNNING = { state: "running", startedAtMs: 1 } as const;

/** Returns a service with one ready task, and functions that play its agent. */
function shop(spec: Partial<ServiceSpec>, update: Partial<UpdatePolicy>, listeningPorts: readonly number[] = [80]) {
  const world = new WorldModel();
  world.node("n1");
  const deploy = (image: string): void => {
    world.deploy("web", { kind: "replicated", replicas: 1 }, template({ image }), {
      failureAction: "rollback",
      ...update,
    });
    const version = [...world.state.serviceVersion.values()].at(-1) ?? expect.fail("no version");
    world.state.serviceVersion.set(version.id, { ...version, spec: { ...version.spec, ...spec } });
    world.planUntilIdle();
  };
  const taskOf = (version: number): Task =>
    world.tasks("web").findLast(({ specVersion }) => specVersion === version) ?? expect.fail(`no task of ${version}`);
  const report = (version: number, status: Partial<TaskStatus>): void => {
    world.status(taskOf(version).id, status);
    world.planUntilIdle();
  };
  deploy("web:v1");
  world.run(12_000);
  report(1, { listeningPorts });
  return {
    world,
    deploy,
    taskOf,
    report,
    assignmentOf: (version: number) => taskAssignment(world.state, taskOf(version)),
    gap: () => buildServiceSection(world.state, asId("web"), world.tasks("web"))?.gap,
  };
}

describe("the request of a route", () => {
  function updating(routes: readonly IngressSpec[] = [ROUTE], update: Partial<UpdatePolicy> = {}) {
    const site = shop({ ingress: routes }, { order: "start-first", ...update });
    site.deploy("web:v2");
    return { ...site, roles: () => [1, 2].map((version) => site.assignmentOf(version).routeRequest?.role) };
  }

  test("is that of the ingress, for the shortest public path", () => {
    const options = { stripPath: true, requestHeaders: { "X-Tenant": "a", "X-Real-IP": "" } };
    const { assignmentOf } = updating([
      { ...ROUTE, path: "/api/v2" },
      { ...ROUTE, path: "/api", port: 81, ...options },
    ]);
    expect(assignmentOf(2).routeRequest).toEqual({
      role: "excused",
      port: 81,
      path: "/",
      address: "shop.test/api",
      headers: {
        host: "shop.test",
        "user-agent": "davit-update-check",
        "x-forwarded-for": "192.0.2.1",
        "x-forwarded-host": "shop.test",
        "x-forwarded-port": "443",
        "x-forwarded-proto": "https",
        "x-forwarded-prefix": "/api",
        "x-tenant": "a",
      },
    });
  });

  test.each<Partial<IngressSpec>>([
    { users: [{ name: "a", hash: "b" }] },
    { allow: ["10.0.0.0/8"] },
    { deny: ["10.0.0.0/8"] },
    { protocol: "tcp" },
    { protocol: "h2c" },
    { redirectTo: "www.shop.test" },
    { host: "*.shop.test" },
  ])("is not sent for a route with %j", (options) => {
    expect(updating([{ ...ROUTE, ...options }]).roles()).toEqual([undefined, undefined]);
  });

  test("goes to both tasks until the new one is ready, and to none in a rollback", () => {
    const { world, report, roles, assignmentOf } = updating();
    expect(roles()).toEqual(["old", "excused"]);
    report(2, { ...RUNNING, healthy: true, routeAnswer: 200, listeningPorts: [80] });
    expect(roles()[1]).toBeUndefined();
    world.run(20_000);
    world.rollBack("web", 1);
    world.planUntilIdle();
    expect([assignmentOf(1).desired, ...roles()]).toEqual(["running", undefined, undefined]);
  });

  test("fails the update if only the new task answers with 500, and the old task stays", () => {
    const { world, report, taskOf, roles } = updating();
    const oldId = taskOf(1).id;
    report(1, { routeAnswer: 200 });
    report(2, { ...RUNNING, routeAnswer: 500, healthy: false, reason: "status 500" });
    expect([world.live("web").map(({ id }) => id), roles()[0]]).toEqual([[oldId], undefined]);
    world.run(5_000);
    expect(progressView(world.world(), "web", false).ok).toBe(false);
  });

  test.each([503, 0])("keeps the old task serving until the deadline if the new one answers %i", (routeAnswer) => {
    const { world, report, taskOf, roles } = updating();
    const oldId = taskOf(1).id;
    report(1, { routeAnswer: 200 });
    report(2, { ...RUNNING, routeAnswer });
    expect(roles()).toEqual(["old", "excused"]);
    world.nowMs += 600_000;
    world.planUntilIdle();
    expect([world.live("web").map(({ id }) => id), world.state.rollout.get("web")?.state]).toEqual([
      [oldId],
      "rolled_back",
    ]);
  });

  test.each([
    [503, "rolled_back"],
    [200, "completed"],
  ])("without an old task, goes on to a serving new one, whose later answer %i leaves it %s", (routeAnswer, state) => {
    const { world, report, roles } = updating([ROUTE], { order: "stop-first" });
    report(2, { state: "ready" });
    report(1, { routeAnswer: 200, state: "shutdown" });
    report(2, { ...RUNNING, routeAnswer: 503, healthy: true });
    world.run(300_000);
    const message = expect.stringContaining("gets requests, but its route gives status 503");
    expect([roles()[1], progressView(world.world(), "web", false)]).toMatchObject(["old", { done: false, message }]);
    report(2, { routeAnswer });
    world.run(330_000);
    expect(world.state.rollout.get("web")?.state).toBe(state);
  });

  test.each([500, 503, 0])("is withdrawn when the old task's answer becomes %i", (routeAnswer) => {
    const { report, roles } = updating();
    report(1, { routeAnswer: 200 });
    report(2, { ...RUNNING, routeAnswer: 500 });
    expect(roles()).toEqual(["old", "new"]);
    report(1, { routeAnswer });
    expect(roles()).toEqual([undefined, undefined]);
  });

  test.each([
    [{ routeAnswer: 200 }, "new"],
    [{}, undefined],
  ])("after an old task that has stopped with %j, has the role %s", (answer, role) => {
    const { report, roles } = updating([ROUTE], { order: "stop-first" });
    report(2, { state: "ready" });
    report(1, { ...answer, state: "shutdown" });
    expect(roles()[1]).toBe(role);
  });

  test.each(["start-first", "stop-first"] as const)("stays after a %s update has paused", (order) => {
    const { world, report, roles } = updating([ROUTE], { order, failureAction: "pause" });
    report(2, { state: "ready" });
    report(1, { routeAnswer: 200, ...(order === "stop-first" && { state: "shutdown" }) });
    report(2, { ...RUNNING, routeAnswer: 500, healthy: false });
    expect([world.state.rollout.get("web")?.state, roles()[1]]).toEqual(["paused", "new"]);
  });
});

test("only the new task of a service that listened must listen, and only until its version has worked", () => {
  const [server, worker] = [shop({}, {}), shop({}, {}, [])];
  for (const { deploy } of [server, worker]) deploy("web:v2");
  expect([server, worker].map(({ assignmentOf }) => assignmentOf(2).mustListen)).toEqual([true, undefined]);
  server.world.run(30_000);
  expect(server.assignmentOf(2).mustListen).toBeUndefined();
});

test.each([
  ["it has survived", { isMonitored: undefined }, "completed"],
  ["it has crashed", { state: "failed", reason: "exit code 3" }, "rolled_back"],
  ["nothing", {}, "completed"],
] as const)("the monitor time lasts until the agent reports of the new task that %s", (what, status, outcome) => {
  const { world, deploy, report, assignmentOf } = shop({}, { order: "start-first", monitorMs: 5_000 });
  deploy("web:v2");
  report(2, { ...RUNNING, healthy: true, isMonitored: true });
  world.run(20_000);
  expect([assignmentOf(2).monitorMs, world.state.rollout.get("web")?.state]).toEqual([5_000, "watching"]);
  report(2, status as Partial<TaskStatus>);
  world.run(what === "nothing" ? 20_000 : 5_000);
  expect(world.state.rollout.get("web")?.state).toBe(outcome);
});

test("a coordinator that was away during the monitor time waits for the node before it calls a version stable", () => {
  const { world, deploy, report } = shop({}, { order: "start-first", monitorMs: 5_000 });
  deploy("web:v2");
  report(2, { ...RUNNING, healthy: true, isMonitored: true });
  world.run(3_000);
  for (const id of world.state.node.keys()) world.connecting.add(asId(id));
  world.nowMs += 120_000;
  world.planUntilIdle();
  expect(world.state.rollout.get("web")?.state).toBe("watching");
  world.connecting.clear();
  world.run(5_000);
  expect(world.state.rollout.get("web")?.state).toBe("completed");
});

test("the monitor time of a first version begins again after a crash", () => {
  const world = new WorldModel();
  world.node("n1");
  world.deploy("web", { kind: "replicated", replicas: 1 }, template());
  while (world.state.rollout.get("web")?.state !== "watching") world.run(500);
  for (const { id } of world.live("web")) world.status(id, { state: "failed", exitCode: 1 });
  world.nowMs += 10_000;
  world.planUntilIdle();
  expect(world.state.rollout.get("web")?.state).toBe("updating");
});

test("a crashed task on a node that is away does not restart the monitor time again and again", () => {
  const world = new WorldModel();
  world.node("n1");
  world.node("n2");
  world.deploy("web", { kind: "global" }, template());
  while (world.state.rollout.get("web")?.state !== "watching") world.run(500);
  const [{ id, nodeId } = expect.fail("no task")] = world.live("web");
  world.status(id, { state: "failed", exitCode: 1 });
  world.lose(nodeId ?? expect.fail("no node"));
  world.planUntilIdle();
  expect([world.state.rollout.get("web")?.state, world.plan()]).toEqual(["watching", []]);
});

describe("the gap for connections", () => {
  function stopping(spec: Partial<ServiceSpec> = {}, ports?: readonly number[]) {
    const site = shop(spec, { order: "stop-first" }, ports);
    expect(site.gap()).toBeUndefined();
    site.world.routesGeneration = 1;
    site.deploy("web:v2");
    expect(site.gap()).toBeUndefined();
    site.report(2, { state: "ready" });
    const confirm = (): void => {
      site.world.routesGeneration = 0;
      site.world.nowMs += 10_000;
      site.world.planUntilIdle();
    };
    return { ...site, confirm };
  }

  test("begins before the old task stops, lasts through a rollback, and ends with a ready task", () => {
    const { world, gap, taskOf, report, confirm, assignmentOf } = stopping();
    expect([gap(), taskOf(1).desired]).toEqual([{ stoppingTaskIds: [taskOf(1).id] }, "running"]);
    confirm();
    expect(assignmentOf(1)).toMatchObject({ desired: "shutdown", drainMs: 5_000, ignoresIdleConnections: true });
    report(1, { state: "shutdown" });
    report(2, { state: "failed", exitCode: 1 });
    expect([gap(), assignmentOf(1).expectedPorts]).toEqual([{ stoppingTaskIds: [] }, [80]]);
    world.run(10_000);
    expect(gap()).toBeUndefined();
    report(1, { state: "failed", exitCode: 1 });
    expect(gap(), "a crash is no planned gap").toBeUndefined();
  });

  test("pauses while the old task ignores its stop signal", () => {
    const { gap, report, confirm } = stopping();
    confirm();
    report(1, { ignoresStopSignal: true });
    expect(gap()).toBeUndefined();
  });

  test("does not delay the stop of a worker", () => {
    expect(stopping({}, []).taskOf(1).desired).toBe("shutdown");
  });

  test("does not exist with drain: 0s", () => {
    expect(stopping({ reach: { drainMs: 0 } }).gap()).toBeUndefined();
  });

  test("ends with a count of the connections that were cut", () => {
    const { world, report, confirm } = stopping();
    confirm();
    report(1, { state: "shutdown", cutConnections: 2 });
    world.run(10_000);
    expect(progressView(world.world(), "web", false)).toMatchObject({ ok: true, cutConnections: 2 });
  });
});

describe("a new task that crashes after it was ready", () => {
  test("gives the traffic back to an old task that has only left the routes", () => {
    const { world, deploy, report, taskOf } = shop({}, { order: "start-first" });
    const oldId = taskOf(1).id;
    world.routesGeneration = 1;
    deploy("web:v2");
    report(2, { ...RUNNING, healthy: true });
    expect(taskOf(1).deregistration).toBeDefined();
    report(2, { state: "failed", exitCode: 1 });
    world.run(30_000);
    expect(world.live("web").map(({ id }) => id)).toEqual([oldId]);
    expect(world.state.rollout.get("web")?.state).toBe("rolled_back");
  });

  test.each([
    [20_000, "rolling_back"],
    [60_000, "completed"],
  ])("after %i ms in which the old task was still stopping, leaves the update %s", (waitMs, state) => {
    const { world, deploy, report } = shop({}, { order: "start-first" });
    deploy("web:v2");
    report(2, { ...RUNNING, healthy: true });
    world.nowMs += waitMs;
    world.planUntilIdle();
    report(2, { state: "failed", exitCode: 1 });
    expect(world.state.rollout.get("web")?.state).toBe(state);
  });
});
