// Tests that the data of removed volumes is deleted as soon as possible, and that failed deletions are retried with
// backoff.

import { expect, test } from "vitest";
import { NodeSlots } from "#coordinator/volumes/node-slots.ts";
import { VolumeDeletionController } from "#coordinator/volumes/volume-deletion-controller.ts";
import { DavitError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { removeStaleData, removeVolume } from "#core/commands/volumes/volumes.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { listOf } from "#core/model/lists.ts";
import { nextLineage } from "#core/model/volumes/data-history.ts";
import type { StoredVolume } from "#core/protocol/volume-store-calls.ts";
import { deleteVolume } from "#ssh/host-data/host-volumes.ts";
import { Shop } from "#test/core/commands/shop-with-data.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock, settle } from "#test/fakes/fake-clock.ts";
import { pinFrom } from "#test/fakes/pins.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

const MINUTE_MS = 60_000;
const UNCHANGED = { files: 30, olderFiles: 30, isChanged: false };

/** Starts the controller with data of a removed volume on n1 and n2. `answer` supplies the result of each deletion. */
function startDeletions(answer: (node: string) => boolean | Error) {
  const clock = new FakeClock();
  const model = new WorldModel();
  const copies = ["n1", "n2"].map((name) => ({ nodeId: model.node(name), isKnownToHaveData: true }) as const);
  model.state.volumeDeletion.set("data", { id: "data", targets: copies, requestedAtMs: 0 });
  const tries: string[] = [];
  const context = controllerContext(clock, model);
  const deletions = new VolumeDeletionController(context, {
    slots: new NodeSlots(),
    filesSince: async () => UNCHANGED,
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
    slots: new NodeSlots(),
    filesSince: async () => UNCHANGED,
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
    slots: new NodeSlots(),
    filesSince: async () => UNCHANGED,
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
    slots: new NodeSlots(),
    filesSince: async () => UNCHANGED,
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
      volumePin.set(pin.id, pinFrom({ ...pin, staleNodeIds: [shop.other] }));
      volume.set(id, { ...data, id, name: "data.replaced-1", originalName: "data" });
      volumePin.set(id, pinFrom({ id, nodeIds: [shop.other], createdOnNodeIds: [shop.other] }));
      shop.run(name === "data" ? removeStaleData(name) : removeVolume(id, true));
      const { deleted, events } = await runDeletions(shop.world, hasCurrentData ? [{ name: "data", labels: {} }] : []);
      expect([deleted, events.includes("is not deleted")]).toEqual([hasCurrentData ? [name] : [], !hasCurrentData]);
    }
  },
);

test.each([
  ["deletes the old copy if the current data is unchanged", "first", false, true],
  ["keeps the old copy if the current data is empty", "first", true, false],
  ["keeps the old copy if the folder of the current data was replaced", "second", false, false],
])("a prune that has waited for its node %s", async (_, dataId, isEmpty, isDeleted) => {
  const shop = new Shop();
  const { volumePin, nodeStatus } = shop.world.state;
  const [pin = expect.fail("no pin"), status = expect.fail("no status")] = [shop.pin, nodeStatus.get(shop.other)];
  const lineage = nextLineage("g1");
  const reportedData = { nodeId: shop.dataNode, generation: "g1", dataId: "first" };
  volumePin.set(pin.id, pinFrom({ ...pin, staleNodeIds: [shop.other], lineage, reportedData }));
  nodeStatus.set(shop.other, { ...status, lastSeenAtMs: 0 });
  shop.run(removeStaleData("data"));
  nodeStatus.set(shop.other, status);
  const old = { name: "data", labels: {} };
  const current: StoredVolume = {
    ...old,
    history: { volume: "data", role: "primary", dataId, lineage },
    ...(isEmpty && { isEmpty }),
  };
  const deleted: string[] = [];
  const controller = new VolumeDeletionController(controllerContext(new FakeClock(), shop.world), {
    slots: new NodeSlots(),
    filesSince: async () => UNCHANGED,
    store: { list: async ({ id }) => new Map([["data", id === shop.dataNode ? current : old]]) },
    deleteOnNode: async (id) => deleted.push(id) > 0,
  });
  controller.start();
  await settle();
  controller.stop();
  expect([deleted, shop.pin?.staleNodeIds]).toEqual(isDeleted ? [[shop.other], undefined] : [[], [shop.other]]);
});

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

test("a node deletes at most 16 volumes at a time", async () => {
  const [clock, model] = [new FakeClock(), new WorldModel()];
  const targets = [{ nodeId: model.node("n1"), isKnownToHaveData: true } as const];
  for (let index = 0; index < 20; index++)
    model.state.volumeDeletion.set(`v${index}`, { id: `v${index}`, targets, requestedAtMs: 0 });
  const { promise, resolve } = Promise.withResolvers<boolean>();
  let started = 0;
  new VolumeDeletionController(controllerContext(clock, model), {
    slots: new NodeSlots(),
    filesSince: async () => UNCHANGED,
    store: { list: async () => new Map() },
    deleteOnNode: () => {
      started++;
      return promise;
    },
  }).start();
  await clock.advance(MINUTE_MS);
  expect(started).toBe(16);
  resolve(true);
  for (let turn = 0; turn < 3; turn++) await clock.advance(MINUTE_MS);
  expect(model.state.volumeDeletion.size).toBe(0);
});

test.each([
  ["ends if a user's own container mounts the old copy", "look  data\n", true],
  ["waits if only the container of an ended task mounts the old copy", "db task1 data\n", false],
])("a prune %s", async (_, containers, isKept) => {
  const shop = new Shop();
  const { volumePin, volumeDeletion } = shop.world.state;
  const pin = shop.pin ?? expect.fail("no pin");
  volumePin.set(pin.id, pinFrom({ ...pin, staleNodeIds: [shop.other] }));
  shop.run(removeStaleData("data"));
  const exec = async (argv: readonly string[]) => ({
    exitCode: argv.includes("rm") ? 1 : 0,
    stdout: argv.includes("ps") ? containers : "data c\n",
    stderr: "",
  });
  const controller = new VolumeDeletionController(controllerContext(new FakeClock(), shop.world), {
    slots: new NodeSlots(),
    filesSince: async () => UNCHANGED,
    store: { list: async () => new Map([["data", { name: "data", labels: {} }]]) },
    deleteOnNode: (target, volume, wasUsed) => deleteVolume({ target, exec }, { volume, clusterId: "c", wasUsed }),
  });
  controller.start();
  await settle();
  controller.stop();
  expect([volumeDeletion.size, shop.pin?.staleNodeIds]).toEqual(isKept ? [0, [shop.other]] : [1, undefined]);
});

test.each([
  ["keeps the old copy if the volume was emptied and written again", { olderFiles: 1, isChanged: true }, false, false],
  ["keeps an old copy that was written meanwhile", {}, true, false],
  ["deletes the old copy if the volume is in ordinary use", { olderFiles: 25, isChanged: true }, false, true],
  ["deletes the old copy if the volume is as small as the user saw it", { files: 1, olderFiles: 1 }, false, true],
])("a waiting prune %s", async (_, current, isChanged, isDeleted) => {
  const shop = new Shop();
  const { volumePin, nodeStatus } = shop.world.state;
  const [pin = expect.fail("no pin"), status = expect.fail("no status")] = [shop.pin, nodeStatus.get(shop.other)];
  const third = shop.join("n3");
  volumePin.set(pin.id, pinFrom({ ...pin, staleNodeIds: [shop.other, third] }));
  nodeStatus.set(shop.other, { ...status, lastSeenAtMs: 0 });
  const requestedAtMs = shop.world.nowMs;
  shop.run(removeStaleData("data", shop.other));
  shop.world.nowMs += MINUTE_MS;
  shop.run(removeStaleData("data", third));
  nodeStatus.set(shop.other, status);
  const deleted: string[] = [];
  const controller = new VolumeDeletionController(controllerContext(new FakeClock(), shop.world), {
    slots: new NodeSlots(),
    filesSince: async ({ id }, _name, sinceMs) =>
      sinceMs > requestedAtMs ? UNCHANGED : { ...UNCHANGED, ...(id === shop.dataNode ? current : { isChanged }) },
    store: { list: async () => new Map([["data", { name: "data", labels: {} }]]) },
    deleteOnNode: async (id) => deleted.push(id) > 0,
  });
  controller.start();
  await settle();
  controller.stop();
  expect([deleted.includes(shop.other), shop.pin?.staleNodeIds]).toEqual([
    isDeleted,
    isDeleted ? undefined : [shop.other],
  ]);
  expect(shop.pin?.givenUpOn).toEqual(isDeleted ? undefined : [{ nodeId: shop.other }]);
});

test.each([
  ["keeps the volume if that container has written since", true],
  ["goes on if that container has written nothing", false],
])("a deletion of a whole volume that has waited for a user's container %s", async (_, isChanged) => {
  const [clock, { world, dataNode }] = [new FakeClock(), new Shop()];
  const targets = [{ nodeId: dataNode, isKnownToHaveData: true } as const];
  world.state.volumeDeletion.set("logs", { id: "logs", stack: "shop", targets, requestedAtMs: 0 });
  let tries = 0;
  const controller = new VolumeDeletionController(controllerContext(clock, world), {
    slots: new NodeSlots(),
    filesSince: async () => ({ ...UNCHANGED, isChanged }),
    store: { list: async () => new Map([["logs", { name: "logs", labels: {} }]]) },
    deleteOnNode: async () => {
      if (++tries === 1) throw new DavitError("conflict", "container look uses it");
      return true;
    },
  });
  controller.start();
  await clock.advance(5 * MINUTE_MS);
  controller.stop();
  expect([tries, world.state.volumeDeletion.size, listOf(world.state, "removedVolume")]).toEqual(
    isChanged ? [1, 0, [{ name: "logs", stack: "shop", nodeIds: [dataNode] }]] : [2, 0, []],
  );
});
