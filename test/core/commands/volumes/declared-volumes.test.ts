// Tests what happens to a stack's volume when its Compose file declares the volume differently, or no longer has it.

import { expect, test } from "vitest";
import { rollbackService } from "#core/commands/services/services.ts";
import { deployStack, removeStack } from "#core/commands/stacks/deploy-stack.ts";
import { rollbackStack } from "#core/commands/stacks/rollback-stack.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Shop } from "../shop-with-data.ts";

const withVolume = (volume: string) => stackOf("shop", [serviceOf("shop", "db", { replicas: 1, volume })]);

function declareExternal(shop: Shop) {
  const stack = withVolume("data");
  return shop.run(deployStack({ ...stack, volumes: stack.volumes.map((volume) => ({ ...volume, external: true })) }));
}

test.each([true, "unshared"] as const)(
  "removing a stack with its volumes (%s) keeps one that became external",
  (volumes) => {
    const shop = new Shop();
    const tasksBefore = [...shop.world.state.task.keys()];
    expect(declareExternal(shop).steps).toContainEqual(expect.objectContaining({ description: "it is external now" }));
    shop.settle();
    expect([...shop.world.state.task.keys()]).toEqual(tasksBefore);
    expect(shop.run(removeStack({ name: "shop", volumes })).warnings).toEqual(["these volumes stay: data"]);
    expect(shop.world.state.volumeDeletion.size).toBe(0);
  },
);

test("when a volume is no longer declared external, removing its stack with volumes deletes the volume", () => {
  const shop = new Shop();
  declareExternal(shop);
  shop.deploy();
  shop.run(removeStack({ name: "shop", volumes: true }));
  expect([...shop.world.state.volumeDeletion.keys()]).toEqual(["data"]);
});

test("a rollback to a version whose volume has been removed is refused", () => {
  const shop = new Shop();
  const { volume } = shop.world.state;
  const [firstId = ""] = volume.keys();
  shop.world.nowMs += 1_000;
  shop.run(deployStack(withVolume("new")));
  volume.delete(firstId);
  for (const command of [rollbackStack("shop"), rollbackService({ ref: "shop_db" })])
    expect(() => shop.run<unknown>(command)).toThrow("mounts the volume data, which has been removed");
});

test("agents check the driver of a new volume, but a redeployment does not turn this check on for a volume from an earlier release", () => {
  const shop = new Shop();
  const { volume } = shop.world.state;
  shop.deploy();
  const [{ checksDriver, ...earlier } = expect.fail("there is no volume")] = volume.values();
  expect(checksDriver).toBe(true);
  volume.set(earlier.id, earlier);
  shop.deploy();
  expect([...volume.values()]).toEqual([earlier]);
});
