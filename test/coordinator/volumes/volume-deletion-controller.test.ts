// Tests that the data of removed volumes is deleted as soon as possible, and that failed deletions are retried with
// backoff.

import { expect, test } from "vitest";
import { VolumeDeletionController } from "../../../src/coordinator/volumes/volume-deletion-controller.ts";
import { removeStaleData, removeVolume } from "../../../src/core/commands/volumes/volumes.ts";
import { clusterOf } from "../../../src/core/facts/nodes.ts";
import { asId } from "../../../src/core/model/ids.ts";
import type { StoredVolume } from "../../../src/core/protocol/volume-store-calls.ts";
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
    store: { list: async () => new Map() },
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
  const deletions = new VolumeDeletionController(context, {
    store: { list: async () => new Map() },
    deleteOnNode: () => expect.fail("the copy is deleted"),
  });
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
  const deletions = new VolumeDeletionController(context, {
    store: { list: async () => new Map() },
    deleteOnNode: () => expect.fail("the copy is deleted"),
  });
  deletions.start();
  await settle();
  expect(shop.pin?.staleNodeIds).toContain(shop.dataNode);
  deletions.stop();
});

/** Runs the pending deletions on nodes that all list `stored`. Returns the deleted names and the events. */
async function runDeletions(model: WorldModel, stored: readonly StoredVolume[]) {
  const context = controllerContext(new FakeClock(), model);
  const deleted = new Set<string>();
  const controller = new VolumeDeletionController(context, {
    store: { list: async () => new Map(stored.map((volume) => [volume.name, volume])) },
    deleteOnNode: async (_node, name, wasUsed) => wasUsed && deleted.add(name).size > 0,
  });
  controller.start();
  await settle();
  controller.stop();
  return { deleted: [...deleted], events: context.events.map(({ message }) => message).join() };
}

test.each(["data", "data.replaced-1"])(
  "old data (%s) is deleted only if the volume's node still lists the current data at that moment",
  async (name) => {
    for (const hasCurrentData of [true, false]) {
      const shop = new Shop();
      const { volume, volumePin } = shop.world.state;
      const [pin = expect.fail("no pin"), [data = expect.fail("no volume")]] = [shop.pin, volume.values()];
      const id = asId<"volume">("replaced");
      volumePin.set(pin.id, { ...pin, staleNodeIds: [shop.other] });
      volume.set(id, { ...data, id, name: "data.replaced-1", originalName: "data" });
      volumePin.set(id, { id, nodeIds: [shop.other], createdOnNodeIds: [shop.other] });
      shop.run(name === "data" ? removeStaleData(name) : removeVolume(id, true));
      const { deleted, events } = await runDeletions(shop.world, hasCurrentData ? [{ name: "data", labels: {} }] : []);
      expect([deleted, events.includes("is not deleted")]).toEqual([hasCurrentData ? [name] : [], !hasCurrentData]);
    }
  },
);

test("a deletion that has waited for its host keeps a volume of that name which this cluster has not created", async () => {
  for (const creator of ["this cluster", "another cluster", "a user"]) {
    const { world, dataNode } = new Shop();
    const targets = [{ nodeId: dataNode, isKnownToHaveData: true, wasHostAway: true } as const];
    world.state.volumeDeletion.set("logs", { id: "logs", targets, requestedAtMs: 0 });
    const labels = { "davit.cluster": creator === "this cluster" ? clusterOf(world.state).id : "other" };
    const marks = creator === "a user" ? { labels: {}, unmarked: { isEmpty: false } } : { labels };
    const { deleted } = await runDeletions(world, [{ name: "logs", ...marks }]);
    expect([deleted, world.state.volumeDeletion.size]).toEqual([creator === "this cluster" ? ["logs"] : [], 0]);
  }
});
