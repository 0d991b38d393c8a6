// Tests that volume moves finish or end cleanly, despite failures and coordinator restarts.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { NodeSlots } from "#coordinator/volumes/node-slots.ts";
import { VolumeTransferController } from "#coordinator/volumes/volume-transfer-controller.ts";
import { dataOriginOf, hasSameOriginAsLastBackup } from "#core/backups/kept-backups.ts";
import { DavitError } from "#core/base/errors.ts";
import { importVolume, moveVolume } from "#core/commands/volumes/volume-transfers.ts";
import type { State, World } from "#core/model/world.ts";
import { Shop } from "#test/core/commands/shop-with-data.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { listsOf } from "#test/fakes/pins.ts";
import { agreeableStore } from "#test/fakes/volume-store-client.ts";

/**
 * The outcome of the next call to a node: it succeeds, it fails, or the coordinator dies before it receives the result.
 */
type CallOutcome = "works" | "fails" | "dies";

/** Runs the coordinator's transfer controller against fake hosts that record what was copied. */
class Scenario {
  readonly shop = new Shop();
  readonly clock = new FakeClock();
  readonly done: string[] = [];
  /** Whether every last pass ran while no task was using the volume. */
  isClean = true;
  /** How often the service was stopped. `placedAtMs` has the times at which the last step was attempted. */
  stops = 0;
  readonly placedAtMs: number[] = [];
  hasStagedData = false;
  copying = Promise.resolve();
  passMs = 0;
  hasChanges = true;
  pullImage = (): Promise<void> => Promise.resolve();
  recordedSnapshots = async (): Promise<readonly string[]> => [];
  failing: { check?: Error; copy?: Error; place?: Error } = {};
  readonly #fates: CallOutcome[];
  readonly context = controllerContext(this.clock, this.shop.world);
  #part: VolumeTransferController;

  constructor(fates: readonly CallOutcome[]) {
    this.#fates = [...fates];
    this.#part = this.#start();
  }

  worldOf = (state: State): World => ({ ...this.shop.world.world(), state });

  #start(): VolumeTransferController {
    const call = async (what: string): Promise<void> => {
      const fate = this.#fates.shift() ?? "works";
      if (fate === "fails") throw new Error("no answer");
      if (what === "copy last" && this.shop.place === this.shop.dataNode) this.isClean = false;
      this.done.push(what);
      if (fate !== "dies") return;
      this.#part.stop();
      this.#part = this.#start();
      // The stopped coordinator never receives this result.
      await new Promise(() => undefined);
    };
    const part = new VolumeTransferController(this.context, {
      slots: new NodeSlots(),
      client: {
        checkMove: async () => {
          if (this.failing.check !== undefined) throw this.failing.check;
        },
        copy: async (_from, _to, _volume, isLast) => {
          this.hasStagedData = true;
          if (this.failing.copy !== undefined) throw this.failing.copy;
          await call(isLast ? "copy last" : "copy");
          await this.copying;
          if (this.passMs > 0) await this.clock.sleep(this.passMs);
          return this.hasChanges;
        },
        discardStaging: async () => void (this.hasStagedData = false),
        cleanUpSource: async () => undefined,
        recordedSnapshots: () => this.recordedSnapshots(),
      },
      store: {
        ...agreeableStore(async (_node, { content, keepAs }) => {
          this.placedAtMs.push(this.clock.bootMs());
          if (this.failing.place !== undefined) throw this.failing.place;
          await call("place");
          return content.kind === "new" ? { keptAs: keepAs } : {};
        }),
        prepareImage: () => this.pullImage(),
      },
    });
    part.start();
    return part;
  }

  move(node: string): void {
    this.shop.run(moveVolume({ ref: "data", node, worldOf: this.worldOf }));
    this.context.notify();
  }

  get events(): readonly string[] {
    return this.context.events.map(({ type, message }) => `${type}: ${message}`);
  }

  /** Runs the hosts and the planner until no transfer is pending. Returns false if that does not happen. */
  async run(stepMs = 70_000): Promise<boolean> {
    for (let turn = 0; turn < 60; turn++) {
      await this.clock.advance(stepMs);
      const wasRunning = this.shop.place === this.shop.dataNode;
      this.shop.settle();
      if (wasRunning && this.shop.place !== this.shop.dataNode) this.stops += 1;
      this.context.notify();
      if (this.shop.world.state.volumeTransfer.size === 0) return true;
    }
    return false;
  }
}

test("a volume move finishes despite failures and restarts, or is abandoned after three failures", async () => {
  const fates = fc.array(fc.constantFrom<CallOutcome>("works", "fails", "dies"), { maxLength: 8 });
  await fc.assert(
    fc.property(fates, async (given) => {
      const story = new Scenario(given);
      const { shop } = story;
      shop.run(moveVolume({ ref: "data", node: shop.other, worldOf: story.worldOf }));
      expect(await story.run()).toBe(true);
      shop.settle();
      const isGivenUp = story.events.some((event) => event.includes("given up after 3 failures"));
      expect([shop.place, story.isClean]).toEqual([isGivenUp ? shop.dataNode : shop.other, true]);
      expect(shop.world.state.volume.size).toBe(1);
      if (isGivenUp) expect(given.filter((fate) => fate === "fails").length).toBeGreaterThanOrEqual(3);
      else expect(story.done.slice(-2)).toEqual(["copy last", "place"]);
    }),
    { seed: 7, numRuns: 25 },
  );
});

test("when the last step of a volume move keeps failing, the move is retried with backoff, abandoned after three attempts, and leaves no temporary data", async () => {
  const story = new Scenario([]);
  const { shop } = story;
  story.failing.place = new Error("the file system is read-only");
  story.move(shop.other);
  expect(await story.run(200)).toBe(true);
  await story.run();
  const [first = 0, second = 0, third = 0] = story.placedAtMs;
  expect([story.placedAtMs.length, story.stops]).toEqual([3, 3]);
  expect(third - second).toBeGreaterThan(second - first + 500);
  expect([shop.place, story.hasStagedData]).toEqual([shop.dataNode, false]);
  expect(story.events).toEqual([
    "volume.transfer_failed: move of volume data: an attempt failed and will be retried: the file system is read-only",
    "volume.transfer_failed: move of volume data: an attempt failed and will be retried: the file system is read-only",
    "volume.transfer_ended: move of volume data: given up after 3 failures: the file system is read-only",
  ]);
});

test.each([
  [true, 4],
  [false, 2],
])("a volume move repeats a long pass only if it has found changes (changes: %s)", async (hasChanges, passes) => {
  const story = Object.assign(new Scenario([]), { hasChanges, passMs: 6_000 });
  story.move(story.shop.other);
  expect(await story.run()).toBe(true);
  expect(story.done).toEqual([...Array<string>(passes).fill("copy"), "copy last", "place"]);
});

test("a volume move is abandoned without stopping the service if unrelated data appears on the target node during the copy", async () => {
  const story = new Scenario([]);
  const { shop } = story;
  story.failing.check = new DavitError("conflict", "the target has other data");
  story.move(shop.other);
  expect(await story.run()).toBe(true);
  expect([shop.place, story.stops, story.hasStagedData]).toEqual([shop.dataNode, 0, false]);
  expect(story.events).toEqual(["volume.transfer_ended: move of volume data: the target has other data"]);
});

test.each([
  [new Error("read error"), "given up after 3 failures: read error"],
  [new DavitError("conflict", "no space", { kind: "no_space" }), "no space"],
])("a volume move whose first step keeps failing ends without stopping the service: %s", async (error, reason) => {
  const story = new Scenario([]);
  story.failing.copy = error;
  story.move(story.shop.other);
  expect(await story.run()).toBe(true);
  expect([story.stops, story.hasStagedData]).toEqual([0, false]);
  expect(story.events.at(-1)).toBe(`volume.transfer_ended: move of volume data: ${reason}`);
});

test("a volume move that is cancelled between two attempts leaves no data on the target", async () => {
  const story = new Scenario([]);
  const { shop, clock } = story;
  story.failing.copy = new Error("no space left on device");
  story.move(shop.other);
  await clock.advance(500);
  expect([story.hasStagedData, story.events.length]).toEqual([true, 1]);
  story.move(shop.dataNode);
  await clock.advance(10);
  expect([story.hasStagedData, story.stops]).toEqual([false, 0]);
});

test("a volume import keeps the data that it replaces as a separate volume on the same node, even if the coordinator restarts", async () => {
  const story = new Scenario(["dies"]);
  const { shop } = story;
  shop.run(importVolume({ ref: "data", worldOf: story.worldOf }));
  expect(await story.run()).toBe(true);
  const { volume, volumePin } = shop.world.state;
  const kept = [...volume.values()].filter(({ originalName }) => originalName === "data");
  expect(kept.map(({ id }) => listsOf(volumePin.get(id))?.nodeIds)).toEqual([[shop.dataNode]]);
  expect(story.events.at(-1)).toContain(
    `its old data stays as volume ${kept[0]?.name} until you run \`davit volume prune ${kept[0]?.name}\``,
  );
});

test.each([
  ["may be removed if the source has recorded the last one", async () => ["last", "first"], true],
  ["are kept if the source's disk has gone back to a state from before the last one", async () => ["first"], false],
  ["are kept if the source's record of them cannot be read", () => Promise.reject(new Error("I/O error")), false],
])("after a move, the earlier backups %s", async (_title, recordedSnapshots, isSameData) => {
  const scenario = new Scenario([]);
  const { shop, context, clock, worldOf } = scenario;
  const { state } = shop.world;
  const { id } = shop.pin ?? expect.fail("no pin");
  const origin = dataOriginOf(state, id, shop.dataNode);
  state.volumeBackup.set(id, { id, lastBackup: { atMs: 1, snapshot: "last", bytes: 1, origin, isNotedOnNode: true } });
  scenario.recordedSnapshots = recordedSnapshots;
  shop.run(moveVolume({ ref: "data", node: shop.other, worldOf }));
  for (let turn = 0; turn < 10; turn++) {
    context.notify();
    await clock.advance(1_000);
    shop.settle();
  }
  expect(shop.pin?.nodeIds).toEqual([shop.other]);
  expect(hasSameOriginAsLastBackup(state, id, shop.other)).toBe(isSameData);
});

test("an import locks its volume only after a container of `davit run` has ended", async () => {
  const story = new Scenario([]);
  const { service, volumeTransfer } = story.shop.world.state;
  const [db = expect.fail("no service")] = service.values();
  service.set(db.id, { ...db, oneOffSourceId: db.id });
  story.shop.run(importVolume({ ref: "data", worldOf: story.worldOf }));
  story.context.notify();
  await story.clock.advance(70_000);
  expect([...volumeTransfer.values()].map(({ isLocked }) => isLocked)).toEqual([undefined]);
  service.set(db.id, db);
  expect([await story.run(), story.done, story.stops]).toEqual([true, ["place"], 1]);
});

test("at most 16 moves copy from one node at a time", async () => {
  const story = new Scenario([]);
  const { promise, resolve } = Promise.withResolvers<void>();
  story.copying = promise;
  for (const ref of story.shop.addVolumes(20)) story.shop.run(moveVolume({ ref, worldOf: story.worldOf }));
  story.context.notify();
  await story.clock.advance(70_000);
  expect(story.done).toHaveLength(16);
  resolve();
  expect(await story.run()).toBe(true);
});

test("a move stops no service until the target has its image", async () => {
  const story = new Scenario([]);
  const download = Promise.withResolvers<void>();
  story.pullImage = () => download.promise;
  story.move(story.shop.other);
  expect([await story.run(), story.stops]).toEqual([false, 0]);
  download.resolve();
  expect([await story.run(), story.stops]).toEqual([true, 1]);
});

test("a move to a node that cannot get the image ends with the reason, and stops no service", async () => {
  const story = new Scenario([]);
  story.pullImage = () => Promise.reject(new DavitError("conflict", "the image was not found"));
  story.move(story.shop.other);
  expect([await story.run(), story.stops]).toEqual([true, 0]);
  expect(story.events.at(-1)).toMatch(/transfer_ended.*the image was not found/);
});

test("the download of a cancelled move does not delay the next move", async () => {
  const story = new Scenario([]);
  story.pullImage = () => new Promise(() => undefined);
  for (const node of [story.shop.other, story.shop.dataNode]) {
    story.move(node);
    await story.clock.advance(1_000);
  }
  story.pullImage = () => Promise.resolve();
  story.move(story.shop.other);
  expect([await story.run(), story.stops]).toEqual([true, 1]);
});
