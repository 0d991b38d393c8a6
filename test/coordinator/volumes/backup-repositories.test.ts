// Tests which repository the volume backup controller reads and writes, and how it checks a repository before the first
// backup.

import { expect, test } from "vitest";
import { volumeBackupView } from "#api/views/volumes/backup-views.ts";
import { createSecretEncrypter } from "#auth/secret-values.ts";
import { ensureDefaultPassword } from "#core/commands/backups/backup-secrets.ts";
import { backUpVolume, restoreVolume } from "#core/commands/backups/volume-backups.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { completeTransfer, cancelTransfer } from "#core/commands/volumes/transfer-stages.ts";
import { moveVolume } from "#core/commands/volumes/volume-transfers.ts";
import { abandonVolumeData } from "#core/commands/volumes/volumes.ts";
import { PASSWORD_SECRET } from "#core/model/volumes/volume-backup.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { finishTransfers, KEY, Scenario, volumeAfterMistake } from "./backup-scenario.ts";

/** Makes a backup to /old, changes the volume's repository to `configured`, and restores. */
async function restoreAfterChange(configured: string, existing: readonly string[]): Promise<Scenario> {
  const story = new Scenario([]);
  const { shop, worldOf } = story;
  shop.run(backUpVolume({ ref: "data", repository: "/old", worldOf }));
  await story.run();
  const { volume } = shop.world.state;
  for (const one of volume.values()) volume.set(one.id, { ...one, backup: { repository: configured } });
  story.repositories.clear();
  for (const path of existing) story.repositories.add(path);
  shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf, isConnected: () => true }));
  expect(await story.run()).toBe(true);
  return story;
}

test.each([
  ["/new", ["/old"], "/old"],
  ["typo:/new", ["/old"], "/old"],
  ["/new", ["/old", "/new"], "/old"],
  ["/new", ["/new"], "/new"],
])(
  "after a repository change, a volume restore tries the repository of the last backup first (new: %s, existing: %j, restored from: %s)",
  async (configured, existing, path) => {
    const { restoredFrom, context } = await restoreAfterChange(configured, existing);
    expect(restoredFrom?.repository).toMatchObject({ path });
    expect(restoredFrom?.lastBackup).toMatchObject({ otherRepository: path === "/old" ? undefined : "/old" });
    expect(context.events.map(({ message }) => message).join()).toContain("backup aa of volume data has arrived");
  },
);

test.each([
  ["/old", "/new"],
  ["/new", undefined],
])(
  "a restore looks for the newer backup that a node has reported, until the next backup (repository: %s)",
  async (path, otherRepository) => {
    const story = new Scenario([]);
    const { shop, worldOf } = story;
    await story.backUp({ repository: "/old" });
    const newerBackup = { repository: "/new", snapshot: "b1", atMs: story.clock.nowMs() };
    shop.world.state.volumeBackup.set(story.record.id, { ...story.record, newerBackup });
    const { volume } = shop.world.state;
    for (const one of volume.values()) volume.set(one.id, { ...one, backup: { repository: path } });
    shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf, isConnected: () => true }));
    await story.run();
    expect(story.restoredFrom).toMatchObject({ repository: { path }, lastBackup: { snapshot: "b1", otherRepository } });
    shop.world.state.volumeTransfer.clear();
    await story.backUp({ repository: path, force: true });
    expect(story.record.newerBackup).toBeUndefined();
  },
);

test("when neither a volume's previous backup repository nor its new one can be read, the restore's error names both", async () => {
  const { context } = await restoreAfterChange("/new", []);
  expect(context.events.find(({ type }) => type === "volume.restore_failed")?.message).toMatch(
    /\/old \(has the last backup\): unable .*; \/new: unable/,
  );
});

test("a new volume is not backed up to a repository with backups of an earlier volume of the same name, unless the user passes --force", async () => {
  const story = volumeAfterMistake();
  for (let turn = 0; turn < 2; turn++)
    expect(await story.backUp()).toMatch(
      /has 1 backup of an earlier volume named data.*restore data --from \/mnt.*--force/,
    );
  expect(story.done).toEqual([]);
  expect(await story.backUp({ force: true })).toBe("");
  expect(story.refusesEmpty).toBe(false);
  expect(await story.backUp()).toBe("");
  expect(story.refusesEmpty).toBe(true);
});

test.each([
  ["is backed up once its restore is complete", completeTransfer, /^$/],
  [
    "is still not backed up if its restore was cancelled",
    (id: never) => cancelTransfer(id, "cancelled"),
    /earlier volume named data/,
  ],
])(
  "a new volume whose backup repository already has backups needs a completed restore before its first backup (case: the volume %s)",
  async (_, finish, expected) => {
    const story = volumeAfterMistake();
    const { shop, worldOf } = story;
    await story.backUp();
    shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf, isConnected: () => true }));
    await story.run();
    // The refusal must not make the recent backup look like one that failed.
    expect(story.restoredFrom?.failedBackups?.span).toBeUndefined();
    for (const id of shop.world.state.volumeTransfer.keys()) shop.run(finish(id as never));
    expect(await story.backUp()).toMatch(expected);
  },
);

test("backups continue without asking for confirmation in a repository that davit 0.2.0 used, or that the user has moved", async () => {
  const story = new Scenario([]);
  await story.backUp();
  const { ownedRepositories: _own, ...released } = story.record;
  story.shop.world.state.volumeBackup.set(released.id, released);
  expect([await story.backUp(), await story.backUp({ repository: "/moved" })]).toEqual(["", ""]);
});

test("a volume that starts empty after the user gave up its data is not backed up to the repository with its earlier backups", async () => {
  const story = new Scenario([]);
  await story.backUp();
  story.shop.remove(story.shop.dataNode);
  story.shop.forget();
  expect(await story.backUp()).toContain("the volume is new");
});

test("after `volume forget --node` gives up a volume's data on its current node, the volume counts as new and is not backed up to its existing repository", async () => {
  const story = new Scenario([]);
  await story.backUp();
  story.shop.run(abandonVolumeData({ ref: "data", node: story.shop.dataNode, isConnected: () => true }));
  expect(await story.backUp()).toContain("the volume is new");
});

test.each([
  ["ab".repeat(32), 2],
  ["chosen by a user", 1],
])(
  "a backup repository gets the recovery key's password once, and the default password only if davit 0.2.0 generated the repository's password (%s)",
  async (text, added) => {
    const story = new Scenario([]);
    const value = createSecretEncrypter(KEY)(PASSWORD_SECRET, Buffer.from(text));
    story.shop.run((state, context) => ensureDefaultPassword(state, value, context));
    for (let count = 0; count < 2; count++) await story.backUp();
    expect(story.addedPasswords).toHaveLength(added);
  },
);

/** Sets the volume's repository as a deployment does, and returns the obstacles that are known a minute later. */
async function obstaclesAfterDeployment(story: Scenario, repository: string): Promise<string> {
  const { state } = story.shop.world;
  const [stored = expect.fail("no volume")] = state.volume.values();
  const volume = { ...stored, backup: { repository } };
  state.volume.set(volume.id, volume);
  await story.clock.advance(60_000);
  return volumeBackupView(state, volume)?.obstacles?.join() ?? "";
}

test.each([
  ["Stat: Access Denied.", true],
  ["Stat: The AWS Access Key Id you provided does not exist in our records.", true],
  ["Stat: The specified key does not exist.", false],
  ["Stat: The specified bucket does not exist", false],
  ["Lstat: file does not exist", false],
  ["stat /mnt/data/config: no such file or directory", false],
])(
  "a deployment reports an unreadable backup repository, but not one that does not exist yet (error: '%s', reported: %s)",
  async (reason, isReported) => {
    const story = new Scenario([]);
    story.listingError = `Fatal: unable to open config file: ${reason}`;
    expect(await obstaclesAfterDeployment(story, "/mnt")).toBe(
      isReported ? `/mnt cannot be read: ${story.listingError}` : "",
    );
    expect([story.repositories.size, story.shop.world.state.secret.size]).toEqual([0, 0]);
  },
);

test("a failed check of a backup repository is cleared when the settings change or a later check succeeds", async () => {
  const story = new Scenario([]);
  story.repositories.add("/good");
  expect(await obstaclesAfterDeployment(story, "/bad")).toContain("/bad cannot be read");
  expect(await obstaclesAfterDeployment(story, "/good")).toBe("");
  expect(await obstaclesAfterDeployment(story, "/bad")).toContain("/bad cannot be read");
  story.repositories.add("/bad");
  await story.clock.advance(900_000);
  expect(await obstaclesAfterDeployment(story, "/bad")).toBe("");
});

test("a backup repository is checked again when the volume has changed its node", async () => {
  const story = new Scenario([]);
  story.listingError = "repository does not exist";
  await story.backUp();
  expect(await obstaclesAfterDeployment(story, "/mnt")).toBe("");
  story.repositories.clear();
  expect(await obstaclesAfterDeployment(story, "/mnt")).toBe("");
  story.shop.run(moveVolume({ ref: "data", worldOf: story.worldOf }));
  finishTransfers(story);
  expect(await obstaclesAfterDeployment(story, "/mnt")).toMatch(/^\/mnt cannot be read.*NODE:\/mnt$/);
});

test("when a new volume's repository contains earlier backups, davit reports this soon after the deployment, until the user decides what to do", async () => {
  const story = volumeAfterMistake();
  story.repositories.add("/mnt");
  expect(await obstaclesAfterDeployment(story, "/mnt")).toContain("has 1 backup of an earlier volume named data");
  expect(story.context.events.map(({ type }) => type)).toEqual(["secret.created", "volume.backup_blocked"]);
  await story.backUp({ force: true });
  expect(await obstaclesAfterDeployment(story, "/mnt")).toBe("");
});

test("listing backups fails on a node without restic if the request does not allow installing restic", async () => {
  const story = new Scenario([]);
  await story.backUp();
  await expect(story.list(false)).rejects.toThrow("restic is not installed");
  expect(await story.list(true)).toHaveLength(1);
});

test("a volume's first backup to a node's folder fails if another volume's backups have disappeared from that folder, unless the user forces it", async () => {
  const story = new Scenario([]);
  const { shop, worldOf } = story;
  const repository = "n2:/srv/backups";
  expect(await story.backUp({ repository })).toBe("");
  shop.run(deployStack(stackOf("wiki", [serviceOf("wiki", "db", { replicas: 1, volume: "pages" })])));
  shop.settle();
  story.repositories.clear();
  story.listingError = "unable to open config file: Lstat: file does not exist";
  shop.run(backUpVolume({ ref: "pages", repository, worldOf }));
  await story.run();
  expect(story.context.events.at(-1)?.message).toContain("no longer has the backups of data");
  expect(story.repositories.size).toBe(0);
  shop.run(backUpVolume({ ref: "pages", repository, force: true, worldOf }));
  await story.run();
  expect(story.context.events.at(-1)?.type).toBe("volume.backed_up");
});

test.each([
  ["n1:/srv", true],
  ["/srv", true],
  ["n2:/srv", false],
])("a backup to %s says whether it is on the volume's own node: %s", async (repository, isOnOwnNode) => {
  const story = new Scenario([]);
  await story.backUp({ repository });
  expect(story.context.events.at(-1)?.message.includes("both are lost with that node")).toBe(isOnOwnNode);
});
