// Tests when the volume backup controller stops removing old backups, such as after a loss of data, and when it starts
// again.

import { expect, test } from "vitest";
import { hasProtectedBackups } from "#core/backups/holds.ts";
import { restoreVolume } from "#core/commands/backups/volume-backups.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { promoteVolumeReplica } from "#core/commands/volumes/promote-volume-replica.ts";
import { completeTransfer } from "#core/commands/volumes/transfer-stages.ts";
import { importVolume, moveVolume } from "#core/commands/volumes/volume-transfers.ts";
import { applyChanges } from "#core/model/world.ts";
import { blockVolumesUntilReported } from "#core/restore/block-volumes.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { finishTransfers, Scenario, volumeAfterMistake } from "./backup-scenario.ts";

test("after a volume has lost most of its data, no old backups of the volume are removed until the user agrees", async () => {
  const story = new Scenario([]);
  keepOnlyLastBackup(story);
  const backUp = async (bytes: number, options = {}): Promise<unknown> => {
    story.volumeBytes = bytes;
    await story.backUp(options);
    return [story.hasAppliedRetention, story.warnings?.join()];
  };
  for (const bytes of [100, 60]) expect(await backUp(bytes)).toEqual([true, undefined]);
  for (const bytes of [5, 200]) expect(await backUp(bytes)).toEqual([false, expect.stringContaining("--snapshot a1")]);
  for (const options of [{ force: true }, {}]) expect(await backUp(100, options)).toEqual([true, undefined]);
});

test.each([
  ["no loss", [100, 100]],
  ["an earlier loss", [1_000, 100]],
])("a forced backup removes no old backups if it finds a new loss of data after %s was reported", async (_, sizes) => {
  const story = new Scenario([]);
  keepOnlyLastBackup(story);
  for (const bytes of sizes) {
    story.volumeBytes = bytes;
    await story.backUp();
  }
  story.volumeBytes = 5;
  for (const options of [{ force: true } as const, {}]) {
    await story.backUp(options);
    expect(story.hasAppliedRetention).toBe(false);
    expect(story.warnings).toEqual([expect.stringContaining("--snapshot a1")]);
  }
  await story.backUp({ force: true });
  expect([story.hasAppliedRetention, story.warnings]).toEqual([true, undefined]);
});

test("the warning about a loss of data ends with the restore that it advises", async () => {
  const story = new Scenario([]);
  const { shop, worldOf } = story;
  keepOnlyLastBackup(story);
  for (const bytes of [100, 5]) {
    story.volumeBytes = bytes;
    await story.backUp();
  }
  expect(story.warnings).toEqual([expect.stringContaining("--snapshot a0")]);
  shop.run(restoreVolume({ ref: "data", snapshot: "00a0", worldOf, isConnected: () => true }));
  await story.run();
  finishTransfers(story);
  expect(story.warnings).toBeUndefined();
});

test("after a volume has lost most of its data, a backup to a new repository or without `keep` does not re-enable the removal of old backups", async () => {
  const story = new Scenario([]);
  const { volume } = story.shop.world.state;
  keepOnlyLastBackup(story);
  for (const bytes of [100, 5]) {
    story.volumeBytes = bytes;
    await story.backUp();
  }
  story.snapshots.length = 0;
  for (const backup of [{ repository: "/other", keep: { last: 1 } }, { repository: "/mnt" }]) {
    for (const one of volume.values()) volume.set(one.id, { ...one, backup });
    expect(await story.backUp({ repository: backup.repository })).toBe("");
  }
  keepOnlyLastBackup(story);
  await story.backUp();
  expect(story.hasAppliedRetention).toBe(false);
});

test("a `keep` that is added after a loss of data does not remove the backup from before that loss", async () => {
  const story = new Scenario([]);
  for (const bytes of [100, 5, 5]) {
    story.volumeBytes = bytes;
    await story.backUp();
    expect(story.warnings).toBeUndefined();
  }
  keepOnlyLastBackup(story);
  await story.backUp();
  expect([story.hasAppliedRetention, story.warnings]).toEqual([false, [expect.stringContaining("--snapshot a0")]]);
});

test("a volume restore clears the warning that the volume has lost most of its data, and the earlier backups are still kept", async () => {
  const story = new Scenario([]);
  keepOnlyLastBackup(story);
  for (const bytes of [100, 5]) {
    story.volumeBytes = bytes;
    await story.backUp();
  }
  story.shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf: story.worldOf, isConnected: () => true }));
  await story.run();
  finishTransfers(story);
  story.volumeBytes = 100;
  await story.backUp();
  expect([story.warnings, story.keptIds]).toEqual([undefined, ["a0", "a1"]]);
});

const CHANGES_OF_DATA: Readonly<Record<string, (story: Scenario) => void>> = {
  "a promotion": ({ shop, record: { id }, worldOf }) => {
    shop.world.state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: shop.other, snapshotAtMs: 1 });
    shop.world.lose(shop.dataNode);
    shop.run(promoteVolumeReplica("data", worldOf));
  },
  "an import": ({ shop, worldOf }) => shop.run(importVolume({ ref: "data", worldOf })),
  "the loss of the backups' record": ({ shop }) => shop.world.state.volumeBackup.clear(),
};

test.each(Object.keys(CHANGES_OF_DATA))(
  "after %s, the earlier backups are kept until the user forces a backup after davit has named them",
  async (change) => {
    const story = new Scenario([]);
    keepOnlyLastBackup(story);
    for (let count = 0; count < 2; count++) await story.backUp();
    CHANGES_OF_DATA[change]?.(story);
    finishTransfers(story);
    for (const options of [{ force: true } as const, {}]) {
      expect([await story.backUp(options), story.keptIds]).toEqual(["", ["a0", "a1"]]);
      expect(story.context.events.at(-1)?.message).toContain(
        "backup a1 and older ones may have data that the volume lacks",
      );
    }
    for (const options of [{ force: true } as const, {}])
      expect([await story.backUp(options), story.keptIds]).toEqual(["", []]);
  },
);

test("the retention policy still removes old backups after a volume move", async () => {
  const story = new Scenario([]);
  const { shop, worldOf } = story;
  keepOnlyLastBackup(story);
  await story.backUp();
  shop.run(moveVolume({ ref: "data", node: shop.other, worldOf }));
  finishTransfers(story);
  expect([await story.backUp(), story.keptIds]).toEqual(["", []]);
});

test.each([false, true])(
  "the backups of davit 0.2.0 are kept until the user agrees, because it did not record a change of the data (moved since: %s)",
  async (isMoved) => {
    const story = new Scenario([]);
    const { shop, worldOf } = story;
    keepOnlyLastBackup(story);
    await story.backUp();
    const { origin: _origin, ...lastBackup } = story.record.lastBackup ?? expect.fail("no backup");
    shop.world.state.volumeBackup.set(story.record.id, { ...story.record, lastBackup });
    if (isMoved) shop.run(moveVolume({ ref: "data", node: shop.other, worldOf }));
    finishTransfers(story);
    for (let count = 0; count < 2; count++) expect([await story.backUp(), story.keptIds]).toEqual(["", ["a0"]]);
    expect(isProtected(story)).toBe(false);
    expect([await story.backUp({ force: true }), story.keptIds]).toEqual(["", []]);
  },
);

function isProtected({ shop: { world } }: Scenario): boolean {
  return [...world.state.volume.values()].some((volume) => hasProtectedBackups(world.state, volume));
}

test("backups count as protected from the moment of a restore until the user lets them go", async () => {
  const story = new Scenario([]);
  keepOnlyLastBackup(story);
  await story.backUp();
  expect(isProtected(story)).toBe(false);
  story.shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf: story.worldOf, isConnected: () => true }));
  await story.run();
  finishTransfers(story);
  expect(isProtected(story)).toBe(true);
  await story.backUp();
  expect(isProtected(story)).toBe(true);
  await story.backUp({ force: true });
  expect(isProtected(story)).toBe(false);
});

function keepOnlyLastBackup({ shop }: Scenario): void {
  const { volume } = shop.world.state;
  for (const one of volume.values()) volume.set(one.id, { ...one, backup: { repository: "/mnt", keep: { last: 1 } } });
}

test("after nearly all files of a volume are rewritten, old backups are kept until the user confirms, and continued rewrites need no new confirmation", async () => {
  const story = new Scenario([]);
  keepOnlyLastBackup(story);
  const backUp = async (unchangedFiles: number, options = {}): Promise<unknown> => {
    story.fileCounts = { files: 100, unchangedFiles };
    await story.backUp(options);
    return [story.hasAppliedRetention, story.warnings?.join()];
  };
  for (const count of [0, 10]) expect(await backUp(count)).toEqual([true, undefined]);
  for (const count of [9, 100, 0])
    expect(await backUp(count)).toEqual([false, expect.stringContaining("--snapshot a1")]);
  for (const options of [{ force: true }, {}]) expect(await backUp(0, options)).toEqual([true, undefined]);
});

test("a folder whose dumps are all rewritten before every backup does not stop the removal of old backups", async () => {
  const story = new Scenario([]);
  keepOnlyLastBackup(story);
  story.fileCounts = { files: 20, unchangedFiles: 0 };
  for (let count = 0; count < 3; count++) await story.backUp();
  expect([story.hasAppliedRetention, story.warnings]).toEqual([true, undefined]);
});

test("the first backup of a restored volume removes no old backups if the volume has lost most of its data since the restore", async () => {
  const story = volumeAfterMistake();
  const { shop, worldOf } = story;
  keepOnlyLastBackup(story);
  expect(await story.backUp()).toContain("the volume is new");
  shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf, isConnected: () => true }));
  await story.run();
  for (const { id } of shop.world.state.volumeTransfer.values()) shop.run(completeTransfer(id));
  story.volumeBytes = 1;
  expect(await story.backUp()).toBe("");
  expect(story.hasAppliedRetention).toBe(false);
  expect(story.warnings?.join()).toContain("--snapshot 01d");
});

test.each([
  ["a forced backup", (story: Scenario) => story.backUp({ force: true })],
  [
    "a deployment",
    ({ shop }: Scenario) => {
      const stack = stackOf("shop", [serviceOf("shop", "db", { replicas: 1, volume: "data" })]);
      const backup = { repository: "/mnt", keep: { last: 1 } };
      return shop.run(deployStack({ ...stack, volumes: stack.volumes.map((volume) => ({ ...volume, backup })) }));
    },
  ],
])(
  "after a coordinator restore, the `keep` setting removes no backups until %s confirms the removal",
  async (_, confirm) => {
    const story = new Scenario([]);
    const { state } = story.shop.world;
    keepOnlyLastBackup(story);
    await story.backUp();
    const { changes } = blockVolumesUntilReported(state, new Map(), { changes: [], notes: [] });
    applyChanges(
      state,
      changes.filter(({ kind }) => kind === "volumeBackup"),
    );
    for (let round = 0; round < 2; round++) {
      await story.backUp();
      expect([story.keep, story.warnings]).toEqual([{}, [expect.stringContaining("was restored")]]);
    }
    await confirm(story);
    expect(story.warnings).toBeUndefined();
    await story.backUp();
    expect([story.keep, story.warnings]).toEqual([{ last: 1 }, undefined]);
  },
);

test("later backups keep the backup of another cluster that one of them has found, and all older ones", async () => {
  const story = new Scenario([]);
  keepOnlyLastBackup(story);
  await story.backUp();
  story.foreignSnapshot = { id: "f0", atMs: story.clock.nowMs() - 1 };
  story.snapshots.push(story.foreignSnapshot);
  await story.backUp({ force: true });
  story.foreignSnapshot = undefined;
  await story.backUp();
  expect(story.keptIds).toEqual(["a0", "f0"]);
  await story.backUp({ force: true });
  expect(story.keptIds).toEqual([]);
});

test.each([
  [1, false],
  [25, true],
])("backups remove old ones only from a day after a failed restore on (%s h)", async (hours, removes) => {
  const story = new Scenario([]);
  await story.backUp();
  const lastFailures = { restore: { atMs: story.clock.nowMs() - hours * 3_600_000, message: "no space" } };
  story.shop.world.state.volumeBackup.set(story.record.id, { ...story.record, lastFailures });
  await story.backUp();
  expect(story.hasAppliedRetention).toBe(removes);
});
