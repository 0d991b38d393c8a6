// Tests what a stack runs after longer sequences of deployments, changes of single services and rollbacks.

import { expect, test } from "vitest";
import { pauseRollout, resumeRollout } from "#core/commands/services/rollouts.ts";
import { updateService } from "#core/commands/services/services.ts";
import { recordDeployments } from "#core/commands/stacks/record-deployment.ts";
import { rollbackStack } from "#core/commands/stacks/rollback-stack.ts";
import { deploymentsOf } from "#core/facts/cluster/deployments.ts";
import type { Task } from "#core/model/records.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { StackModel } from "#test/fakes/stack-model.ts";
import { serviceOf } from "#test/fakes/stacks.ts";
import { UPDATE } from "#test/fakes/world-model.ts";

const plain = (name: string, image: string): ServiceSpec => serviceOf("shop", name, { image, replicas: 1 });

const routed = (name: string, image: string): ServiceSpec => ({
  ...plain(name, image),
  ingress: [{ host: "shop.test", path: "/", port: 80, tls: "off" }],
});

function afterFailedRename(): StackModel {
  const world = new StackModel();
  world.broken.add("bad");
  world.deployStack([routed("web", "web:1"), plain("worker", "worker:1")]);
  world.deployStack([routed("site", "bad"), plain("worker", "worker:1")]);
  return world;
}

function update(world: StackModel, name: string, image: string): void {
  world.command(recordDeployments(updateService({ ref: `shop_${name}`, patch: { image } })));
}

function namesOf({ state }: StackModel): readonly string[] {
  return [...state.service.values()].map(({ name, leaving }) => (leaving ? `${name} (leaving)` : name)).sort();
}

test("a service that has left the file goes when an update of the failed service alone has succeeded", () => {
  const world = afterFailedRename();
  update(world, "site", "web:2");
  expect(namesOf(world)).toEqual(["shop_site", "shop_worker"]);
});

test("the removal of a leaving service makes no deployment of its own", () => {
  const world = afterFailedRename();
  update(world, "site", "web:2");
  world.command(rollbackStack("shop", true));
  expect(namesOf(world)).toEqual(["shop_web", "shop_worker"]);
});

test.each([
  ["leaves out a leaving service whose successor worked", "site", ["shop_site", "shop_worker"]],
  ["lets a leaving service stand in for a failed one", "worker", ["shop_site", "shop_web (leaving)", "shop_worker"]],
])("a rollback to the update of a single service %s", (_, name, names) => {
  const world = afterFailedRename();
  update(world, name, "other:2");
  world.deployStack([routed("site", "web:3"), plain("worker", "worker:3")]);
  world.command(rollbackStack("shop", true));
  expect(namesOf(world)).toEqual(names);
});

test("a service that a rollback has brought back does not use the number of a dropped version again", () => {
  const world = new StackModel();
  world.broken.add("bad").add("bad:2");
  world.deployStack([plain("web", "web:1"), plain("worker", "worker:1")]);
  world.deployStack([plain("web", "web:1"), plain("worker", "bad")]);
  for (const image of ["bad", "bad:2"]) world.deployStack([plain("web", image)]);
  world.command(rollbackStack("shop", true));
  update(world, "worker", "worker:2");
  expect(world.state.service.get(world.idOf("worker"))?.version).toBe(3);
});

test.each([
  ["a renamed service, after the wall clock has jumped forward,", "store", 3_600_000],
  ["an older service that takes over a volume", "worker", 0],
])("%s waits until the removed one has stopped writing", (_, name, jumpMs) => {
  const world = new StackModel();
  const withData = (owner: string) => serviceOf("shop", owner, { replicas: 1, volume: "shop_data" });
  world.deployStack([plain("worker", "worker:1")]);
  world.deployStack([plain("worker", "worker:1"), withData("db")]);
  const [old = expect.fail("no task")] = world.running(world.idOf("db"));
  world.deployStack([withData(name)], 0);
  // A jump moves the times of tasks, and not those of services.
  world.state.task.set(old.id, { ...old, createdAtMs: old.createdAtMs + jumpMs });
  const isPlaced = ({ nodeId, volumes }: Task): boolean => nodeId !== undefined && volumes.length > 0;
  world.run(20_000, () => {
    if (world.state.taskStatus.get(old.id)?.state === "running")
      expect(world.live(world.idOf(name)).filter(isPlaced)).toEqual([]);
  });
  expect(world.images(name)).toEqual(["web:v1"]);
});

test("a rollback succeeds only when a service that it leaves alone has finished its update", () => {
  const world = new StackModel();
  const api = (image: string) => serviceOf("shop", "api", { image, replicas: 3 });
  world.deployStack([api("api:1"), plain("web", "web:1")]);
  world.deployStack([api("api:2"), plain("web", "web:1")], 500);
  world.command(pauseRollout({ ref: "shop_api" }));
  update(world, "web", "web:2");
  update(world, "web", "web:3");
  world.command(rollbackStack("shop", true));
  const newest = () => deploymentsOf(world.state, "shop").at(-1);
  expect(world.images("api")).toContain("api:1");
  expect(newest()).toMatchObject({ returnsTo: 3, outcome: "running" });
  world.command(resumeRollout({ ref: "shop_api" }));
  expect(newest()?.outcome).toBe("succeeded");
});

test("the plan converges if a move of a renamed service's task fails within the monitor period", () => {
  const world = new StackModel();
  world.deployStack([routed("web", "web:1")]);
  world.deployStack([{ ...routed("site", "web:2"), update: { ...UPDATE, order: "start-first", monitorMs: 60_000 } }]);
  const [task] = world.running(world.idOf("site"));
  world.broken.add("web:2");
  world.availability(task?.nodeId ?? expect.fail("no task"), "drain");
  world.run(10_000);
  expect(world.running(world.idOf("site"))).toContainEqual(expect.objectContaining({ id: task?.id }));
  expect(world.state.rollout.get(world.idOf("site"))?.state).toBe("watching");
  world.broken.clear();
  world.run(120_000);
  expect(namesOf(world)).toEqual(["shop_site"]);
});

test("a service that a rollback has brought back does not go back by itself to a version that was undone", () => {
  const world = new StackModel();
  world.broken.add("bad").add("bad:2");
  world.deployStack([plain("web", "web:1"), plain("worker", "worker:1")]);
  world.deployStack([plain("web", "bad"), plain("worker", "worker:2")]);
  world.deployStack([plain("web", "bad:2")]);
  world.command(rollbackStack("shop", true));
  for (const [image, failureAction] of [
    ["bad", "pause"],
    ["bad:2", "rollback"],
  ] as const)
    world.deployStack([plain("web", "web:1"), { ...plain("worker", image), update: { ...UPDATE, failureAction } }]);
  expect(world.images("worker")).toEqual(["worker:1"]);
});

test("a stack is not rolled back to a deployment in which a service had never worked", () => {
  const world = new StackModel();
  world.broken.add("bad");
  world.deployStack([plain("web", "bad"), plain("worker", "bad")]);
  for (const name of ["web", "worker"]) update(world, name, "good");
  expect(() => world.command(rollbackStack("shop", true))).toThrow("a version that has never worked");
});

test("a deployment that is followed at once by one of another service can still succeed, and a rollback leaves it", () => {
  const world = new StackModel();
  world.deployStack([plain("web", "web:1"), plain("worker", "worker:1")]);
  world.command(recordDeployments(updateService({ ref: "shop_web", patch: { image: "web:2" } })), 0);
  update(world, "worker", "worker:2");
  expect(deploymentsOf(world.state, "shop").map(({ outcome }) => outcome)).toEqual(Array(3).fill("succeeded"));
  world.command(rollbackStack("shop"));
  expect([world.images("web"), world.images("worker")]).toEqual([["web:2"], ["worker:1"]]);
});
