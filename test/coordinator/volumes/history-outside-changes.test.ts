// Tests volume data that changes without davit: it is deleted by hand, Docker creates a volume by itself, or a disk
// goes back to an earlier state.

import { expect, test } from "vitest";
import { asId, idSourceFrom } from "#core/base/ids.ts";
import { ChangeSet } from "#core/commands/base/change-set.ts";
import { confirmDead } from "#core/commands/nodes/nodes.ts";
import { scaleService } from "#core/commands/services/services.ts";
import { completeTransfer } from "#core/commands/volumes/transfer-stages.ts";
import { moveVolume } from "#core/commands/volumes/volume-transfers.ts";
import { abandonVolumeData, removeStaleData } from "#core/commands/volumes/volumes.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { applyChanges, copyState } from "#core/model/world.ts";
import { volumeProblems } from "#core/problems/volumes.ts";
import { reconcileVolumePin } from "#core/volume-history/reconcile-pin.ts";
import { pendingRoleAssignments } from "#core/volumes/pending-roles.ts";
import { allLists, pinFrom } from "#test/fakes/pins.ts";
import { HistoryCluster } from "./history-cluster.ts";
import { COPY, emptyAndRefuseBackup, problemsOf, promote, RENEWAL_TURN_MS, started } from "./history-steps.ts";

test("the advice for a deleted volume does not suggest promoting a volume replica that is on a removed node", async () => {
  const cluster = await started(COPY);
  const remedy = (): string | undefined => volumeProblems(cluster.view(), () => 0)[0]?.remedy;
  cluster.disk("n1").entries.delete("data");
  await cluster.wait(RENEWAL_TURN_MS);
  expect(remedy()).toContain("davit volume promote data");
  cluster.shop.remove(asId("n2"));
  await cluster.wait();
  expect(remedy()).not.toContain("promote");
  expect([cluster.view().copy, cluster.view().oldOn]).toEqual([undefined, ["n2"]]);
});

test("davit reports a problem while a service has files in a VOLUME of its image below a volume", async () => {
  const cluster = await started();
  const disk = cluster.disk("n1");
  disk.put("davit-image-volume.db", ["table"]);
  disk.inUse = new Set(["data"]);
  disk.mounts = [
    { volume: "data", target: "/data" },
    { volume: "davit-image-volume.db", target: "/data/db" },
  ];
  await cluster.wait(RENEWAL_TURN_MS);
  expect([cluster.view().outsidePaths, problemsOf(cluster)]).toEqual([
    ["/data/db"],
    [expect.stringContaining("volume_data_outside")],
  ]);
  disk.mounts = [];
  await cluster.wait(RENEWAL_TURN_MS);
  expect(problemsOf(cluster)).toEqual([]);
});

test("a volume's replaced data is no longer listed once it is deleted outside davit, and the hint suggests a restore from the backup repository", async () => {
  const cluster = await started();
  const replaced = await emptyAndRefuseBackup(cluster);
  for (const name of [replaced, "data"]) cluster.disk("n1").entries.delete(name);
  await cluster.wait(RENEWAL_TURN_MS);
  expect(() => cluster.view(replaced)).toThrow(replaced);
  expect(problemsOf(cluster)[0]).toContain("`davit volume restore data --node n1` (if /mnt has a backup)");
});

test("when a volume's data was deleted from its node, the reported problem suggests promoting the volume replica, which brings the data back", async () => {
  const cluster = await started(COPY);
  cluster.disk("n1").entries.delete("data");
  await cluster.wait(RENEWAL_TURN_MS);
  expect(problemsOf(cluster)[0]).toMatch(
    /^volume_data_missing: To go on, run `davit volume promote data` \(the second copy on n2/,
  );
  await promote(cluster);
  expect(await cluster.write("b")).toEqual(["a", "b"]);
});

test("a task refuses a volume that Docker has created again right after a move, before the node has listed its volumes", async () => {
  const cluster = await started();
  const { shop } = cluster;
  shop.run(moveVolume({ ref: "data", node: "n2", worldOf: cluster.worldOf }));
  for (const { id } of shop.world.state.volumeTransfer.values()) shop.run(completeTransfer(id));
  shop.world.state.task.clear();
  shop.settle();
  cluster.disk("n2").put("data", []);
  await expect(cluster.write("b")).rejects.toThrow("Docker has created another volume");
});

test("a task refuses a volume that Docker has created again, also if the node had listed it in the middle of the move", async () => {
  const cluster = await started();
  const { shop } = cluster;
  shop.run(moveVolume({ ref: "data", node: "n2", worldOf: cluster.worldOf }));
  for (const { id } of shop.world.state.volumeTransfer.values()) shop.run(completeTransfer(id));
  shop.world.state.task.clear();
  const labels = { "davit.cluster": "ours" };
  const inventories = new Map([[asId<"node">("n2"), new Map([["data", { name: "data", labels }]])]]);
  const { state } = shop.world;
  const changeSet = new ChangeSet();
  const context = { state, inventories, changeSet, nowMs: 0, newId: idSourceFrom("a"), unreportedHosts: [] };
  for (const volume of state.volume.values()) reconcileVolumePin(context, volume, false);
  applyChanges(state, changeSet.finish(undefined).changes);
  shop.settle();
  cluster.disk("n2").put("data", []);
  await expect(cluster.write("b")).rejects.toThrow("Docker has created another volume");
});

test("if a node's disk goes back to a state from before two moves, no task starts there, and the user can choose the newer copy", async () => {
  const cluster = await started();
  const entryOnN1 = () => cluster.disk("n1").entries.get("data") ?? expect.fail("no data");
  const { files, data } = entryOnN1();
  const snapshot = structuredClone({ files, data });
  await cluster.move("n2");
  await cluster.write("b");
  await cluster.move("n1");
  await cluster.write("c");
  Object.assign(entryOnN1(), snapshot);
  await expect(cluster.write("d")).rejects.toThrow("has gone back to an earlier state");
  await cluster.wait(RENEWAL_TURN_MS);
  await expect(cluster.run(removeStaleData("data"))).rejects.toThrow("the data there is not the current data");
  await cluster.use("data", "n2");
  expect(await cluster.write("d")).toEqual(["a", "b", "d"]);
});

test("if the disk with a second copy goes back to an earlier state, davit shows the copy's real age, and renews it when it can", async () => {
  const cluster = await started(COPY);
  const entryOnN2 = () => cluster.disk("n2").entries.get("data") ?? expect.fail("no data");
  const snapshot = structuredClone({ files: entryOnN2().files, data: entryOnN2().data });
  const snapshotTime = cluster.view().copy?.at;
  await cluster.write("b");
  await cluster.wait(RENEWAL_TURN_MS);
  expect(cluster.view().copy?.at).not.toBe(snapshotTime);
  cluster.setReady("n1", false);
  Object.assign(entryOnN2(), snapshot);
  await cluster.wait(RENEWAL_TURN_MS);
  expect(cluster.view().copy).toMatchObject({ at: snapshotTime, message: expect.stringContaining("has gone back") });
  cluster.setReady("n1", true);
  await cluster.wait();
  expect([cluster.disk("n2").writesOf("data"), cluster.view().copy?.message]).toEqual([["a", "b"], undefined]);
});

test("the copy that a move has left no longer counts as contained in the current data once that data's folder was replaced", async () => {
  const cluster = await started();
  await cluster.move("n2");
  await cluster.write("b");
  expect(cluster.shop.pin?.movedFrom?.nodeIds).toEqual(["n1"]);
  cluster.disk("n2").put("data", ["from a file backup"]);
  await cluster.write("c");
  await cluster.wait(RENEWAL_TURN_MS);
  expect(cluster.shop.pin?.movedFrom).toBeUndefined();
});

test("a second copy whose files were deleted by hand is neither recommended nor promoted", async () => {
  const cluster = await started(COPY);
  cluster.disk("n1").entries.delete("data");
  cluster.disk("n2").writesOf("data")?.splice(0);
  await cluster.wait(RENEWAL_TURN_MS);
  expect(problemsOf(cluster).join()).not.toContain("volume promote");
  await expect(promote(cluster)).rejects.toThrow("there is no complete copy");
});

test("after a volume's data was deleted from its node, `volume forget` starts an empty volume and keeps the volume replica as outdated data", async () => {
  const cluster = await started(COPY);
  cluster.disk("n1").entries.delete("data");
  await cluster.wait(RENEWAL_TURN_MS);
  await cluster.run(abandonVolumeData({ ref: "data", node: "n1", isConnected: () => true }));
  expect(await cluster.write("fresh")).toEqual(["fresh"]);
  await cluster.wait(RENEWAL_TURN_MS);
  expect([cluster.view().oldOn, cluster.disk("n2").writesOf("data")]).toEqual([["n2"], ["a"]]);
});

test("when a volume is deleted and created again, its new data does not overwrite the existing second copy", async () => {
  const cluster = await started(COPY);
  cluster.disk("n1").entries.delete("data");
  const labels = { "davit.cluster": clusterOf(cluster.shop.world.state).id };
  cluster.disk("n1").put("data", [], labels);
  await expect(cluster.write("too early")).rejects.toThrow("is empty, and no longer the same directory");
  cluster.disk("n1").put("data", ["by hand"], labels);
  await cluster.write("fresh");
  await cluster.wait(RENEWAL_TURN_MS);
  expect(cluster.disk("n2").allWrites.toSorted()).toEqual(["a", "by hand", "fresh"]);
});

test.each(["the whole disk", "its files"])(
  "the second copy is kept and reported if a node restores %s from a snapshot",
  async (kind) => {
    const cluster = await started(COPY);
    const disk = cluster.disk("n1");
    for (const text of ["b", "c"]) await cluster.write(text);
    const files = [...(disk.entries.get("data")?.files ?? [])];
    await cluster.write("d");
    await cluster.wait(RENEWAL_TURN_MS);
    expect(cluster.disk("n2").allWrites).toEqual(["a", "b", "c", "d"]);
    if (kind === "its files") disk.put("data", ["a", "b", "c"]);
    else disk.writesOf("data")?.pop();
    for (const [name, text] of files) disk.entries.get("data")?.files.set(name, text);
    await cluster.wait(RENEWAL_TURN_MS);
    expect(cluster.disk("n2").allWrites).toContain("d");
    expect(cluster.context.events.filter(({ type }) => type === "volume.copy_kept")).toHaveLength(1);
  },
);

/** Deletes the volume on a node, and lets Docker create it again as `docker run -v` does. */
function recreate(cluster: HistoryCluster, node: string, writes: readonly string[] = []): void {
  cluster.disk(node).entries.delete("data");
  cluster.disk(node).put("data", writes);
}

async function scale(cluster: HistoryCluster, replicas: number): Promise<void> {
  await cluster.run(scaleService({ ref: "shop_db", replicas }));
}

test.each([false, true])(
  "a volume that Docker has created again is refused by its node before the coordinator has noticed it (external: %s)",
  async (external) => {
    const cluster = await started();
    const { volume } = cluster.shop.world.state;
    for (const one of volume.values()) volume.set(one.id, { ...one, external });
    recreate(cluster, "n1");
    await expect(cluster.write("lost")).rejects.toThrow("Docker has created another volume");
  },
);

test("when Docker has recreated a volume, the volume's data is reported as missing, and the user can promote the volume's second copy", async () => {
  const cluster = await started(COPY);
  await scale(cluster, 0);
  recreate(cluster, "n1");
  await cluster.wait(RENEWAL_TURN_MS);
  expect(problemsOf(cluster)[0]).toContain("volume_data_missing: To go on, run `davit volume promote data`");
  await promote(cluster);
  await scale(cluster, 1);
  expect(await cluster.write("b")).toEqual(["a", "b"]);
});

test("when a user recreates and fills a Docker volume by hand, the service uses that volume after `volume forget --node`", async () => {
  const cluster = await started();
  await scale(cluster, 0);
  recreate(cluster, "n1", ["by hand"]);
  await cluster.wait(RENEWAL_TURN_MS);
  await expect(cluster.use("data", "n1")).rejects.toThrow("the volume was created again");
  await cluster.run(abandonVolumeData({ ref: "data", node: "n1", isConnected: () => true }));
  await scale(cluster, 1);
  expect(await cluster.write("b")).toEqual(["by hand", "b"]);
});

test("a volume replica is not promoted if its Docker volume was deleted and recreated", async () => {
  const cluster = await started(COPY);
  cluster.setReady("n1", false);
  recreate(cluster, "n2");
  await cluster.wait(RENEWAL_TURN_MS);
  await expect(promote(cluster)).rejects.toThrow("there is no complete copy");
});

test("a Docker volume without labels stays in use if davit 0.2.0 replaced its data or started a task on a new volume", async () => {
  const cluster = await started();
  recreate(cluster, "n1", ["under 0.2.0"]);
  await cluster.wait(RENEWAL_TURN_MS);
  await scale(cluster, 0);
  cluster.disk("n1").put("data", [...(cluster.disk("n1").writesOf("data") ?? []), "imported"]);
  await cluster.wait(RENEWAL_TURN_MS);
  await scale(cluster, 1);
  expect(await cluster.write("b")).toEqual(["under 0.2.0", "imported", "b"]);
  expect(problemsOf(cluster)).toEqual([]);
});

test("davit notices when a volume replica was deleted from its node, and does not promote that replica automatically", async () => {
  const cluster = await started({ ...COPY, promoteMs: 3_600_000 });
  cluster.setReady("n1", false);
  cluster.disk("n2").entries.delete("data");
  await cluster.run(confirmDead({ ref: "n1", isConnected: false }));
  await cluster.wait(RENEWAL_TURN_MS);
  expect(cluster.view()).toMatchObject({
    nodes: ["n1"],
    copy: { message: expect.stringContaining("no longer has data") },
  });
});

test("data that `volume forget --node` has chosen counts as gone if it is deleted before a task has used it", async () => {
  const cluster = await started();
  await cluster.move("n2");
  await cluster.run(scaleService({ ref: "shop_db", replicas: 0 }));
  await cluster.run(abandonVolumeData({ ref: "data", node: "n1", isConnected: () => true }));
  cluster.disk("n1").entries.delete("data");
  await cluster.wait(RENEWAL_TURN_MS);
  expect(cluster.view()).toMatchObject({ nodes: ["n1"], isMissing: true });
});

test("a volume that Docker creates again while its node is told of a new generation gets no history", async () => {
  const cluster = await started();
  const [state, disk, nodeId] = [copyState(cluster.shop.world.state), cluster.disk("n1"), asId<"node">("n1")];
  for (const pin of allLists(state.volumePin))
    state.volumePin.set(pin.id, pinFrom({ ...pin, lineage: { generation: "next", supersedes: [] } }));
  const inventory = new Map((await disk.store.list()).map((volume) => [volume.name, volume]));
  const [request = expect.fail("no role")] = pendingRoleAssignments(state, new Map([[nodeId, inventory]]), nodeId);
  disk.entries.delete("data");
  disk.put("data", [], {});
  await expect(disk.store.assignRole(request)).rejects.toThrow("Docker has created another volume");
});
