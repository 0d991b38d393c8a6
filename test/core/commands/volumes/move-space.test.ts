// Tests that a move checks at its commit which old copies it would have to delete.

import { expect, test } from "vitest";
import { DavitError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { unchanged } from "#core/commands/base/command.ts";
import { withOldCopyDeleted } from "#core/commands/volumes/move-space.ts";
import { allLists, pinFrom } from "#test/fakes/pins.ts";
import { Shop } from "../shop-with-data.ts";

test("a move that may delete an old copy is refused if another of its volumes has one there too", () => {
  const shop = new Shop();
  shop.addVolumes(1);
  const { volume, volumePin } = shop.world.state;
  for (const pin of allLists(volumePin)) volumePin.set(pin.id, pinFrom({ ...pin, staleNodeIds: [shop.other] }));
  const [named = expect.fail("no volume")] = volume.values();
  const volumeIds = [...volume.values()].map(({ id }) => id);
  const command = withOldCopyDeleted(
    () => ({
      ...unchanged(named),
      changes: [
        {
          op: "put",
          kind: "volumeTransfer",
          record: { id: asId("move"), volumeIds, from: shop.dataNode, to: shop.other, startedAtMs: 0 },
        },
      ],
    }),
    new DavitError("conflict", "no space"),
  );
  expect(() => shop.run(command)).toThrow("the old data on that node takes up space");
});
