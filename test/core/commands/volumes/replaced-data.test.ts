// Tests what the removal of a stack, or the expiry of a preview, does to data that an import has replaced.

import { expect, test } from "vitest";
import { deployStack, removeStack } from "#core/commands/stacks/deploy-stack.ts";
import { completeTransfer } from "#core/commands/volumes/transfer-stages.ts";
import { importVolume } from "#core/commands/volumes/volume-transfers.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Shop } from "../shop-with-data.ts";

function shopAfterImport(fields: object = {}): Shop {
  const shop = new Shop();
  const { volume, volumeTransfer } = shop.world.state;
  for (const record of volume.values()) volume.set(record.id, { ...record, ...fields });
  shop.run(importVolume({ ref: "data", worldOf: () => shop.world.world() }));
  for (const { id, volumeIds } of volumeTransfer.values())
    shop.run(completeTransfer(id, new Map(volumeIds.map((volumeId) => [volumeId, "data.replaced-1"]))));
  return shop;
}

const deletedIn = ({ world }: Shop) => [...world.state.volumeDeletion.keys()];

test.each([true, "unshared"] as const)("replaced data is deleted with its volume's data (volumes: %s)", (volumes) => {
  const shop = shopAfterImport();
  shop.run(removeStack({ name: "shop", volumes }));
  expect(deletedIn(shop)).toEqual(["data", "data.replaced-1"]);
});

test.each([{ external: true }, { isDeclaredExternal: true }])(
  "the replaced data of a volume with %j survives each removal of the stack",
  (fields) => {
    const shop = shopAfterImport(fields);
    for (const volumes of ["unshared", true, true] as const)
      expect(shop.run(removeStack({ name: "shop", volumes })).warnings.join()).toMatch(
        /volumes stay: .*data.replaced-1/,
      );
    expect(deletedIn(shop)).toEqual([]);
  },
);

test("a preview's expiry keeps the replaced data of a volume that another stack mounts", () => {
  const shop = shopAfterImport();
  const stack = stackOf("blog", [serviceOf("blog", "db", { replicas: 1, volume: "data" })]);
  shop.run(deployStack({ ...stack, volumes: stack.volumes.map((volume) => ({ ...volume, external: true })) }));
  shop.run(removeStack({ name: "shop", volumes: "unshared" }));
  expect(deletedIn(shop)).toEqual([]);
});
