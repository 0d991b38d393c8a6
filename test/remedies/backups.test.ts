// Causes the problems of volume backups, and runs their remedies.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { allLists, pinFrom } from "#test/fakes/pins.ts";
import { BackedUpShop } from "./backed-up-shop.ts";
import { onlyCommandIn } from "./commands.ts";
import { problemOf } from "./owner.ts";

const HOUR_MS = 3_600_000;
const BACK_UP = "volume backup shop_data --detach";

async function shopWithBackup(): Promise<BackedUpShop> {
  const shop = await BackedUpShop.deploy();
  await shop.run(BACK_UP);
  expect([(await shop.view()).snapshot, await shop.problemKinds()]).toEqual(["aaa1", []]);
  return shop;
}

test("after the backups' host is reinstalled, no backup is shown at any time, and the remedy starts again", async () => {
  const shop = await shopWithBackup();
  await shop.run("volume backup shop_data --verify");
  await shop.run("node rm --force n2 --yes");
  shop.snapshots = undefined;
  expect((await shop.view()).lastAt).toBeUndefined();
  shop.rejoin();
  expect((await shop.view()).lastAt).toBeUndefined();
  await shop.work();
  expect(await shop.run("volume ls")).toContain("none, its backups are gone from n2:/srv/kept");
  await shop.run(BACK_UP);
  expect([shop.snapshots, await shop.problemKinds()]).toEqual([undefined, ["volume_backup_missing"]]);
  await shop.expectRemedyEnds("volume_backup_missing");
  expect([shop.snapshots, await shop.problemKinds(), (await shop.view()).verifiedAt]).toEqual([
    [expect.anything()],
    [],
    undefined,
  ]);
});

test("the remedy for a removed host of backups adds it again, and the backups on its disk then count", async () => {
  const shop = await shopWithBackup();
  const before = await shop.view();
  await shop.run("node rm --force n2 --yes");
  for (const kind of ["volume_backup_missing", "volume_backup_blocked"] as const)
    expect(onlyCommandIn((await problemOf(shop.serving, kind)).remedy, { HOST: "h" }).join(" ")).toBe(
      "node add --name n2 root@h",
    );
  shop.rejoin();
  await shop.work();
  expect(await shop.view()).toEqual(before);
});

test("a repository that disappears is noticed within an hour, and so is its return", async () => {
  const shop = await shopWithBackup();
  const { snapshots } = shop;
  shop.snapshots = undefined;
  await shop.work(HOUR_MS);
  expect(await shop.problemKinds()).toEqual(["volume_backup_missing"]);
  shop.snapshots = snapshots;
  await shop.work();
  expect([(await shop.view()).snapshot, await shop.problemKinds()]).toEqual(["aaa1", []]);
});

test("--force creates a repository again only after its loss was reported", async () => {
  const shop = await shopWithBackup();
  shop.snapshots = undefined;
  await shop.run(`${BACK_UP} --force`);
  expect([shop.snapshots, await shop.problemKinds()]).toEqual([undefined, ["volume_backup_missing"]]);
});

test("if only the last backup is gone, the one before is shown, and the remedy makes a new one", async () => {
  const shop = await shopWithBackup();
  await shop.run(BACK_UP);
  shop.snapshots?.pop();
  await shop.run("volume snapshots shop_data");
  expect((await shop.view()).snapshot).toBe("aaa1");
  await shop.expectRemedyEnds("volume_backup_missing");
  expect(await shop.problemKinds()).toEqual([]);
});

test("a backup in an unreadable repository counts for a day, and again once the remedy has read it", async () => {
  const shop = await shopWithBackup();
  shop.error = "connection refused";
  for (const hours of [1, 23]) await shop.work(hours * HOUR_MS);
  expect(await shop.problemKinds()).toEqual([]);
  await shop.work(3 * HOUR_MS);
  shop.error = undefined;
  await shop.expectRemedyEnds("volume_backup_missing", { work: () => undefined });
  expect(await shop.problemKinds()).toEqual([]);
});

test("backups of an earlier release are a problem until the remedy has added the recovery key", async () => {
  const shop = await shopWithBackup();
  shop.changeRecord((record) => ({ ...record, lastBackup: { snapshot: "aaa1", atMs: 1, bytes: 100 } }));
  await shop.expectRemedyEnds("volume_backup_lacks_key");
  expect(await shop.problemKinds()).toEqual([]);
});

test("the remedy for a missing secret creates it", async () => {
  const shop = await BackedUpShop.deploy({ password: "own" });
  await shop.expectRemedyEnds("volume_backup_blocked", { answers: ["value", "value"] });
  expect(await shop.problemKinds()).toEqual([]);
});

test.each([
  ["volume ls", "volume_backup_blocked"],
  [BACK_UP, "volume_backup_failed"],
] as const)("after `%s`, the remedy for the backups of an earlier volume restores them", async (command, kind) => {
  const shop = await BackedUpShop.deploy();
  shop.snapshots = [{ id: "01d0", atMs: 1, bytes: 100 }];
  await shop.run(command);
  await shop.expectRemedyEnds(kind);
  expect([shop.restoredSnapshot, await shop.problemKinds()]).toEqual(["latest", []]);
});

test.each([
  [0, "volume_backup_failed", "latest"],
  [5, "volume_backup_degraded", "aaa1"],
] as const)("the remedy for a volume that has shrunk to %i bytes restores its data", async (bytes, kind, snapshot) => {
  const shop = await shopWithBackup();
  shop.volumeBytes = bytes;
  await shop.run(BACK_UP);
  await shop.expectRemedyEnds(kind);
  expect(shop.restoredSnapshot).toBe(snapshot);
});

test("after a restore of the coordinator, the remedy confirms `keep`", async () => {
  const shop = await shopWithBackup();
  shop.changeRecord((record) => ({ ...record, isRetentionUnconfirmed: true }));
  await shop.run(BACK_UP);
  await shop.expectRemedyEnds("volume_backup_degraded");
  expect(await shop.problemKinds()).toEqual([]);
});

test.each([
  [BACK_UP, undefined],
  [`${BACK_UP} --verify`, undefined],
  ["volume restore shop_data --snapshot aaa1 --yes --detach", "aaa1"],
  ["volume restore shop_data --snapshot aaa1 --from '/mnt/old disk' --yes --detach", "aaa1"],
])("the remedy for a failed `%s` repeats it", async (command, restored) => {
  const shop = await shopWithBackup();
  shop.serving.backend.snapshotsOf = () => shop.snapshots ?? [];
  shop.error = "no space left";
  await shop.run(command);
  shop.error = undefined;
  await shop.expectRemedyEnds("volume_backup_failed");
  expect(shop.restoredSnapshot).toBe(restored);
});

test("the remedy for a restore that waits cancels it", async () => {
  const shop = await shopWithBackup();
  shop.serving.backend.model.lose(asId("n2"));
  await shop.run("volume restore shop_data --yes --detach");
  await shop.expectRemedyEnds("volume_restore_pending");
  expect(await shop.problemKinds()).toEqual([]);
});

test("the remedy for a backup that is newer than a promoted copy restores that backup", async () => {
  const shop = await shopWithBackup();
  const { state, nowMs } = shop.serving.backend.model;
  const skippedBackup = { snapshot: "aaa1", newerByMs: 1_000, promotedAtMs: nowMs };
  for (const pin of allLists(state.volumePin)) state.volumePin.set(pin.id, pinFrom({ ...pin, skippedBackup }));
  await shop.expectRemedyEnds("volume_backup_has_writes");
  expect(shop.restoredSnapshot).toBe("aaa1");
});

test("davit no longer logs in to the server of backups that the user has ended", async () => {
  const shop = await BackedUpShop.deploy({ repository: "s3:https://s3.example.com/b" });
  await shop.run(BACK_UP);
  const { volume } = shop.serving.backend.model.state;
  for (const { backup: _backup, ...rest } of volume.values()) volume.set(rest.id, rest);
  shop.error = "access denied";
  for (const hours of [1, 26]) await shop.work(hours * HOUR_MS);
  expect((await shop.view()).snapshot).toBe("aaa1");
});

test.each(["service_degraded", "volume_node_removed"] as const)(
  "if the host with the data is gone for good, the remedy of %s restores the backup to a node that it names",
  async (kind) => {
    const shop = await shopWithBackup();
    const { backend, client } = shop.serving;
    const { volumePin } = backend.model.state;
    for (const pin of allLists(volumePin)) volumePin.set(pin.id, pinFrom({ ...pin, createdOnNodeIds: pin.nodeIds }));
    backend.model.lose(asId((await client("GET /v1/nodes/{ref}", { ref: "n1" })).id));
    if (kind === "volume_node_removed") await shop.run("node rm --force --yes n1");
    backend.run(60_000);
    await shop.expectRemedyEnds(kind, {
      choice: "restore",
      steps: kind === "volume_node_removed" ? 3 : 2,
      work: () => shop.work().then(() => backend.run(10_000)),
    });
    expect(await client("GET /v1/volumes/{ref}", { ref: "shop_data" })).toMatchObject({ nodes: ["n2"] });
  },
);

test("the remedy for backups on the volume's own node makes one on another node", async () => {
  const shop = await BackedUpShop.deploy({ repository: "n1:/srv/kept" });
  await shop.run(BACK_UP);
  expect((await problemOf(shop.serving, "volume_backup_on_own_node")).remedy).toContain("such as n2:/srv/backups");
  const { volume } = shop.serving.backend.model.state;
  for (const one of volume.values()) volume.set(one.id, { ...one, backup: { repository: "n2:/srv/backups" } });
  await shop.expectRemedyEnds("volume_backup_on_own_node");
  for (const { backup: _backup, ...rest } of volume.values()) volume.set(rest.id, rest);
  await shop.run(`${BACK_UP} --to n1:/srv/kept`);
  await shop.expectRemedyEnds("volume_backup_on_own_node");
  expect(await shop.problemKinds()).toEqual([]);
});

test("the backup that a new cluster has restored counts, until the volume's data is given up", async () => {
  const shop = await BackedUpShop.deploy();
  shop.snapshots = [{ id: "01d0", atMs: shop.serving.backend.model.nowMs - 5 * HOUR_MS }];
  await shop.work();
  await shop.run("volume restore shop_data --yes");
  expect(await shop.run("volume ls")).toMatch(/shop_db +5 h.* ago/);
  expect(await shop.run("status")).not.toContain("without a backup");
  await shop.run("volume backup shop_data --verify");
  expect((await shop.view()).verifiedAt).toBeDefined();
  shop.serving.backend.model.lose(asId("n1"));
  await shop.run("volume forget shop_data");
  expect((await shop.view()).restoredFrom).toBeUndefined();
});

test("--verify says that it does not use --to", async () => {
  const shop = await shopWithBackup();
  expect(await shop.run("volume backup shop_data --verify --to n1:/srv/other")).toContain("--to has no effect");
});

test("--verify names the restored backup if the volume's own repository is another one", async () => {
  const shop = await BackedUpShop.deploy();
  shop.snapshots = [{ id: "01d0", atMs: shop.serving.backend.model.nowMs - HOUR_MS }];
  await shop.work();
  await shop.run("volume restore shop_data --yes");
  const { volume } = shop.serving.backend.model.state;
  for (const one of volume.values()) volume.set(one.id, { ...one, backup: { repository: "n2:/srv/other" } });
  await expect(shop.serving.client("POST /v1/volumes/{ref}/backup/verify", { ref: "shop_data" })).rejects.toThrow(
    "its only backup is in n2:/srv/kept",
  );
});
