// Tests that the data of removed volumes is deleted as soon as possible, and that failed deletions are retried with
// backoff.

import { expect, test } from "vitest";
import { VolumeDeletionController } from "../../../src/coordinator/volumes/volume-deletion-controller.ts";
import { removeStaleData } from "../../../src/core/commands/volumes/volumes.ts";
import { asId } from "../../../src/core/model/ids.ts";
import { Shop } from "../../core/commands/shop-with-data.ts";
import { controllerContext } from "../../fakes/controller-context.ts";
import { FakeClock, settle } from "../../fakes/fake-clock.ts";
import { WorldModel } from "../../fakes/world-model.ts";

const MINUTE_MS = 60_000;

/** Starts the controller with data of a removed volume on n1 and n2. `answer` supplies the result of each deletion. */
function startDeletions(answer: (node: string) => boolean | Error) {
  const clock = new FakeClock();
  const model = new WorldModel();
  const copies = ["n1", "n2"].map((name) => ({ nodeId: model.node(name), isKnownToHaveData: true }) as const);
  model.state.volumeDeletion.set("data", { id: "data", targets: copies, requestedAtMs: 0 });
  const tries: string[] = [];
  const context = controllerContext(clock, model);
  const deletions = new VolumeDeletionController(context, {
    deleteOnNode: async (id) => {
      tries.push(id);
      const answered = answer(id);
      if (answered instanceof Error) throw answered;
      return answered;
    },
  });
  deletions.start();
  const events = (): readonly string[] => context.events.map(({ message }) => message);
  return { clock, model, tries, events, deletions, tell: context.notify };
}

test("a removed volume's data is deleted on connected nodes immediately, and on lost nodes when they return", async () => {
  const { model, tries, events, deletions, tell } = startDeletions(() => true);
  model.lose(asId("n2"));
  deletions.wake();
  deletions.wake();
  await settle();
  expect(tries).toEqual(["n1"]);
  expect(events()).toEqual(["data of removed volume data deleted on n1"]);
  model.reconnect(asId("n2"));
  tell();
  await settle();
  expect(tries).toEqual(["n1", "n2"]);
  expect(model.state.volumeDeletion.size).toBe(0);
});

test("a failed deletion of volume data is retried with backoff, and its reason is reported once", async () => {
  let isHeld = true;
  const { clock, model, tries, events, deletions } = startDeletions((node) =>
    node === "n2" && isHeld ? new Error("container backup has it") : false,
  );
  deletions.wake();
  await clock.advance(60 * MINUTE_MS);
  expect(tries.length).toBeLessThan(80);
  expect(events()).toEqual(["data of removed volume data cannot be deleted on n2: container backup has it"]);
  isHeld = false;
  await clock.advance(MINUTE_MS);
  expect(model.state.volumeDeletion.size).toBe(0);
  deletions.stop();
});

test("a pending deletion of a volume's outdated copy is cancelled if the copy's node returns after the current data has been lost", async () => {
  const shop = new Shop();
  shop.world.lose(shop.dataNode);
  shop.forget(shop.other);
  shop.run(removeStaleData("data"));
  shop.world.lose(shop.other);
  shop.world.reconnect(shop.dataNode);
  const context = controllerContext(new FakeClock(), shop.world);
  const deletions = new VolumeDeletionController(context, { deleteOnNode: () => expect.fail("the copy is deleted") });
  deletions.start();
  await settle();
  expect(context.events.map(({ message }) => message)).toEqual([expect.stringContaining("is not deleted")]);
  expect(shop.pin?.staleNodeIds).toEqual([shop.dataNode]);
  deletions.stop();
});

test("a pruned old copy is not deleted if its node returns after the volume has started empty", async () => {
  const shop = new Shop();
  shop.world.lose(shop.dataNode);
  shop.forget(shop.other);
  shop.run(removeStaleData("data"));
  shop.world.lose(shop.other);
  shop.world.node("third");
  shop.forget();
  shop.world.reconnect(shop.dataNode);
  const context = controllerContext(new FakeClock(), shop.world);
  const deletions = new VolumeDeletionController(context, { deleteOnNode: () => expect.fail("the copy is deleted") });
  deletions.start();
  await settle();
  expect(shop.pin?.staleNodeIds).toContain(shop.dataNode);
  deletions.stop();
});
