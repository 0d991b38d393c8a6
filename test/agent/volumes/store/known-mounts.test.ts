// Tests on real files that the files under a mount point do not pass for the data of its disk.

import { expect, onTestFinished, test } from "vitest";
import type { VolumeAssignment } from "#core/model/assignments.ts";
import { KnownMounts } from "#workers/agent/volumes/base/known-mounts.ts";
import { createVolumeDisk } from "#workers/agent/volumes/store/volume-disk.ts";
import { VolumeStore } from "#workers/agent/volumes/store/volume-store.ts";
import { LocalNode } from "../local-node.ts";

/** A copy takes the place of the folder, as the old files under a mount point do. */
const uncover = (folder: string) => `mv ${folder} away && cp -a away ${folder}`;

function start(...mountPoints: string[]) {
  const node = new LocalNode("n1");
  onTestFinished(() => node.remove());
  node.sh("mkdir -p 'my disk/db' volumes/data/_data && touch 'my disk/db/file' volumes/data/_data/file");
  const host = { mountPoints };
  const lineOf = (path: string) =>
    `/dev/sdb ${`${node.root}/${path}`.replace(/\/$/, "").replace(" ", "\\040")} ext4 rw`;
  const boot = () => new KnownMounts(`${node.root}/state`, () => host.mountPoints.map(lineOf).join("\n"));
  const input = { volumes: node.volumes, disk: createVolumeDisk(), clock: { nowMs: () => 1 }, newId: () => "id" };
  const bootStore = () => new VolumeStore({ ...input, mounts: boot(), clusterId: "c" });
  return { node, host, boot, bootStore, path: `${node.root}/my disk/db` };
}

test.each([
  ["above it", ["my disk"], [], uncover("'my disk'"), "my disk"],
  ["at it", ["my disk/db"], [], uncover("'my disk'"), "my disk/db"],
  ["on another disk", ["my disk", "my disk/db"], ["my disk"], uncover("'my disk'"), "my disk/db"],
  ["replaced by a new disk", ["my disk"], ["my disk"], uncover("'my disk'"), undefined],
  ["a mount of the same directory", ["my disk"], [], "true", undefined],
  ["that of the agent too", [""], [], uncover("'my disk'"), undefined],
  [
    "left for another disk",
    ["my disk"],
    ["new"],
    "mv 'my disk' away && cp -a away new && ln -s new 'my disk'",
    undefined,
  ],
])("if a folder's mount was %s, the missing one is as expected", async (_, before, after, script, missing) => {
  const { node, host, boot, path } = start(...before);
  await boot().watch(path);
  node.sh(script);
  host.mountPoints = after;
  expect((await boot().watch(path)).missingMount).toBe(missing && `${node.root}/${missing}`);
  expect(await boot().findMissing(path)).toBe(missing && `${node.root}/${missing}`);
});

test("a folder that was accepted stays so after a reboot", async () => {
  const { node, host, boot, path } = start("my disk");
  expect(await boot().watch(path)).toMatchObject({ isOnOtherDisk: true });
  node.sh(uncover("'my disk'"));
  host.mountPoints = [];
  await boot().accept(path);
  expect(await boot().findMissing(path)).toBeUndefined();
});

test("a record that is damaged or cannot be saved fails no look, and is saved at the next one", async () => {
  const { node, host, boot, path } = start("my disk");
  node.sh("mkdir state && echo '{' > state/mounts.json");
  const mounts = boot();
  node.sh("rm -r state && touch state");
  expect(await mounts.watch(path)).toMatchObject({ hasFiles: true });
  node.sh("rm state");
  await mounts.watch(path);
  node.sh(uncover("'my disk'"));
  host.mountPoints = [];
  expect(await boot().findMissing(path)).toBeDefined();
});

test("an old copy of a volume is not listed, used or copied, until it is adopted", async () => {
  const { node, host, bootStore } = start();
  const volume = { name: "data", mustExist: true, hadHistory: true } as VolumeAssignment;
  await bootStore().assignRole({ volume: "data", assignment: { role: "primary" } });
  // Only a listing sees the disk, as after an upgrade.
  host.mountPoints = ["volumes"];
  await bootStore().list();
  node.sh(uncover("volumes"));
  host.mountPoints = [];
  const store = bootStore();
  expect(await store.findLoss(volume)).toEqual({ missingMount: `${node.root}/volumes` });
  expect(await store.list()).toEqual([]);
  await expect(store.admitTask([volume])).rejects.toThrow(`nothing is mounted at ${node.root}/volumes`);
  await store.admitTask([{ name: "data", mustExist: false } as VolumeAssignment]);
  expect([await store.findLoss(volume), (await store.list()).length]).toEqual([undefined, 1]);
});
