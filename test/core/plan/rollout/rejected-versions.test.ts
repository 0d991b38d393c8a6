// Tests that davit does not choose a version again from which a user has rolled back.

import { expect, test } from "vitest";
import { rollbackService, scaleService } from "#core/commands/services/services.ts";
import { stopService } from "#core/commands/services/stop-start.ts";
import { rollbackStack } from "#core/commands/stacks/rollback-stack.ts";
import { VERSION_HISTORY_LIMIT } from "#core/model/records.ts";
import { StackModel } from "#test/fakes/stack-model.ts";
import { serviceOf } from "#test/fakes/stacks.ts";
import { UPDATE } from "#test/fakes/world-model.ts";

const ref = "shop_app";

function withStable(...images: readonly string[]): StackModel {
  const world = new StackModel();
  for (const image of images) world.deployStack([serviceOf("shop", "app", { image, replicas: 1 })]);
  return world;
}

function deployBroken(world: StackModel, ...failureActions: readonly ("pause" | "rollback")[]): void {
  for (const failureAction of failureActions) {
    const image = `bad:${world.nowMs}`;
    world.broken.add(image);
    world.deployStack([{ ...serviceOf("shop", "app", { image, replicas: 1 }), update: { ...UPDATE, failureAction } }]);
  }
}

test.each([
  ["service rollback", rollbackService({ ref }), "web:2"],
  ["stack rollback", rollbackStack("shop"), "web:2"],
  ["service rollback --to", rollbackService({ ref, targetVersion: 1 }), "web:1"],
])("an automatic rollback after two failed updates returns to the version that %s chose", (_, rollback, image) => {
  const world = withStable("web:1", "web:2", "web:3");
  world.command(rollback, 0);
  deployBroken(world, "pause", "rollback");
  expect(world.images("app")).toEqual([image]);
});

test.each([
  ["a new replica", scaleService({ ref, replicas: 2 })],
  ["a manual rollback", rollbackService({ ref })],
])("%s after many failed updates gets the last stable version that was not rejected", (_, command) => {
  const world = withStable("web:1", "web:2");
  world.command(rollbackService({ ref }));
  for (let count = 0; count < VERSION_HISTORY_LIMIT; count++) deployBroken(world, "pause");
  world.command(command);
  expect(world.images("app")).toEqual(["web:1"]);
});

test("a service that was stopped and rolled back does not start its rejected version at the next deployment", () => {
  const world = withStable("web:1", "web:2");
  world.command(stopService({ ref }));
  world.command(rollbackService({ ref }));
  world.deployStack([serviceOf("shop", "app", { image: "web:3", replicas: 1 })], 0);
  world.run(20_000, () => expect(world.live(world.idOf("app"))).toMatchObject([{ specVersion: 3 }]));
});

test.each([0, 20_000])("a service with data that was stopped %i ms ago does not start its old version", (ms) => {
  const world = new StackModel();
  const stackOf = (image: string) => [serviceOf("shop", "app", { image, replicas: 1, volume: "shop_data" })];
  world.deployStack(stackOf("web:1"));
  const { id } = world.live(world.idOf("app"))[0] ?? {};
  world.command(stopService({ ref }), 0);
  world.run(ms + 1_000);
  world.deployStack(stackOf("web:2"), 0);
  const newTasks = () => world.live(world.idOf("app")).filter((task) => task.id !== id);
  world.run(20_000, () => expect(newTasks().filter(({ specVersion }) => specVersion === 1)).toEqual([]));
  expect(world.images("app")).toEqual(["web:2"]);
});

test("a stopped service without data runs its old version if its update pauses", () => {
  const world = withStable("web:1");
  world.command(stopService({ ref }));
  world.missing.add("web:2");
  world.deployStack([serviceOf("shop", "app", { image: "web:2", replicas: 1 })]);
  expect(world.running(world.idOf("app"))).toMatchObject([{ specVersion: 1 }]);
});

test("a version is no longer rejected once a user has returned to it", () => {
  const world = withStable("web:1", "web:2");
  world.command(rollbackService({ ref }));
  world.command(rollbackService({ ref, targetVersion: 2 }));
  deployBroken(world, "pause", "rollback");
  expect(world.images("app")).toEqual(["web:2"]);
});

test("a version that was rolled back under davit 0.3.0 counts as rejected", () => {
  const world = withStable("web:1", "web:2");
  world.command(rollbackService({ ref }));
  for (const { rejectedVersions: _, ...service } of world.state.service.values())
    world.state.service.set(service.id, service);
  deployBroken(world, "pause", "rollback");
  expect(world.images("app")).toEqual(["web:1"]);
});
