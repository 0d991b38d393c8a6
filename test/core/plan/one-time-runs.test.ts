// Tests which tasks may be done after their first run, and that a program that is done stays so until it changes.

import { expect, test } from "vitest";
import { progressView } from "#api/views/services/progress.ts";
import { taskAssignment } from "#core/assignments/assignments.ts";
import { resolveService } from "#core/commands/base/resolve.ts";
import { confirmDead, removeNode } from "#core/commands/nodes/nodes.ts";
import { restartService, rollbackService } from "#core/commands/services/services.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import type { Task, TaskStatus } from "#core/model/records.ts";
import { BackedUpCluster, composeStack } from "#test/fakes/backed-up-cluster.ts";

const DONE = { state: "complete", exitCode: 0, exhausted: true, isDone: true } as const;

function tasksOf(model: BackedUpCluster, name = "seed"): readonly Task[] {
  return model.live(resolveService(model.state, `shop_${name}`).id);
}

const taskOf = (model: BackedUpCluster): Task => tasksOf(model)[0] ?? expect.fail("it has no task");
const mayFinish = (model: BackedUpCluster): boolean => taskAssignment(model.state, taskOf(model)).mayFinish === true;

function shopWith(status: Partial<TaskStatus>, others = {}): BackedUpCluster {
  const model = new BackedUpCluster().compose("shop", { seed: {}, ...others });
  model.status(taskOf(model).id, status);
  model.run(20_000);
  return model;
}

function restart(model: BackedUpCluster): void {
  model.apply(restartService({ ref: "shop_seed" }));
  model.run(20_000);
}

test.each([
  [{}, true],
  [{ restart: "always" }, false],
  [{ deploy: { restart_policy: { delay: "1s" } } }, false],
  [{ ports: ["8080:80"] }, false],
  [{ network_mode: "host" }, false],
])("a task with %j may be done after its first run: %s", (keys, expected) => {
  expect(mayFinish(new BackedUpCluster().compose("shop", { seed: keys }))).toBe(expected);
});

test.each<[string, Partial<TaskStatus>]>([
  ["was restarted after exit code 0", { attempt: 2, hasExitedCleanly: true }],
  ["has served a port", { listeningPorts: [80] }],
  ["has run for more than five minutes", { startedAtMs: 0 }],
])("the next task of a service that %s is always restarted", (_, status) => {
  const model = shopWith(status);
  restart(model);
  expect(mayFinish(model)).toBe(false);
});

test("a worker is still known as one when the task that showed it has left the history", () => {
  const model = shopWith({ attempt: 2, hasExitedCleanly: true });
  const { id } = taskOf(model);
  for (let count = 0; count < 8; count++) restart(model);
  expect([model.state.task.has(id), mayFinish(model)]).toEqual([false, false]);
});

test("a program that is done has completed, stays on a drained node, and may be done again after a restart", () => {
  const model = shopWith(DONE);
  const task = taskOf(model);
  model.availability(task.nodeId ?? expect.fail("it has no node"), "drain");
  model.compose("shop", { seed: {} }).run(600_000);
  expect(taskOf(model).id).toBe(task.id);
  expect(progressView(model.world(), task.serviceId, true)).toMatchObject({ done: true, result: "completed" });
  restart(model);
  expect([taskOf(model).id === task.id, mayFinish(model)]).toEqual([false, true]);
});

test.each(["service_started", "service_healthy"])("a program that is done meets the condition %s", (condition) => {
  const model = shopWith({ ...DONE, healthy: false });
  model.compose("shop", { seed: {}, web: { depends_on: { seed: { condition } } } });
  expect(model.nodesOf("shop_web")).toHaveLength(1);
});

test.each<[string, (model: BackedUpCluster, task: Task) => unknown]>([
  ["is confirmed dead", (model, { nodeId = "" }) => model.apply(confirmDead({ ref: nodeId, isConnected: false }))],
  ["is removed", (model, { nodeId }) => model.apply(removeNode(nodeId ?? expect.fail("it has no node")))],
  ["is rebuilt", (model) => model.loseAllHosts().moveTo({ n1: "m1", n2: "m2" }).restoreAllBut()],
])("a program that is done does not run again when its node %s, until restart: always is added", (_, loseNode) => {
  const model = shopWith(DONE);
  const task = taskOf(model);
  loseNode(model, task);
  model.run(60_000);
  expect(tasksOf(model)).toEqual([]);
  expect(progressView(model.world(), task.serviceId, true)).toMatchObject({ done: true, result: "completed" });
  model.compose("shop", { seed: { restart: "always" } });
  expect(model.nodesOf("shop_seed")).toHaveLength(1);
});

test.each([
  ["was done", DONE, 0],
  ["had not ended", {}, 1],
])("a rollback to a version that %s starts it again: %j → %i", (_, status, count) => {
  const model = shopWith(status).compose("shop", { seed: { command: "second" } });
  model.status(taskOf(model).id, status);
  model.run(20_000);
  model.apply(rollbackService({ ref: "shop_seed" }));
  model.run(20_000);
  expect(tasksOf(model).filter(({ specVersion }) => specVersion === 1)).toHaveLength(count);
});

test("adding restart: always keeps a running task, and starts a program that is done", () => {
  const running = shopWith({});
  const { id } = taskOf(running);
  running.compose("shop", { seed: { restart: "always" } });
  expect([taskOf(running).id, mayFinish(running)]).toEqual([id, false]);
  const done = shopWith(DONE).compose("shop", { seed: { restart: "always" } });
  expect([done.nodesOf("shop_seed").length, mayFinish(done)]).toEqual([1, false]);
});

test("a file that an earlier release has deployed is unchanged, and its task goes on as before", () => {
  const stack = composeStack("shop", { seed: {} });
  const model = new BackedUpCluster();
  model.apply(
    deployStack({ ...stack, services: stack.services.map(({ hasDefaultRestart: _hasDefault, ...spec }) => spec) }),
  );
  model.run(10_000);
  model.compose("shop", { seed: {} });
  expect([resolveService(model.state, "shop_seed").version, mayFinish(model)]).toEqual([1, false]);
});
