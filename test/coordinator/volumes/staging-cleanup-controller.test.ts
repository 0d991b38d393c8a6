// Tests that staging volumes which a crash has left on a node are deleted, and that those in use are not.

import { expect, test } from "vitest";
import { StagingCleanupController } from "../../../src/coordinator/volumes/staging-cleanup-controller.ts";
import { moveVolume } from "../../../src/core/commands/volumes/volume-transfers.ts";
import { stagingName } from "../../../src/core/model/staging-volume.ts";
import { Shop } from "../../core/commands/shop-with-data.ts";
import { controllerContext } from "../../fakes/controller-context.ts";
import { FakeClock } from "../../fakes/fake-clock.ts";

test("a staging volume is deleted with an event once no operation owns it and its node answers, even if the first attempt fails", async () => {
  const [shop, clock] = [new Shop(), new FakeClock()];
  const context = controllerContext(clock, shop.world);
  const { id } = shop.run(moveVolume({ ref: "data", node: shop.other, worldOf: context.worldOf }));
  const [owned, leftover] = [stagingName("incoming", id), stagingName("copying", id)];
  const names = new Set([owned, leftover]);
  let failures = 1;
  const controller = new StagingCleanupController(context, {
    hasOperations: () => true,
    hosts: {
      listStaging: async (node) => (node.id === shop.other ? [...names] : []),
      removeStaging: async (_node, name) =>
        failures-- > 0 ? Promise.reject(new Error("no answer")) : names.delete(name),
    },
  });
  controller.start();
  await clock.advance(10_000);
  expect([...names]).toEqual([owned]);
  expect(context.events.map(({ message }) => message)).toEqual([expect.stringContaining(leftover)]);
  shop.world.presence.set(shop.other, "lost");
  shop.world.state.volumeTransfer.clear();
  await clock.advance(10_000);
  expect([...names]).toEqual([owned]);
  shop.world.presence.set(shop.other, "ready");
  await clock.advance(10_000);
  expect([...names]).toEqual([]);
  controller.stop();
});
