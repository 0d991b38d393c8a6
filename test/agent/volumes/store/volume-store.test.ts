// Tests that a node keeps the data that new data replaces, and refuses tasks on superseded data.

import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { VolumeAssignment } from "#core/model/assignments.ts";
import { type DataHistory, type Lineage, nextLineage } from "#core/model/volumes/data-history.ts";
import type { ActivateRequest } from "#core/protocol/volume-store-calls.ts";
import type { EngineVolume } from "#ports/engine-volumes.ts";
import { VolumeNode } from "#test/fakes/volume-node.ts";
import { KnownMounts } from "#workers/agent/volumes/base/known-mounts.ts";
import { mustKeepReplica } from "#workers/agent/volumes/store/history-rules.ts";
import { createVolumeDisk } from "#workers/agent/volumes/store/volume-disk.ts";
import { VolumeStore } from "#workers/agent/volumes/store/volume-store.ts";
import { LocalNode } from "../local-node.ts";

const FIRST = nextLineage("g1");
const SECOND = nextLineage("g2", FIRST);
const SOURCE: DataHistory = { volume: "data", dataId: "d", lineage: FIRST, role: "primary" };
const IMPORT: ActivateRequest = {
  volume: "data",
  labels: {},
  staging: "staging",
  content: { kind: "new", lineage: SECOND },
  operationId: "op",
  keepAs: "data.replaced-op",
  existingData: "known",
};

function newNode(): VolumeNode {
  return new VolumeNode("n1", { nowMs: () => 1_000 });
}

function admit(node: VolumeNode, lineage?: Lineage, name = "data"): Promise<void> {
  return node.store.admitTask([{ name, ...(lineage && { lineage }) } as VolumeAssignment]);
}

async function copy(node: VolumeNode, writes: readonly string[], source = SOURCE): Promise<string | undefined> {
  node.put("staging", writes);
  const content = { kind: "copy", source, copiedAtMs: 5 } as const;
  return (await node.store.activate({ ...IMPORT, content })).keptAs;
}

test("a volume import that is killed after any step loses no data, and completes when it runs again", async () => {
  for (let changes = 0; changes < 10; changes++) {
    const node = newNode();
    node.put("data", ["old"]);
    node.put("staging", ["new"]);
    node.changesLeft = changes;
    await node.store.activate(IMPORT).catch(() => undefined);
    expect(node.allWrites.toSorted()).toEqual(["new", "old"]);
    node.changesLeft = Infinity;
    expect(await node.store.activate(IMPORT)).toEqual({ keptAs: "data.replaced-op" });
    expect([node.writesOf("data"), node.writesOf("data.replaced-op")]).toEqual([["new"], ["old"]]);
    expect(node.entries.has("staging")).toBe(false);
  }
});

test("a volume that an interrupted import has left without a data folder admits only a task that may start empty", async () => {
  const node = new LocalNode("n1");
  onTestFinished(() => node.remove());
  const input = {
    volumes: node.volumes,
    disk: createVolumeDisk(),
    mounts: new KnownMounts(node.root),
    clock: { nowMs: () => 1 },
    newId: () => "id",
  };
  const store = new VolumeStore({ ...input, clusterId: "c" });
  node.sh("mkdir -p volumes/data");
  const volume = { name: "data", lineage: SECOND, mustExist: true } as VolumeAssignment;
  await expect(store.admitTask([volume])).rejects.toThrow("lists the old data as data.replaced-ID");
  await store.admitTask([{ ...volume, mustExist: false }]);
  expect(await store.list()).toMatchObject([{ name: "data", history: { role: "primary", lineage: SECOND } }]);
  expect(node.sh("stat -c %a volumes/data/_data").trim()).toBe("755");
});

test("a volume replica can overwrite only an earlier replica of the same data", async () => {
  const node = newNode();
  await copy(node, ["a"]);
  expect(await copy(node, ["a", "b"])).toBeUndefined();
  expect(node.allWrites).toEqual(["a", "b"]);
  expect(await copy(node, ["a", "b", "c"], { ...SOURCE, dataId: "recreated" })).toBe("data.replaced-op");
  expect(node.writesOf("data.replaced-op")).toEqual(["a", "b"]);
});

test("a node keeps at most five earlier replicas of a volume that shrinks repeatedly, but still keeps a further replica that is much larger", async () => {
  const node = newNode();
  for (let turn = 0; turn < 9; turn++) await copy(node, [`small ${turn}`]);
  expect(node.entries.size).toBe(1 + 5);
  await copy(node, ["a", "b", "c"]);
  await copy(node, ["fresh"]);
  expect(node.allWrites).toContain("c");
});

test.each([
  ["a file is truncated", "echo 1 > log", true],
  ["most files are deleted", "rm f1* f2*", true],
  ["all files are deleted, and a larger one is written", "rm *; seq 9000 > other", true],
  ["all files are created again", "for f in *; do cp $f new; touch -d 2001-01-01 new; mv new $f; done", true],
  ["a file grows, and some are deleted", "seq 2000 > log; rm f1*", false],
])(
  "a node keeps a volume's earlier replica only if a sync would lose much of its data (change on a real disk: %s)",
  async (_, change, isKept) => {
    const node = new LocalNode("n1");
    onTestFinished(() => node.remove());
    const input = {
      volumes: node.volumes,
      disk: createVolumeDisk(),
      mounts: new KnownMounts(node.root),
      clock: { nowMs: () => 1 },
      newId: () => "id",
    };
    const store = new VolumeStore({ ...input, clusterId: "c" });
    const request = { ...IMPORT, content: { kind: "copy", source: SOURCE, copiedAtMs: 5 } } as const;
    const stage = "mkdir -p volumes/staging/_data; cd volumes/staging/_data";
    const contentsOf = (name: string): string => node.sh(`cd volumes/${name}/_data; stat -c '%n %h %Y' *; cat *`);
    node.sh(`${stage}; seq 1000 > log; for n in $(seq 30); do echo $n > f$n; done; ln f30 link`);
    await store.activate(request);
    const before = contentsOf("data");
    node.sh(`${stage}; cp -al ../../data/_data/. .; cp -p log new; mv new log; ${change}`);
    expect(await store.activate(request)).toEqual(isKept ? { keptAs: "data.replaced-op" } : {});
    node.sh("for f in volumes/data/_data/*; do echo later >> $f; done");
    if (isKept) expect(contentsOf("data.replaced-op")).toBe(before);
  },
);

test("a replica that somebody has changed is kept, however many kept replicas exist", () => {
  const comparison = { files: 1, bytes: 1, removedFiles: 0, removedBytes: 0, unchangedFiles: 0, isChanged: true };
  expect(mustKeepReplica(comparison, [1, 1, 1, 1, 1, 1])).toBe(true);
});

test("syncing an empty volume does not delete a replica that still contains data", async () => {
  const node = newNode();
  await copy(node, ["a"]);
  expect(await copy(node, [])).toBe("data.replaced-op");
  expect(node.writesOf("data.replaced-op")).toEqual(["a"]);
});

test("a node refuses to overwrite a volume that has newer data, is in use, or was not created by davit", async () => {
  const [newer, used, foreign] = [newNode(), newNode(), newNode()];
  newer.put("data", ["newer"]);
  await admit(newer, SECOND);
  await expect(copy(newer, ["older"])).rejects.toThrow("may be newer");
  used.inUse = new Set(["data"]);
  await expect(copy(used, ["a"])).rejects.toThrow("container db.1 uses volume data");
  foreign.put("data", ["theirs"]);
  foreign.put("staging", ["ours"]);
  await expect(foreign.store.activate({ ...IMPORT, existingData: "unknown" })).rejects.toThrow("not from this cluster");
  await expect(newNode().store.activate(IMPORT)).rejects.toMatchObject({ kind: "staged_data_missing" });
});

test("a task starts on a volume replica or on outdated volume data only after the coordinator has newly selected that data", async () => {
  const node = newNode();
  await copy(node, ["a"]);
  await expect(admit(node, FIRST)).rejects.toThrow("only a second copy");
  await node.store.assignRole({
    volume: "data",
    assignment: { role: "stale", supersededBy: { lineage: SECOND, node: "n2" } },
  });
  for (const lineage of [undefined, FIRST, SECOND]) await expect(admit(node, lineage)).rejects.toThrow("data on n2");
  await admit(node, nextLineage("g3", SECOND));
  // The request to mark the data as stale arrives again, late.
  await node.store.assignRole({ volume: "data", assignment: { role: "stale", supersededBy: { lineage: SECOND } } });
  expect((await node.store.list())[0]?.history).toMatchObject({ role: "primary", usedAtMs: 1_000 });
});

test("a task can mount the data that a volume import replaced, under the name of the volume that keeps that data", async () => {
  const node = newNode();
  node.put("data", ["old"]);
  node.put("staging", ["new"]);
  await node.store.activate(IMPORT);
  await expect(admit(node, undefined, "data.replaced-op")).resolves.toBeUndefined();
});

test("a node ignores a volume's history file if the file is damaged, or if davit 0.2.0 has since replaced the volume's data", async () => {
  const changes = [
    (node: VolumeNode) => node.put("data", ["swapped"]),
    (node: VolumeNode) => node.entries.get("data")?.files.set("davit-transfer", "t1"),
    (node: VolumeNode) => node.entries.get("data")?.files.set("davit-history.json", "{"),
  ];
  for (const change of changes) {
    const node = newNode();
    await copy(node, ["a"]);
    change(node);
    expect((await node.store.list())[0]).not.toHaveProperty("history");
  }
});

test("a task can still use its volume's primary data when the disk is full", async () => {
  const node = newNode();
  node.put("data", ["a"]);
  await admit(node, FIRST);
  node.changesLeft = 0;
  await expect(admit(node, FIRST)).resolves.toBeUndefined();
});

test("on a real disk, moving a volume's data folder preserves the folder's identity and never overwrites files", async () => {
  const root = mkdtempSync(join(tmpdir(), "davit-store-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const create = (name: string, files: readonly string[]): EngineVolume => {
    const path = join(root, name, "_data");
    mkdirSync(path, { recursive: true });
    for (const file of files) writeFileSync(join(path, file), "");
    return { name, path, driver: "local", labels: {}, options: {} };
  };
  const [full, empty, other] = [create("full", ["f"]), create("empty", []), create("other", ["g"])];
  const disk = createVolumeDisk();
  const before = await disk.statData(full);
  expect([before?.isEmpty, (await disk.statData(empty))?.isEmpty]).toEqual([false, true]);
  await expect(disk.moveData(full, other)).rejects.toThrow("ENOTEMPTY");
  await disk.moveData(full, empty);
  expect([await disk.statData(full), (await disk.statData(empty))?.inode]).toEqual([undefined, before?.inode]);
  await disk.moveDataToTrash(other);
  await disk.emptyTrash(other);
  expect(readdirSync(join(root, "other"))).toEqual([]);
});

test("a node records the time when a task stops using a volume, but leaves that time unchanged on a volume replica", async () => {
  let nowMs = 1_000;
  const node = new VolumeNode("n1", { nowMs: () => nowMs });
  const usedAtMs = async (): Promise<number | undefined> => {
    await node.store.releaseTask([{ name: "data" } as VolumeAssignment]);
    return (await node.store.list())[0]?.history?.usedAtMs;
  };
  await copy(node, ["a"]);
  expect(await usedAtMs()).toBe(5);
  await admit(node, SECOND);
  await node.store.list();
  nowMs = 9_000;
  expect(await usedAtMs()).toBe(9_000);
});

test("replaced data has the cluster's label only if the cluster has created the volume", async () => {
  for (const labels of [{}, { "davit.cluster": "cluster" }]) {
    const node = newNode();
    node.put("data", ["old"], labels);
    node.put("staging", ["new"]);
    await node.store.activate(IMPORT);
    expect(node.entries.get("data.replaced-op")?.volume.labels).toEqual(labels);
  }
});

test("data without a saved time of its last use gets the time of the last change of a file", async () => {
  const node = new LocalNode("n1");
  onTestFinished(() => node.remove());
  const input = {
    volumes: node.volumes,
    disk: createVolumeDisk(),
    mounts: new KnownMounts(node.root),
    clock: { nowMs: () => 1 },
    newId: () => "id",
  };
  const store = new VolumeStore({ ...input, clusterId: "c" });
  node.sh("mkdir -p volumes/data/_data && echo outdated > volumes/data/davit-history.json");
  node.sh("cd volumes/data/_data && mkdir db && echo 1 > db/log && touch -d 2001-01-01 .");
  const changedAtMs = Number(node.sh("stat -c %Z volumes/data/_data/db/log")) * 1_000;
  expect((await store.list())[0]?.modifiedAtMs).toBeGreaterThanOrEqual(changedAtMs);
  const history = await store.assignRole({
    volume: "data",
    assignment: { role: "stale", supersededBy: { lineage: SECOND } },
  });
  expect(history.usedAtMs).toBeGreaterThanOrEqual(changedAtMs);
});

test("replaced data that a container mounts does not take the place of the volume's data", async () => {
  const node = newNode();
  node.put("data", ["current"]);
  node.put("staging", ["replaced"]);
  node.inUse = new Set(["staging"]);
  await expect(node.store.activate(IMPORT)).rejects.toThrow("mounts volume staging");
  expect(node.writesOf("data")).toEqual(["current"]);
});

test.each([
  ["a line is appended", "echo more >> f1", true],
  ["a file is added with an old time", "touch -d 2001-01-01 added", true],
  ["a file is rewritten with the same size", "echo 9 > f1", true],
  ["it is only read and linked", "cat *; ln f1 ../link", false],
])("a sync keeps a replica that somebody has changed by hand (%s)", async (_, change, isKept) => {
  const node = new LocalNode("n1");
  onTestFinished(() => node.remove());
  const input = {
    volumes: node.volumes,
    disk: createVolumeDisk(),
    mounts: new KnownMounts(node.root),
    clock: { nowMs: () => 1 },
    newId: () => "id",
  };
  const store = new VolumeStore({ ...input, clusterId: "c" });
  const sync = (operationId: string) =>
    store.activate({
      ...IMPORT,
      content: { kind: "copy", source: SOURCE, copiedAtMs: 5 },
      mayBeUnchanged: true,
      operationId,
    });
  const stage =
    "mkdir -p volumes/staging/_data; cd volumes/staging/_data; echo 1 | tee f1 f2 f3 f4 f5 f6 f7; touch -d 2020-01-01 *";
  node.sh(stage);
  await sync("first");
  await sync("without changes");
  node.sh(`cd volumes/data/_data; ${change}`);
  node.sh(stage);
  expect(await sync("next")).toEqual(isKept ? { keptAs: "data.replaced-op" } : {});
});

test.each([
  ["lacks its data", ["fresh"], true],
  ["continues its data", ["a", "b"], false],
])("the first sync onto an old copy marks it only after a loss of data (the sync %s)", async (_, writes, isMarked) => {
  const node = newNode();
  await copy(node, ["a"]);
  await node.store.assignRole({ volume: "data", assignment: { role: "stale", supersededBy: { lineage: SECOND } } });
  node.put("staging", writes);
  const content = { kind: "copy", source: { ...SOURCE, lineage: SECOND }, copiedAtMs: 6 } as const;
  const { keptAs } = await node.store.activate({ ...IMPORT, content, mayBeUnchanged: true, operationId: "sync" });
  const kept = (await node.store.list()).filter(({ name }) => name === keptAs);
  expect(kept.map(({ history }) => history?.keptBytes !== undefined)).toEqual([isMarked]);
});
