// Tests that staging volumes which a crash has left on a node are deleted, and that those in use are not.

import { expect, test } from "vitest";
import { volumeDeletionViews } from "#api/views/volumes/volume-views.ts";
import { StagingCleanupController } from "#coordinator/volumes/staging-cleanup-controller.ts";
import { restoreVolume } from "#core/commands/backups/volume-backups.ts";
import { moveVolume } from "#core/commands/volumes/volume-transfers.ts";
import { stagingName } from "#core/model/volumes/staging-volume.ts";
import { Shop } from "#test/core/commands/shop-with-data.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";

test("a leftover temporary volume stays listed while its node is down or its deletion fails, and is then deleted with an event", async () => {
  const [shop, clock] = [new Shop(), new FakeClock()];
  const context = controllerContext(clock, shop.world);
  const { id } = shop.run(moveVolume({ ref: "data", node: shop.other, worldOf: context.worldOf }));
  const [owned, leftover] = [stagingName("incoming", id), stagingName("copying", id)];
  const names = new Set([owned, leftover]);
  let failures = 1;
  const controller = new StagingCleanupController(context, {
    client: {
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
  const listed = (): readonly string[] =>
    volumeDeletionViews(context.worldOf(shop.world.state)).map(
      ({ volume, nodes }) => `${volume}: ${nodes[0]?.message}`,
    );
  expect(listed()).toEqual([`${owned}: the node is down: the data is deleted when the node is back`]);
  shop.world.presence.set(shop.other, "ready");
  failures = Infinity;
  await clock.advance(10_000);
  expect(listed()).toEqual([`${owned}: no answer`]);
  failures = 0;
  await clock.advance(60_000);
  expect([[...names], listed()]).toEqual([[], []]);
  controller.stop();
});

test("the staging volume of a restore that fails within a second is deleted", async () => {
  const [shop, clock] = [new Shop(), new FakeClock()];
  const context = controllerContext(clock, shop.world);
  const [{ id } = expect.fail("no volume")] = shop.world.state.volume.values();
  const names = new Set<string>();
  const controller = new StagingCleanupController(context, {
    client: {
      listStaging: async (node) => (node.id === shop.other ? [...names] : []),
      removeStaging: async (_node, name) => names.delete(name),
    },
  });
  const input = { ref: id, snapshot: "latest", node: shop.other, worldOf: context.worldOf, isConnected: () => false };
  const restore = restoreVolume({
    ...input,
    source: { repository: "s3:https://s3.test/backups", volume: "data", password: "pw" },
  });
  controller.start();
  await clock.advance(1_000);
  await context.queue.commit((state) => restore(state, commandContext(clock.nowMs())));
  names.add(stagingName("incoming", id));
  await clock.advance(500);
  expect(names.size).toBe(1);
  await context.queue.commit(() => ({ changes: [{ op: "put", kind: "volumeBackup", record: { id } }], result: 0 }));
  await clock.advance(10_000);
  expect([...names]).toEqual([]);
  controller.stop();
});

test("a staging volume that a cancelled restore writes after the node's last check is deleted when the restore ends", async () => {
  const [shop, clock] = [new Shop(), new FakeClock()];
  const names = new Set<string>();
  const controller = new StagingCleanupController(controllerContext(clock, shop.world), {
    client: { listStaging: async () => [...names], removeStaging: async (_node, name) => names.delete(name) },
  });
  controller.start();
  await clock.advance(10_000);
  names.add(stagingName("incoming", shop.pin?.id ?? expect.fail("no volume")));
  controller.checkAgain(shop.other);
  await clock.advance(10_000);
  expect([...names]).toEqual([]);
  controller.stop();
});
