// Tests on real files when a folder or a volume counts as gone, and which containers count as its other writers.

import { expect, onTestFinished, test } from "vitest";
import type { VolumeAssignment } from "#core/model/assignments.ts";
import { isFolderGone, isTemporaryPath } from "#core/model/volumes/known-folder.ts";
import type { MountingContainer } from "#ports/engine-volumes.ts";
import { KnownMounts } from "#workers/agent/volumes/base/known-mounts.ts";
import { createVolumeDisk } from "#workers/agent/volumes/store/volume-disk.ts";
import { VolumeStore } from "#workers/agent/volumes/store/volume-store.ts";
import { LocalNode } from "../local-node.ts";

function start() {
  const node = new LocalNode("n1");
  onTestFinished(() => node.remove());
  const input = {
    volumes: node.volumes,
    disk: createVolumeDisk(),
    mounts: new KnownMounts(node.root),
    clock: { nowMs: () => 1 },
    newId: () => "id",
  };
  return { node, store: new VolumeStore({ ...input, clusterId: "c" }) };
}

/** The loop lets the file system's clock advance, so that the next directory is born later. */
const LATER = "touch tick; until [ tick -nt data/file ]; do touch tick; done";

test.each([
  ["is untouched", "true", false],
  ["was emptied in place", "rm data/file", false],
  ["was copied to a new directory", "cp -a data copy && rm -r data && mv copy data", false],
  ["is missing", "rm -r data", true],
  ["was made again", "rm -r data && mkdir data", true],
  ["has only the folders of other mounts", "rm -r data && mkdir -p data/uploads/thumbs", true],
  ["is a new file system", "rm -r data && mkdir -p data/lost+found && touch data/lost+found/1", true],
  ["is a link that leads nowhere", "rm -r data && ln -s disk data", true],
])("a folder that %s is gone: %s → %s", async (_, script, isGone) => {
  const { node, store } = start();
  node.sh(`mkdir data && touch data/file && ${LATER}`);
  const { directory = "" } = await store.places.inspect(`${node.root}/data`, false);
  node.sh(script);
  expect(isFolderGone(directory, await store.places.inspect(`${node.root}/data`, false))).toBe(isGone);
});

test("directories that were made at the same time are told apart, as a disk and its mount point", async () => {
  const { node, store } = start();
  node.sh("mkdir 1 2 3 4 5");
  const facts = await Promise.all([1, 2, 3, 4, 5].map((name) => store.places.inspect(`${node.root}/${name}`, false)));
  expect(new Set(facts.map(({ directory }) => directory)).size).toBe(5);
});

test("paths in memory and in the host's temporary folders are temporary, but removable disks are not", async () => {
  expect(await start().store.places.inspect("/dev/shm", false)).toMatchObject({ isTemporary: true });
  const paths = ["/tmp/a", "/var/tmp", "/run/app", "/run/media/usb/a", "/tmpfiles", "/srv/tmp"];
  expect(paths.filter(isTemporaryPath)).toEqual(["/tmp/a", "/var/tmp", "/run/app"]);
});

test.each([
  ["rm _data/file", undefined],
  ["mv _data old && cp -a old _data", undefined],
  ["mv _data old && mkdir _data", "empty"],
  ["mv _data old", "missing"],
])("after `%s`, the loss of a volume's data is %s", async (script, loss) => {
  const { node, store } = start();
  const volume = { name: "data", mustExist: true, hadHistory: true } as VolumeAssignment;
  node.sh("mkdir -p volumes/data/_data && touch volumes/data/_data/file");
  await store.assignRole({ volume: "data", assignment: { role: "primary" } });
  node.sh(`cd volumes/data && ${script}`);
  expect(await store.findLoss(volume)).toBe(loss);
  expect(await store.findLoss({ ...volume, mustExist: false })).toBeUndefined();
});

test("only running containers of others that may write count as the writers of a volume", async () => {
  const { node, store } = start();
  node.sh("mkdir -p volumes/data/_data");
  const mounts = [{ volume: "data", target: "/data" }];
  const user = (name: string, more: object = {}) =>
    ({ id: name, name, state: "running", labels: {}, mounts, ...more }) as MountingContainer;
  node.users = [
    user("old-db"),
    user("stopped", { state: "exited" }),
    user("task", { labels: { "davit.task": "t" } }),
    user("backup", { mounts: [{ ...mounts[0], isReadOnly: true }] }),
  ];
  expect((await store.places.inspect("data", true)).writers).toEqual(["old-db"]);
});
