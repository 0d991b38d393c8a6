// Tests how volume backups and restores run: what they are told, which ones wait for each other, and that they finish
// however often the coordinator is killed.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { createToken } from "#core/commands/access/tokens.ts";
import { backUpVolume, cancelRestore, restoreVolume, verifyBackup } from "#core/commands/backups/volume-backups.ts";
import { pinFrom } from "#test/fakes/pins.ts";
import { Scenario, type CallOutcome } from "./backup-scenario.ts";

test("after the coordinator is killed, it repeats an interrupted volume backup or restore with the same password, but never a finished one", async () => {
  const fates = fc.array(fc.constantFrom<CallOutcome>("works", "dies"), { maxLength: 6 });
  await fc.assert(
    fc.property(fates, async (given) => {
      const story = new Scenario(given);
      const { shop, worldOf } = story;
      for (let turn = 0; turn < 2; turn++) {
        shop.run(backUpVolume({ ref: "data", repository: "/mnt", worldOf }));
        expect(await story.run()).toBe(true);
      }
      shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf, isConnected: () => true }));
      expect(await story.run()).toBe(true);
      expect(shop.world.state.volumeTransfer.size).toBe(1);
      expect(story.passwords.size).toBe(1);
      expect([...new Set(story.done)]).toEqual(["backup", "restore"]);
      const deaths = given.slice(0, story.done.length).filter((fate) => fate === "dies").length;
      expect(story.done.length).toBe(3 + deaths);
    }),
    { seed: 5, numRuns: 20 },
  );
});

test("only the first backup after a failed trial restore reads all files again", async () => {
  const story = new Scenario([]);
  const { shop, worldOf, clock } = story;
  const backUp = async (): Promise<boolean | undefined> => {
    await clock.advance(1_000);
    shop.run(backUpVolume({ ref: "data", repository: "/old", worldOf }));
    await story.run();
    return story.readsAllFiles;
  };
  expect(await backUp()).toBe(false);
  const { volumeBackup } = shop.world.state;
  const lastFailures = { verify: { atMs: clock.nowMs(), message: "ledger differs" } };
  for (const record of volumeBackup.values()) volumeBackup.set(record.id, { ...record, lastFailures });
  expect([await backUp(), await backUp()]).toEqual([true, false]);
});

test("the coordinator passes the period in which backups failed to a volume restore, even if davit 0.2.0 recorded the failure", async () => {
  const story = new Scenario([]);
  const { shop, worldOf } = story;
  shop.run(backUpVolume({ ref: "data", repository: "/mnt", worldOf }));
  await story.run();
  const { volumeBackup } = shop.world.state;
  const [record = expect.fail("no record")] = volumeBackup.values();
  volumeBackup.set(record.id, { ...record, lastFailures: { backup: { atMs: 77, message: "unreadable" } } });
  shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf, isConnected: () => true }));
  await story.run();
  const span = { fromMs: record.lastBackup?.atMs, untilMs: 77 };
  expect(story.restoredFrom?.failedBackups).toMatchObject({ lastCompleteSnapshotId: "a0", span });
});

test("a volume backup reports the other nodes that have separate data of the volume, which the backup does not include", async () => {
  const story = new Scenario([]);
  const { shop, context } = story;
  await story.backUp();
  expect(context.events.at(-1)?.message).not.toContain("separate data");
  const pin = shop.pin ?? expect.fail("no pin");
  shop.world.state.volumePin.set(
    pin.id,
    pinFrom({
      ...pin,
      nodeIds: [shop.dataNode, shop.other],
      tiedNodeIds: [shop.dataNode],
    }),
  );
  await story.backUp();
  expect(context.events.at(-1)?.message).toContain("only the data on n1, not the separate data on n2");
});

test("a restore does not wait for the end of a trial restore", async () => {
  const story = new Scenario([]);
  const { shop, worldOf } = story;
  await story.backUp();
  shop.run(verifyBackup({ ref: "data", worldOf }));
  await story.run();
  shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf, isConnected: () => true }));
  await story.run();
  expect([story.restoredSnapshot, story.record.lastFailures]).toEqual(["latest", undefined]);
});

test("cancelling a restore aborts its download, and a download that still completes replaces no data", async () => {
  const story = new Scenario([]);
  const { shop, worldOf } = story;
  await story.backUp();
  const { promise, resolve } = Promise.withResolvers<void>();
  story.download = promise;
  shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf, isConnected: () => true }));
  expect([await story.run(), story.restoredFrom?.signal?.aborted]).toEqual([false, false]);
  shop.run(cancelRestore("data"));
  await story.run();
  expect(story.restoredFrom?.signal?.aborted).toBe(true);
  resolve();
  await story.run();
  expect([shop.world.state.volumeTransfer.size, story.record.lastFailures]).toEqual([0, undefined]);
});

test("the stacks of a confined token make four backups on a node at a time, and delay no other stack's", async () => {
  const story = new Scenario([]);
  const { shop, worldOf } = story;
  const { promise, resolve } = Promise.withResolvers<void>();
  story.upload = promise;
  shop.run(createToken({ name: "ci", role: "deployer", stack: "pr*", confined: true }));
  for (const ref of [...shop.addVolumes(3, "pr1"), ...shop.addVolumes(3, "pr2"), "data"])
    shop.run(backUpVolume({ ref, repository: "/mnt", force: true, worldOf }));
  const runs = () => [...shop.world.state.volumeBackup.values()].flatMap(({ run }) => run ?? []);
  await story.run();
  expect(story.done.filter((step) => step === "backup")).toHaveLength(5);
  expect(runs().filter(({ message }) => message === "n1 is busy with 4 other backups")).toHaveLength(2);
  resolve();
  for (let turn = 0; turn < 10; turn++) await story.clock.advance(70_000);
  expect(runs()).toEqual([]);
});

test("a restore does not wait for backups that hang", async () => {
  const story = new Scenario([]);
  const { shop, worldOf } = story;
  await story.backUp();
  story.upload = new Promise(() => undefined);
  for (const ref of shop.addVolumes(17, "blog"))
    shop.run(backUpVolume({ ref, repository: "/mnt", force: true, worldOf }));
  await story.run();
  expect(story.done.filter((step) => step === "backup")).toHaveLength(1 + 16);
  shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf, isConnected: () => true }));
  await story.run();
  expect(story.restoredFrom).toBeDefined();
});

test("a restore that is requested during a backup takes the backup before, and the running one removes none", async () => {
  const story = new Scenario([]);
  const { shop, worldOf, clock } = story;
  await story.backUp();
  const upload = Promise.withResolvers<void>();
  story.upload = upload.promise;
  shop.run(backUpVolume({ ref: "data", worldOf }));
  await clock.advance(70_000);
  shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf, isConnected: () => true }));
  upload.resolve();
  await story.run();
  expect([story.snapshots.length, story.restoredSnapshot, story.hasAppliedRetention]).toEqual([2, "a0", false]);
});

test("single files of a backup on another node are read by that node", async () => {
  const story = new Scenario([]);
  const [first, second] = story.shop.world.state.node.values();
  await story.backUp({ repository: `${second?.name}:/mnt` });
  const request = { snapshot: "a0", path: "/", name: "data" };
  const { signal } = new AbortController();
  const files = story.controller.readFiles(story.record.id, first?.id ?? expect.fail("no node"), request, signal);
  expect((await Array.fromAsync(files)).join()).toBe(second?.name);
});
