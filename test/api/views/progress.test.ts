// Tests the progress that a waiting command receives. Progress ends with success or with a reason, and continues only
// while there is something to wait for.

import { expect, test } from "vitest";
import { progressView } from "#api/views/services/progress.ts";
import { RoutePropagation } from "#api/views/services/route-propagation.ts";
import { asId } from "#core/base/ids.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

const two = { kind: "replicated", replicas: 2 } as const;

function running(): WorldModel {
  const world = new WorldModel();
  for (const name of ["n1", "n2"]) world.node(name);
  world.deploy("web", two, template());
  world.run(12_000);
  return world;
}

test("when no node can run a service's new version, the progress stream ends with an error, although the old tasks keep running", () => {
  const world = running();
  const constraints = [{ attribute: "node.labels.disk", operator: "==", value: "ssd" }] as const;
  const placement = { constraints, spreadOver: [], maxPerNode: 0, platforms: [] };
  world.deploy("web", two, template({ image: "web:v2", placement }));
  world.run(3_000);
  expect(world.running("web")).toHaveLength(2);
  const view = progressView(world.world(), "web", false);
  expect(view).toMatchObject({ state: "unplaceable", done: true, ok: false });
  expect(view.message).toBe("web.1: 2 nodes lack label disk=ssd");
});

test("the progress stream of an unschedulable service stays open while nodes are not responding but not yet marked as lost", () => {
  const world = running();
  for (const name of ["n1", "n2"]) world.presence.set(asId(name), "silent");
  world.deploy("api", two, template());
  world.run(1_000);
  expect(progressView(world.world(), "api", false)).toMatchObject({ state: "unplaceable", done: false });
  for (const name of ["n1", "n2"]) world.presence.set(asId(name), "ready");
  world.run(5_000);
  expect(progressView(world.world(), "api", false)).toMatchObject({ done: true, ok: true });
});

test("a command waits for a job's run while nodes are not responding, and fails once they are lost", () => {
  const world = running();
  for (const name of ["n1", "n2"]) world.presence.set(asId(name), "silent");
  world.deploy("check", { kind: "replicated-job", completions: 1, concurrency: 1 }, template());
  world.run(1_000);
  expect(progressView(world.world(), "check", false)).toMatchObject({ state: "unplaceable", done: false });
  for (const name of ["n1", "n2"]) world.presence.set(asId(name), "lost");
  world.run(1_000);
  expect(progressView(world.world(), "check", false)).toMatchObject({ state: "unplaceable", done: true });
});

test("when an update continues despite failures, its progress stream ends with the number of unhealthy tasks", () => {
  const world = running();
  world.broken.add("web:v2");
  world.deploy("web", two, template({ image: "web:v2" }), { failureAction: "continue" });
  world.run(20_000);
  expect(progressView(world.world(), "web", false)).toMatchObject({
    done: true,
    ok: false,
    message: "2 of 2 tasks are not healthy",
  });
});

test("the progress stream of an update reports a rollback as a failure, unless a user requested the rollback", () => {
  const world = running();
  world.broken.add("web:v2");
  world.deploy("web", two, template({ image: "web:v2" }), { failureAction: "rollback" });
  world.run(30_000);
  const view = () => progressView(world.world(), "web", false);
  expect(view()).toMatchObject({ state: "rolled_back", done: true, ok: false });
  world.broken.clear();
  world.rollBack("web", 2);
  world.run(30_000);
  expect(view()).toMatchObject({ state: "rolled_back", done: true, ok: true });
});

test("the progress of a service that a drain has moved does not report an earlier rollback of a user", () => {
  const world = running();
  world.deploy("web", two, template({ image: "web:v2" }));
  world.run(30_000);
  world.rollBack("web", 1);
  world.run(30_000);
  const nodeId = world.live("web")[0]?.nodeId ?? expect.fail("no task");
  world.node("spare");
  world.availability(nodeId, "drain");
  world.run(30_000);
  expect(progressView(world.world(), "web", false)).toMatchObject({ state: "converged", done: true, ok: true });
});

test("when a container restarts after a rollout, the progress stream waits for it and reports a failure only if it keeps crashing", () => {
  const world = running();
  const [task] = world.live("web");
  if (task === undefined) expect.fail("no task");
  const { healthy: _, ...status } = world.state.taskStatus.get(task.id) ?? expect.fail("no status");
  const restarted = (attempt: number): void => {
    world.state.taskStatus.set(task.id, { ...status, attempt, reason: "exit code 1" });
  };
  restarted(2);
  expect(progressView(world.world(), "web", false)).toMatchObject({ done: false, message: "web.1: exit code 1" });
  restarted(4);
  const view = progressView(world.world(), "web", false);
  expect(view).toMatchObject({ done: true, ok: false, message: "1 of 2 tasks is not healthy" });
  world.state.taskStatus.set(task.id, { ...status, attempt: 4, healthy: true, reason: "" });
  expect(progressView(world.world(), "web", false)).toMatchObject({ done: true, ok: true });
});

test("when a task repeatedly exits with 0, the progress stream reports a failure and suggests restart: on-failure", () => {
  const world = running();
  world.deploy("setup", { kind: "replicated", replicas: 1 }, template());
  world.run(1_000);
  const [task] = world.live("setup");
  if (task === undefined) expect.fail("no task");
  const ended = (attempt: number): void => {
    const status = {
      id: task.id,
      state: "complete",
      stateAtMs: world.nowMs,
      attempt,
      reason: "",
      exitCode: 0,
    } as const;
    world.state.taskStatus.set(task.id, { ...status, exhausted: false });
  };
  ended(1);
  expect(progressView(world.world(), "setup", false)).toMatchObject({ done: false });
  ended(2);
  const view = progressView(world.world(), "setup", false);
  expect(view).toMatchObject({ done: true, ok: false });
  expect(view.message).toContain("if it is to run once, write restart: on-failure");
});

test("the progress stream of a new update ignores the failures of the previous update", () => {
  const world = running();
  world.broken.add("web:v2");
  world.deploy("web", two, template({ image: "web:v2" }), { failureAction: "continue" });
  world.run(20_000);
  world.deploy("web", two, template({ image: "web:v3" }));
  world.planUntilIdle();
  expect(progressView(world.world(), "web", false)).toMatchObject({ state: "converging", done: false });
  world.run(20_000);
  expect(progressView(world.world(), "web", false)).toMatchObject({ done: true, ok: true });
});

test("a service's progress stream does not end while a task is out of load balancing but still running", () => {
  const world = running();
  world.scale("web", 1);
  const leaving = world.live("web").find((task) => task.slot === 2);
  if (leaving === undefined) expect.fail("no second task");
  world.state.task.set(leaving.id, {
    ...leaving,
    deregistration: { startedAtMs: world.nowMs, routesGeneration: 1_000 },
  });
  expect(progressView(world.world(), "web", false)).toMatchObject({
    done: false,
    ok: true,
    message: "waiting for old tasks to stop",
  });
  world.run(20_000);
  expect(progressView(world.world(), "web", false)).toMatchObject({ done: true, ok: true });
});

test("when a service is removed, the progress stream counts the stopping tasks and does not wait for tasks on unreachable nodes", () => {
  const world = running();
  const messages = (): string => progressView(world.world(), "web", false).message;
  world.state.service.delete("web");
  world.planUntilIdle();
  expect(messages()).toBe("2 tasks are stopping");
  world.lose(asId("n2"));
  expect(messages()).toBe("1 task is stopping");
  world.lose(asId("n1"));
  expect(messages()).toBe("removed; 2 tasks on nodes that cannot be reached are removed when those nodes are back");
});

test("when a task is about to be replaced because Docker does not respond, its service's progress stream stays open", () => {
  const world = running();
  const status = world.state.nodeStatus.get("n1") ?? expect.fail("no node");
  const engine = { reason: "Docker does not answer", sinceMs: world.nowMs };
  world.state.nodeStatus.set("n1", { ...status, conditions: { engine } });
  const stranded = world.live("web").find(({ nodeId }) => nodeId === "n1") ?? expect.fail("no task");
  world.status(stranded.id, { outage: "exited" });
  world.planUntilIdle();
  expect(world.state.task.get(stranded.id)?.waitReason).toContain("the task is replaced");
  expect(progressView(world.world(), "web", false)).toMatchObject({ done: false, ok: true });
});

test("a deployment waits while a node's ingress has no backend for its route, and fails if the reload never comes", () => {
  const model = running();
  const viewAt = (propagation: RoutePropagation, nowMs: number, servicesAwaitingReload: readonly string[]) => {
    const applied = { assignmentsApplied: 0, routesApplied: 9, servicesAwaitingReload: ["other"] as readonly string[] };
    const appliedGenerations = new Map([
      [asId<"node">("n1"), applied],
      [asId<"node">("n2"), { ...applied, servicesAwaitingReload }],
    ]);
    const world = { ...model.world(), appliedGenerations };
    return propagation.apply({ world, revision: 9, nowMs }, [progressView(world, "web", false)])[0];
  };
  const [reloaded, stuck] = [new RoutePropagation(), new RoutePropagation()];
  for (const propagation of [reloaded, stuck])
    for (const nowMs of [0, 59_000])
      expect(viewAt(propagation, nowMs, ["web"])).toMatchObject({
        done: false,
        message: "every task is healthy; waiting up to a minute for the ingress of n2 to reload",
      });
  expect(viewAt(reloaded, 61_000, ["other"])).toMatchObject({ done: true, ok: true });
  expect(viewAt(stuck, 90_000, ["web"])).toMatchObject({ done: true, ok: false });
});

test("once a service's routes have reached all nodes, its progress shows no warning if nodes are later slow to apply another service's change", () => {
  const model = running();
  const propagation = new RoutePropagation();
  const viewAt = (nowMs: number, routesApplied: number) => {
    const appliedGenerations = new Map(
      ["n1", "n2"].map((name) => [asId<"node">(name), { assignmentsApplied: 0, routesApplied }]),
    );
    const world = { ...model.world(), appliedGenerations };
    return propagation.apply({ world, revision: 9, nowMs }, [progressView(world, "web", false)])[0];
  };
  expect(viewAt(0, 5)).toMatchObject({ done: false });
  expect(viewAt(100, 9)).toMatchObject({ done: true });
  expect(viewAt(20_000, 5)).toMatchObject({ done: true, message: "every task is healthy" });
});
