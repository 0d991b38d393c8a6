// Follows one volume through moves, promotions, imports and restores of the coordinator. No task may start from
// superseded data, and no write may disappear from all disks.

import { expect, test } from "vitest";
import { AssignmentDocuments } from "../../../src/coordinator/documents/assignment-documents.ts";
import { ChangeSet } from "../../../src/core/commands/change-set.ts";
import { removeService, scaleService } from "../../../src/core/commands/services.ts";
import { deployStack } from "../../../src/core/commands/stacks/deploy-stack.ts";
import { confirmDead, confirmUnknownHostDead, updateNode } from "../../../src/core/commands/nodes.ts";
import { promoteVolumeReplica } from "../../../src/core/commands/volumes/promote-volume-replica.ts";
import { beginCutover, completeTransfer } from "../../../src/core/commands/volumes/transfer-stages.ts";
import { importVolume, moveVolume } from "../../../src/core/commands/volumes/volume-transfers.ts";
import { planVolumeReplicas } from "../../../src/core/commands/volumes/volume-replicas.ts";
import { restoreVolume } from "../../../src/core/commands/volumes/volume-backups.ts";
import { backupReadiness } from "../../../src/core/commands/volumes/due-backups.ts";
import { abandonVolumeData, removeStaleData, removeVolume } from "../../../src/core/commands/volumes/volumes.ts";
import { unchanged } from "../../../src/core/commands/command.ts";
import { hasSameOriginAsLastBackup } from "../../../src/core/backups/kept-backups.ts";
import { awaitVolumesOf } from "../../../src/core/commands/volumes/node-data.ts";
import { ownedStagingNames } from "../../../src/core/facts/staging-volumes.ts";
import { clusterOf } from "../../../src/core/facts/nodes.ts";
import { emptyVolumeErrorMessage } from "../../../src/core/backups/volume-backups.ts";
import { asId, idSourceFrom } from "../../../src/core/model/ids.ts";
import type { Volume } from "../../../src/core/model/records.ts";
import { stagingName } from "../../../src/core/model/staging-volume.ts";
import { applyChanges, copyState, type MutableState } from "../../../src/core/model/world.ts";
import { volumeProblems } from "../../../src/core/problems/volumes.ts";
import { pendingRoleAssignments } from "../../../src/core/volumes/pending-roles.ts";
import { reconcileInventories } from "../../../src/core/volume-history/reconcile-inventories.ts";
import { reconcileVolumePin } from "../../../src/core/volume-history/reconcile-pin.ts";
import { LAST_BACKUP_FILE } from "../../../workers/agent/volumes/last-backup.ts";
import { commandContext } from "../../fakes/command-context.ts";
import { serviceOf, stackOf } from "../../fakes/stacks.ts";
import { simHasher } from "../../sim/fakes/trust.ts";
import { HistoryCluster } from "./history-cluster.ts";
import { allLists, pinFrom } from "../../fakes/pins.ts";
import { putPin } from "../../../src/core/volumes/copy-list.ts";

/** Long enough for the replica to be renewed. */
const RENEWAL_TURN_MS = 20_000;
const COPY = { everyMs: 60_000 };

async function started(copy?: Volume["copy"]): Promise<HistoryCluster> {
  const cluster = new HistoryCluster(copy);
  await cluster.write("a");
  if (copy !== undefined) await cluster.wait(RENEWAL_TURN_MS);
  return cluster;
}

async function promote(cluster: HistoryCluster): Promise<void> {
  await cluster.run(promoteVolumeReplica("data", cluster.worldOf));
}

/** Promotes the copy on n2 and writes to it. Then restores a backup of the coordinator in which the task runs on n1. */
async function restoredAfterPromotion(): Promise<HistoryCluster> {
  const cluster = await started(COPY);
  const backup = copyState(cluster.shop.world.state);
  cluster.setReady("n1", false);
  await promote(cluster);
  await cluster.write("on n2");
  cluster.setReady("n1", true);
  await cluster.restore(backup);
  return cluster;
}

function problemsOf(cluster: HistoryCluster): readonly string[] {
  return volumeProblems(cluster.view(), (time) => cluster.clock.nowMs() - Date.parse(time)).map(
    ({ kind, remedy }) => `${kind}: ${remedy}`,
  );
}

test.each([undefined, COPY])(
  "a restored coordinator finds a volume that moved to another node after the backup (volume replica settings: %j)",
  async (copy) => {
    const cluster = await started(copy);
    const backup = cluster.backUp();
    await cluster.move("n2");
    await cluster.write("b");
    await cluster.restore(backup);
    await cluster.wait(RENEWAL_TURN_MS);
    expect(await cluster.write("c")).toEqual(["a", "b", "c"]);
    expect(cluster.view().nodes).toEqual(["n2"]);
    expect(problemsOf(cluster).join()).not.toContain("volume_on_hold");
  },
);

test("after a coordinator restore, a volume waits for a node that is down, and the volume is not pruned in the meantime", async () => {
  const cluster = await started();
  const backup = cluster.backUp();
  await cluster.move("n2");
  await cluster.write("b");
  cluster.setReady("n2", false);
  await cluster.restore(backup);
  await expect(cluster.write("lost")).rejects.toThrow("the coordinator was restored, and n2 may have newer data");
  await cluster.run(confirmDead({ ref: "n2", isConnected: false }));
  await expect(cluster.write("lost")).rejects.toThrow("newer data may be on n2");
  await expect(cluster.move("n2")).rejects.toThrow("newer data may be on n2");
  cluster.setReady("n2", true);
  await cluster.wait();
  expect(cluster.view()).toMatchObject({ nodes: ["n2"], oldOn: ["n1"] });
  expect(cluster.view().hold).toBeUndefined();
});

test("a restored coordinator tells a task's node that the volume is on hold, until the last node has answered", async () => {
  const cluster = await started();
  const { state } = cluster.shop.world;
  const documents = new AssignmentDocuments({ hasher: simHasher, decrypt: (text) => text });
  const isOnHold = (): boolean =>
    JSON.stringify([...documents.sectionsOf(state, asId("n1"), state.task.keys())]).includes("isOnHold");
  expect(isOnHold()).toBe(false);
  cluster.setReady("n2", false);
  await cluster.restore(copyState(state));
  expect(isOnHold()).toBe(true);
  cluster.setReady("n2", true);
  await cluster.wait();
  expect(isOnHold()).toBe(false);
});

test("after a coordinator restore, a volume waits even for a node that the backup lists as dead", async () => {
  const cluster = await started();
  await cluster.run(confirmDead({ ref: "n2", isConnected: false }));
  const backup = cluster.backUp();
  await cluster.run(updateNode({ ref: "n2", patch: { availability: "active" } }));
  await cluster.move("n2");
  await cluster.write("b");
  cluster.setReady("n2", false);
  await cluster.restore(backup);
  await expect(cluster.write("lost")).rejects.toThrow("the coordinator was restored, and n2 may have newer data");
  await cluster.run(confirmDead({ ref: "n2", isConnected: false }));
  expect(cluster.view().hold?.reason).toBe("newer data may be on n2");
  expect(problemsOf(cluster).join()).toContain("If no copy is left, run davit volume adopt data --node NODE");
});

test("a node refuses to run a task on data left behind by a volume move, whatever the coordinator says", async () => {
  const cluster = await started();
  const { lineage } = cluster.shop.pin ?? {};
  await cluster.move("n2");
  const request = { volume: "data", assignment: { role: "primary", ...(lineage && { lineage }) } } as const;
  await expect(cluster.disk("n1").store.assignRole(request)).rejects.toThrow("the data on n2 has taken its place");
});

test("when two copies of a volume were both written to, davit shows both, waits, and uses the one that the user chooses", async () => {
  const cluster = await started(COPY);
  const backup = cluster.backUp();
  cluster.setReady("n1", false);
  await promote(cluster);
  await cluster.write("on n2");
  cluster.setReady("n2", false);
  cluster.setReady("n1", true);
  await cluster.restore(backup);
  await cluster.run(confirmDead({ ref: "n2", isConnected: false }));
  await cluster.write("on n1");
  cluster.setReady("n2", true);
  await cluster.wait(RENEWAL_TURN_MS);
  expect(cluster.view().hold?.reason).toContain("the copies on n1 and n2");
  expect(cluster.view().lastUsed?.map(({ node }) => node)).toEqual(["n1", "n2"]);
  expect(cluster.view().lastUsed?.map(({ isInUse }) => isInUse)).toEqual([true, undefined]);
  await expect(cluster.run(removeStaleData("data"))).rejects.toThrow("may each have writes");
  await cluster.use("data", "n1");
  expect(cluster.view().hold).toBeUndefined();
  expect(cluster.disk("n2").writesOf("data")).toEqual(["a", "on n2"]);
});

test("a conflict after a restore of the coordinator names the promoted copy, and shows when each copy was used", async () => {
  const cluster = await restoredAfterPromotion();
  expect(cluster.view().hold?.reason).toContain("the other lacks. The volume last changed to the data on n2");
  // If a task ran on each node at the restore, the volume is pinned to both.
  const { staleUsedAtMs: _times, staleNodeIds = [], ...pin } = cluster.shop.pin ?? expect.fail("no pin");
  await cluster.run(() => ({
    ...unchanged(undefined),
    changes: [putPin(pinFrom({ ...pin, nodeIds: [...pin.nodeIds, ...staleNodeIds] }))],
  }));
  expect(cluster.view().lastUsed?.map(({ node }) => node)).toEqual(["n1", "n2"]);
});

test("a second copy that was promoted after the coordinator's backup is not listed as a second copy in a conflict", async () => {
  const cluster = await restoredAfterPromotion();
  expect(cluster.view()).toMatchObject({ hold: expect.anything(), oldOn: ["n2"] });
  expect(cluster.view().copy).toBeUndefined();
});

test("after a volume replica is promoted, a returning node's outdated data is used again only if the user selects it with a command", async () => {
  const cluster = await started(COPY);
  cluster.setReady("n1", false);
  await promote(cluster);
  cluster.disk("n1").writesOf("data")?.push("late");
  await cluster.write("b");
  cluster.setReady("n1", true);
  await cluster.wait(RENEWAL_TURN_MS);
  expect(cluster.view()).toMatchObject({
    nodes: ["n2"],
    oldOn: ["n1"],
    noCopyReason: expect.stringContaining("old data"),
  });
  await expect(cluster.run(moveVolume({ ref: "data", worldOf: cluster.worldOf }))).rejects.toThrow(
    "n1: it has old data",
  );
  await cluster.use("data", "n1");
  expect(await cluster.write("c")).toEqual(["a", "late", "c"]);
  expect(cluster.disk("n2").writesOf("data")).toEqual(["a", "b"]);
});

test("moving a volume to a node with outdated data keeps that data as a separate volume, which the user can later switch back to", async () => {
  const cluster = await started();
  await cluster.move("n2");
  await cluster.write("b");
  await cluster.move("n1");
  await cluster.move("n2");
  const replaced = [...cluster.disk("n1").entries.keys()].find((name) => name.includes("replaced")) ?? "";
  expect(cluster.view(replaced)).toMatchObject({ nodes: ["n1"], replaced: { volume: "data" } });
  await cluster.use(replaced, "n1");
  expect(await cluster.write("c")).toEqual(["a", "c"]);
  expect(cluster.view()).toMatchObject({ nodes: ["n1"], oldOn: ["n2"] });
  expect(() => cluster.view(replaced)).toThrow(replaced);
});

test("when a volume is emptied and immediately rewritten, the replica of its earlier data is kept and reported, and the user can switch back to it", async () => {
  const cluster = await started(COPY);
  cluster.disk("n1").writesOf("data")?.splice(0, Infinity, "fresh");
  await cluster.wait(RENEWAL_TURN_MS);
  const { subject } = cluster.context.events.find(({ type }) => type === "volume.copy_kept") ?? expect.fail("no event");
  const kept = cluster.view(subject.name);
  expect(volumeProblems(kept, () => 0)[0]?.remedy).toContain(`davit volume use ${kept.name}`);
  expect(volumeProblems(kept, () => 2 * 86_400_000)).toEqual([]);
  await cluster.use(kept.name, kept.nodes.join());
  expect(await cluster.write("b")).toEqual(["a", "b"]);
});

/** Starts a move to n2, and loses n1 when the write "b" has arrived in the staging volume. */
async function loseSourceOfMove(cluster: HistoryCluster): Promise<void> {
  cluster.shop.run(moveVolume({ ref: "data", node: "n2", worldOf: cluster.worldOf }));
  cluster.disk("n2").put(stagingName("incoming", asId(cluster.view().id)), ["a", "b"]);
  cluster.setReady("n1", false);
  await cluster.wait();
}

/** Returns a cluster whose first copy to n2 has failed when the write "a" had arrived. n3 has no data. */
async function clusterWithFirstCopy(): Promise<HistoryCluster> {
  const cluster = await started();
  const { state } = cluster.shop.world;
  const volume = state.volume.get(cluster.view().id) ?? expect.fail("no volume");
  const { id } = volume;
  cluster.shop.join("n3");
  state.volume.set(id, { ...volume, copy: COPY });
  state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: asId("n2"), lastError: "no answer" });
  cluster.disk("n2").put(stagingName("copying", id), ["a"]);
  return cluster;
}

/** Returns the name and the writes of the replaced data that an unfinished copy has left. */
function unfinishedDataOn(cluster: HistoryCluster, node: string): readonly [string, readonly string[] | undefined] {
  const name = [...cluster.disk(node).entries.keys()].find((key) => key.endsWith("-unfinished")) ?? "no name";
  return [name, cluster.disk(node).writesOf(name)];
}

test.each([undefined, "n2", "n3"])(
  "what has arrived of a first copy is kept and can be used if the lost data is forgotten (--node %s)",
  async (node) => {
    const cluster = await clusterWithFirstCopy();
    cluster.setReady("n1", false);
    await cluster.wait();
    await expect(promote(cluster)).rejects.toMatchObject({ hint: expect.stringContaining("has arrived on n2") });
    await cluster.run(abandonVolumeData({ ref: "data", node, isConnected: (id) => id !== "n1" }));
    expect(await cluster.write("b")).toEqual(["b"]);
    await cluster.wait(RENEWAL_TURN_MS);
    const [kept, writes] = unfinishedDataOn(cluster, "n2");
    expect([writes, cluster.view(kept).replaced?.volume]).toEqual([["a"], "data"]);
    expect(cluster.view().copy?.at).toBeDefined();
    await cluster.use(kept, "n2");
    expect(await cluster.write("c")).toEqual(["a", "c"]);
  },
);

test("the partial data of a volume's first sync is kept if the receiving node is down when `volume forget` gives up the lost data", async () => {
  const cluster = await clusterWithFirstCopy();
  for (const node of ["n1", "n2"]) cluster.setReady(node, false);
  await cluster.run(abandonVolumeData({ ref: "data", node: "n3", isConnected: (id) => id === "n3" }));
  await cluster.write("b");
  cluster.setReady("n2", true);
  await cluster.wait(RENEWAL_TURN_MS);
  expect([unfinishedDataOn(cluster, "n2")[1], cluster.disk("n2").writesOf("data")]).toEqual([["a"], ["b"]]);
});

test("if a volume is deleted on its host during the first sync to another node, the partly synced data is kept as a separate volume", async () => {
  const cluster = await clusterWithFirstCopy();
  const pin = cluster.shop.pin ?? expect.fail("no pin");
  cluster.disk("n1").entries.delete("data");
  cluster.shop.world.state.volumePin.set(pin.id, pinFrom({ ...pin, isMissing: true }));
  await cluster.wait(RENEWAL_TURN_MS);
  const [kept, writes] = unfinishedDataOn(cluster, "n2");
  expect([[...cluster.disk("n2").entries.keys()], writes]).toEqual([[kept], ["a"]]);
  await cluster.use(kept, "n2");
  expect(await cluster.write("b")).toEqual(["a", "b"]);
});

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

test("cancelling a volume move while the source node is lost keeps the data that has already reached the target node", async () => {
  const cluster = await started();
  await loseSourceOfMove(cluster);
  await cluster.move("n1");
  const [kept, writes] = unfinishedDataOn(cluster, "n2");
  expect([cluster.view().transfer, writes]).toEqual([undefined, ["a", "b"]]);
  await cluster.use(kept, "n2");
  expect(await cluster.write("c")).toEqual(["a", "b", "c"]);
});

test("when a volume move loses its source node, promoting the replica keeps the data already moved, and the user can switch to that data", async () => {
  const cluster = await started(COPY);
  await loseSourceOfMove(cluster);
  await promote(cluster);
  const { message = "" } = cluster.context.events.find(({ type }) => type === "volume.transfer_ended") ?? {};
  const [kept = "no name"] = /data\.replaced-\S+/.exec(message) ?? [];
  expect(await cluster.write("c")).toEqual(["a", "c"]);
  await cluster.use(kept, "n2");
  expect(await cluster.write("d")).toEqual(["a", "b", "d"]);
});

test("when a volume move ends while its source and target nodes are both down, the target keeps the copied data after it returns", async () => {
  const cluster = await started();
  const { state } = cluster.shop.world;
  const id = asId<"volume">(cluster.view().id);
  cluster.shop.join("n3");
  await loseSourceOfMove(cluster);
  cluster.setReady("n2", false);
  await cluster.run(abandonVolumeData({ ref: "data", isConnected: (nodeId) => nodeId === "n3" }));
  expect([state.volumeTransfer.size, ownedStagingNames(state, asId("n2"))]).toEqual([0, [stagingName("incoming", id)]]);
  cluster.setReady("n2", true);
  await expect(cluster.run(importVolume({ ref: "data", node: "n2", worldOf: cluster.worldOf }))).rejects.toThrow(
    "unfinished move",
  );
  await cluster.wait();
  const [kept = ""] = cluster.disk("n2").entries.keys();
  expect([cluster.disk("n2").writesOf(kept), cluster.view(kept).replaced?.volume]).toEqual([["a", "b"], "data"]);
  expect(clusterOf(state).unfinishedMoves).toBeUndefined();
});

test.each([
  ["n1", "n2"],
  ["n2", "n1"],
])(
  "a new cluster finds a volume's newest data when the cluster takes over the host %s and then the host %s",
  async (...names) => {
    const cluster = await started();
    await cluster.move("n2");
    await cluster.write("b");
    const { state } = cluster.shop.world;
    for (const kind of ["service", "serviceVersion", "rollout", "task", "taskStatus", "volume", "volumePin"] as const)
      state[kind].clear();
    const nodes = names.map((name) => state.node.get(name) ?? expect.fail("no node"));
    state.node.clear();
    for (const node of nodes) {
      state.node.set(node.id, node);
      await cluster.run((current) => ({ ...unchanged(undefined), changes: [awaitVolumesOf(current, node)] }));
    }
    cluster.shop.deploy();
    expect([await cluster.write("c"), cluster.view().oldOn]).toEqual([["a", "b", "c"], ["n1"]]);
  },
);

test("a stack that was deployed before its hosts were taken over waits for their volumes, and then gets its data", async () => {
  const cluster = await started();
  await cluster.move("n2");
  await cluster.write("b");
  const { state } = cluster.shop.world;
  for (const kind of ["task", "taskStatus", "volumePin"] as const) state[kind].clear();
  cluster.disk("n1").entries.delete("data");
  const node = state.node.get("n2") ?? expect.fail("no node");
  cluster.setReady("n2", false);
  await cluster.run((current) => ({ ...unchanged(undefined), changes: [awaitVolumesOf(current, node)] }));
  await expect(cluster.write("lost")).rejects.toThrow("its data may be on n2, whose volumes davit has not listed yet");
  cluster.setReady("n2", true);
  await cluster.wait();
  expect(await cluster.write("c")).toEqual(["a", "b", "c"]);
});

test.each([
  ["has a history", true, true],
  ["has a history, and the new volume has none yet", true, false],
  ["is from davit 0.2.0", false, true],
])(
  "if a service has started empty before the host with its data joins, davit shows both copies and asks (that data %s)",
  async (_, hasHistory, hasStarted) => {
    const cluster = hasStarted ? await started() : new HistoryCluster();
    const { state } = cluster.shop.world;
    const node = state.node.get(cluster.shop.join("n3")) ?? expect.fail("no node");
    cluster.disk("n3").put("data", ["old"], { "davit.cluster": "earlier" });
    if (hasHistory) await cluster.disk("n3").store.assignRole({ volume: "data", assignment: { role: "primary" } });
    if (!hasStarted) cluster.disk("n1").put("data", ["a"]);
    applyChanges(state, [awaitVolumesOf(state, node)]);
    await cluster.wait();
    expect(cluster.view().hold?.reason).toBe("the copies on n1 and n3 may each have writes that the other lacks");
    expect(problemsOf(cluster).join()).toContain("volume_on_hold");
    await expect(cluster.run(removeStaleData("data"))).rejects.toThrow("cannot delete the old data");
    await cluster.use("data", "n3");
    expect([await cluster.write("b"), cluster.view().oldOn]).toEqual([["old", "b"], ["n1"]]);
    expect(cluster.disk("n1").writesOf("data")).toEqual(["a"]);
  },
);

test("a volume without data waits for the user's choice if a joining host has data of davit 0.2.0 under its name", async () => {
  const cluster = new HistoryCluster();
  const { state } = cluster.shop.world;
  for (const kind of ["task", "taskStatus", "volumePin"] as const) state[kind].clear();
  cluster.disk("n2").put("data", ["old"], { "davit.cluster": "earlier" });
  applyChanges(state, [awaitVolumesOf(state, state.node.get("n2") ?? expect.fail("no node"))]);
  await cluster.wait();
  await expect(cluster.write("lost")).rejects.toThrow("n2 has data under this name that has no history");
  await cluster.use("data", "n2");
  expect(await cluster.write("a")).toEqual(["old", "a"]);
});

test("a restored coordinator reports that a volume's last backup is in a repository that it does not know", async () => {
  const cluster = await started();
  const backup = cluster.backUp();
  const note = { repository: "n2:/srv/new", snapshot: "abcd1234", atMs: cluster.clock.nowMs() };
  cluster.disk("n1").entries.get("data")?.files.set(LAST_BACKUP_FILE, JSON.stringify(note));
  await cluster.wait(RENEWAL_TURN_MS);
  expect(cluster.view().backup).toBeUndefined();
  await cluster.restore(backup);
  expect(cluster.shop.world.state.volumeBackup.get(cluster.view().id)?.newerBackup).toEqual(note);
  expect(cluster.view().backup?.warnings?.join()).toContain("davit volume restore data --from n2:/srv/new");
  expect(problemsOf(cluster).join()).toContain("volume_backup_degraded");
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

test.each([
  ["shop_next", "shop", true],
  ["shop_dev_data", "shop_dev", false],
  ["wiki_data", "wiki", false],
])(
  "after a coordinator restore, an idle service waits for a deployment if its stack has a newer volume that the backup lacks (%s)",
  async (name, stack, isHeld) => {
    const cluster = await started();
    const backup = cluster.backUp();
    const restore = { missing: [], uncheckedServices: ["shop_db"], uncheckedNodes: [] };
    applyChanges(backup as MutableState, [{ op: "put", kind: "cluster", record: { ...clusterOf(backup), restore } }]);
    const { store } = cluster.disk("n2");
    cluster.disk("n2").put(name, ["a", "b"]);
    await store.admitTask([{ name, driver: "local", driverOpts: {}, labels: {}, external: false, mustExist: false }], {
      stack,
    });
    await cluster.wait();
    await cluster.restore(backup);
    expect(await cluster.write("c").then(String, String)).toContain(
      isHeld ? "shop_db may have changed from data" : "a,c",
    );
    cluster.shop.deploy();
    await cluster.wait();
    expect([cluster.view().hold, (await cluster.write("d")).at(0)]).toEqual([undefined, "a"]);
  },
);

test.each([
  ["shop_db", [["data"], ["other"]], true],
  ["shop_db", [["other"], ["data"]], false],
  ["shop_db", [["data", "other"]], false],
  ["shop_tool", [["other"]], false],
])(
  "a restore holds a service's volume only if its last task had another in its place (%s, %j)",
  async (service, starts, isHeld) => {
    const cluster = await started();
    const backup = cluster.backUp();
    const restore = { missing: [], uncheckedServices: ["shop_db"], uncheckedNodes: [] };
    applyChanges(backup as MutableState, [{ op: "put", kind: "cluster", record: { ...clusterOf(backup), restore } }]);
    cluster.disk("n1").put("other", ["a", "b"]);
    const settings = { driver: "local", driverOpts: {}, labels: {}, external: false, mustExist: false };
    for (const names of starts) {
      await cluster.disk("n1").store.admitTask(
        names.map((name) => ({ ...settings, name })),
        { stack: "shop", service },
      );
      await cluster.wait();
    }
    await cluster.restore(backup);
    expect(cluster.view().hold?.reason).toEqual(
      isHeld ? expect.stringContaining("shop_db last ran with other") : undefined,
    );
  },
);

test("a volume that a service has left is held even if the restore's warnings were dismissed before its node answered", async () => {
  const cluster = await started();
  const backup = cluster.backUp();
  cluster.disk("n1").put("other", ["a", "b"]);
  const other = { name: "other", driver: "local", driverOpts: {}, labels: {}, external: false, mustExist: false };
  await cluster.disk("n1").store.admitTask([other], { stack: "shop", service: "shop_db" });
  await cluster.wait();
  expect(clusterOf(backup).restore).toBeUndefined();
  await cluster.restore(backup);
  expect(cluster.view().hold?.reason).toContain("shop_db last ran with other");
});

test("a second copy from before an import is marked and not promoted automatically, and is renewed as soon as its node answers", async () => {
  const cluster = await started({ everyMs: 3_600_000, promoteMs: 3_600_000 });
  const { state } = cluster.shop.world;
  cluster.setReady("n2", false);
  cluster.disk("n1").put(stagingName("incoming", asId(cluster.view().id)), ["imported"]);
  await cluster.run(importVolume({ ref: "data", worldOf: cluster.worldOf }));
  await cluster.wait();
  cluster.setReady("n1", false);
  cluster.setReady("n2", true);
  await cluster.run(confirmDead({ ref: "n1", isConnected: false }));
  await cluster.wait(RENEWAL_TURN_MS);
  expect(cluster.view()).toMatchObject({ nodes: ["n1"], copy: { isOfEarlierData: true } });
  const { confirmedDeadAtMs: _dead, ...node } = state.node.get("n1") ?? expect.fail("no node");
  state.node.set(node.id, node);
  cluster.setReady("n1", true);
  await cluster.wait();
  expect([cluster.disk("n2").writesOf("data"), cluster.view().copy?.isOfEarlierData]).toEqual([
    ["imported"],
    undefined,
  ]);
});

test("a second copy from before an import stays marked after a restore of the coordinator without the data's node", async () => {
  const cluster = await started({ everyMs: 3_600_000 });
  cluster.setReady("n2", false);
  cluster.disk("n1").put(stagingName("incoming", asId(cluster.view().id)), ["imported"]);
  await cluster.run(importVolume({ ref: "data", worldOf: cluster.worldOf }));
  cluster.setReady("n1", false);
  cluster.setReady("n2", true);
  await cluster.restore(cluster.backUp());
  await cluster.run(confirmDead({ ref: "n1", isConnected: false }));
  expect(cluster.view().hold).toBeUndefined();
  expect(cluster.view().copy).toMatchObject({ node: "n2", isOfEarlierData: true });
});

test.each([true, false])(
  "a restored coordinator reports a second copy only if its backup does not ask for one (asks: %s)",
  async (asksForCopy) => {
    const cluster = await started(asksForCopy ? COPY : undefined);
    const { state } = cluster.shop.world;
    const backup = cluster.backUp();
    const restore = { missing: [], uncheckedServices: [], uncheckedNodes: [] };
    applyChanges(backup as MutableState, [{ op: "put", kind: "cluster", record: { ...clusterOf(backup), restore } }]);
    for (const volume of state.volume.values()) state.volume.set(volume.id, { ...volume, copy: COPY });
    await cluster.wait(RENEWAL_TURN_MS);
    await cluster.restore(backup);
    const expected = asksForCopy
      ? []
      : [{ stack: "shop", description: expect.stringContaining("data had a second copy") }];
    expect(clusterOf(state).restore?.missing).toMatchObject(expected);
  },
);

test.each([
  ["has data", ["a"], false, "n2"],
  ["is empty", [], false, "n1"],
  ["is older than the copy that a move has left", ["a"], true, "n3"],
])(
  "a second copy is promoted automatically only if no better data may exist (the copy %s)",
  async (_, writes, isMoved, node) => {
    const cluster = new HistoryCluster({ everyMs: 3_600_000, promoteMs: 3_600_000 });
    cluster.disk("n1").put("data", writes);
    await cluster.wait(RENEWAL_TURN_MS);
    await cluster.write("b");
    cluster.shop.join("n3");
    cluster.setReady("n2", false);
    if (isMoved) await cluster.move("n3");
    const lost = isMoved ? "n3" : "n1";
    cluster.setReady(lost, false);
    cluster.setReady("n2", true);
    await cluster.wait();
    await cluster.run(confirmDead({ ref: lost, isConnected: false }));
    await cluster.wait(RENEWAL_TURN_MS);
    expect(cluster.view().nodes).toEqual([node]);
  },
);

test("the event of a promotion gives the copy's whole age, because a node that is cut off may have kept writing", async () => {
  const cluster = await started(COPY);
  cluster.setReady("n1", false);
  const { state } = cluster.shop.world;
  const [{ snapshotAtMs = 0 } = {}] = state.volumeReplica.values();
  for (const status of state.nodeStatus.values())
    state.nodeStatus.set(status.id, { ...status, lastSeenAtMs: snapshotAtMs + 27_000 });
  const { events } = promoteVolumeReplica("data", cluster.worldOf)(state, commandContext(snapshotAtMs + 300_000));
  expect(events.map(({ message }) => message).join()).toMatch(/which is 5 ?m\w* old: data written since is only on n1/);
});

test("a second copy on a third node is renewed right after a move", async () => {
  const cluster = await started({ everyMs: 3_600_000 });
  await cluster.write("b");
  cluster.shop.join("n3");
  await cluster.move("n3");
  await cluster.wait();
  expect(cluster.disk("n2").writesOf("data")).toContain("b");
});

test("a volume that a joining host brings is on hold while another node has not answered, and is then used where its data is", async () => {
  const cluster = await started();
  const { state } = cluster.shop.world;
  cluster.disk("n1").put("found", ["x"]);
  await cluster.disk("n1").store.assignRole({ volume: "found", assignment: { role: "primary" } });
  cluster.setReady("n2", false);
  await cluster.wait(RENEWAL_TURN_MS);
  const node = state.node.get("n1") ?? expect.fail("no node");
  await cluster.run((current) => ({ ...unchanged(undefined), changes: [awaitVolumesOf(current, node)] }));
  expect(cluster.view("found").hold?.reason).toBe("newer data may be on n2");
  cluster.setReady("n2", true);
  await cluster.wait();
  expect([cluster.view("found").nodes, cluster.view("found").hold]).toEqual([["n1"], undefined]);
});

test("a move whose source node was removed during the copy does not stop the services", () => {
  const { shop, worldOf } = new HistoryCluster();
  shop.run(moveVolume({ ref: "data", node: "n2", worldOf }));
  const [transfer = expect.fail("no move")] = shop.world.state.volumeTransfer.values();
  shop.world.state.node.delete("n1");
  expect(beginCutover(transfer.id, worldOf, shop.world.nowMs)(shop.world.state).changes).toEqual([]);
});

test("a volume continues the backup series of davit 0.2.0 when davit starts to track its data history, but not after a coordinator restore", async () => {
  const cluster = new HistoryCluster();
  const { state } = cluster.shop.world;
  const id = asId<"volume">(cluster.view().id);
  state.volumeBackup.set(id, { id, lastBackup: { atMs: 1, snapshot: "a1", bytes: 1 } });
  await cluster.write("a");
  expect([cluster.shop.pin?.lineage, hasSameOriginAsLastBackup(state, id, asId("n1"))]).toEqual([
    expect.anything(),
    true,
  ]);
  await cluster.restore(cluster.backUp());
  expect(hasSameOriginAsLastBackup(state, id, asId("n1"))).toBe(false);
});

test("a restored coordinator keeps the partial data of an interrupted volume move, and drops its record when the node is removed along with that data", async () => {
  const cluster = await started();
  await loseSourceOfMove(cluster);
  await cluster.restore(cluster.backUp());
  cluster.setReady("n1", true);
  await cluster.wait();
  const [kept = ""] = cluster.disk("n2").entries.keys();
  expect([cluster.disk("n2").writesOf(kept), cluster.view(kept).replaced?.volume]).toEqual([["a", "b"], "data"]);
  cluster.shop.remove(asId("n2"), [kept]);
  await cluster.wait();
  expect([...cluster.shop.world.state.volume.values()].map(({ name }) => name)).toEqual(["data"]);
});

test("a volume restore ends a move whose source node is lost, and keeps the data that was already moved", async () => {
  const cluster = await started();
  const { state } = cluster.shop.world;
  const id = asId<"volume">(cluster.view().id);
  state.volumeBackup.set(id, { id, repository: "/mnt" });
  await loseSourceOfMove(cluster);
  await expect(cluster.run(importVolume({ ref: "data", node: "n2", worldOf: cluster.worldOf }))).rejects.toMatchObject({
    hint: expect.stringContaining("davit volume move data n1"),
  });
  const input = { ref: "data", node: "n2", snapshot: "latest", worldOf: cluster.worldOf };
  await cluster.run(restoreVolume({ ...input, isConnected: (nodeId) => nodeId === "n2" }));
  const record = state.volumeBackup.get(id) ?? expect.fail("no record");
  const run = record.run ?? expect.fail("no run");
  expect(backupReadiness(cluster.worldOf(state), record, run).kind).toBe("proceed");
  expect([...cluster.disk("n2").entries.keys()]).toEqual([expect.stringMatching(/^data\.replaced-.*-unfinished$/)]);
});

test.each([
  ["promote", ["a", "b"]],
  ["forget", ["b"]],
])(
  "after `node rm --volumes`, a service whose volume has a second copy waits for `volume %s`",
  async (verb, writes) => {
    const cluster = await started(COPY);
    cluster.shop.join("n3");
    cluster.shop.remove(asId("n1"), ["data"]);
    await cluster.wait(RENEWAL_TURN_MS);
    await expect(cluster.write("lost")).rejects.toThrow("only its second copy is left");
    if (verb === "promote") await promote(cluster);
    else await cluster.run(abandonVolumeData({ ref: "data", isConnected: () => true }));
    expect(await cluster.write("b")).toEqual(writes);
  },
);

test("a task is stopped if its node has only outdated data of the task's volume", async () => {
  const cluster = await started();
  const { task } = cluster.shop.world.state;
  const old = [...task.values()].find(({ desired }) => desired === "running") ?? expect.fail("no task");
  await cluster.move("n2");
  await cluster.write("b");
  const stale = { ...old, id: asId<"task">("stale") };
  const { state } = cluster.shop.world;
  state.task.set(stale.id, stale);
  const { changes } = reconcileInventories(state, new Map(), commandContext(cluster.clock.nowMs()));
  expect(changes).toMatchObject([{ record: { id: "stale", desired: "shutdown" } }]);
});

/** Imports an empty archive, after which a backup is refused. Returns the name of the replaced data. */
async function emptyAndRefuseBackup(cluster: HistoryCluster): Promise<string> {
  const id = asId<"volume">(cluster.view().id);
  cluster.disk("n1").put(stagingName("incoming", id), []);
  await cluster.run(importVolume({ ref: "data", worldOf: cluster.worldOf }));
  const lastFailures = { backup: { atMs: 0, message: emptyVolumeErrorMessage("data") } };
  cluster.shop.world.state.volumeBackup.set(id, { id, repository: "/mnt", lastFailures });
  return [...cluster.disk("n1").entries.keys()].find((name) => name.includes("replaced")) ?? "";
}

test("after the user switches an emptied volume back to its earlier data, davit no longer reports the refused backup as a problem", async () => {
  const cluster = await started();
  const replaced = await emptyAndRefuseBackup(cluster);
  expect(problemsOf(cluster).join()).toContain("volume_backup_failed");
  await cluster.use(replaced, "n1");
  expect(problemsOf(cluster)).toEqual([]);
});

test("a volume's replaced data is no longer listed once it is deleted outside davit, and the hint suggests a restore from the backup repository", async () => {
  const cluster = await started();
  const replaced = await emptyAndRefuseBackup(cluster);
  for (const name of [replaced, "data"]) cluster.disk("n1").entries.delete(name);
  await cluster.wait(RENEWAL_TURN_MS);
  expect(() => cluster.view(replaced)).toThrow(replaced);
  expect(problemsOf(cluster)[0]).toContain("davit volume restore data --node n1 (if /mnt has a backup)");
});

test("after a volume import, the volume replica of the previous data is kept and listed as a separate volume", async () => {
  const cluster = await started(COPY);
  cluster.disk("n1").put(stagingName("incoming", asId(cluster.view().id)), ["imported"]);
  await cluster.run(importVolume({ ref: "data", worldOf: cluster.worldOf }));
  await cluster.wait(RENEWAL_TURN_MS);
  for (const node of ["n1", "n2"]) expect(cluster.disk(node).allWrites.toSorted()).toEqual(["a", "imported"]);
  // Hard links to the kept copy would let a task change it after a promotion.
  expect(cluster.syncs.filter((kind) => kind === "separate")).toHaveLength(1);
  expect(
    [...cluster.shop.world.state.volume.values()].filter(({ originalName }) => originalName === "data"),
  ).toHaveLength(2);
});

test("when a volume's data was deleted from its node, the reported problem suggests promoting the volume replica, which brings the data back", async () => {
  const cluster = await started(COPY);
  cluster.disk("n1").entries.delete("data");
  await cluster.wait(RENEWAL_TURN_MS);
  expect(problemsOf(cluster)[0]).toMatch(
    /^volume_data_missing: To go on, run davit volume promote data \(the second copy on n2/,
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

test("the second copy of a volume without files is listed as empty until a renewal brings files", async () => {
  const cluster = await started(COPY);
  cluster.disk("n1").writesOf("data")?.splice(0);
  await cluster.wait(RENEWAL_TURN_MS);
  expect(cluster.view()).toMatchObject({ emptyOn: ["n2"], copy: { at: expect.any(String) } });
  await cluster.write("b");
  await cluster.wait(RENEWAL_TURN_MS);
  expect(cluster.view().emptyOn).toBeUndefined();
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
  cluster.disk("n1").put("data", [], { "davit.cluster": clusterOf(cluster.shop.world.state).id });
  await cluster.write("fresh");
  await cluster.wait(RENEWAL_TURN_MS);
  expect(cluster.disk("n2").allWrites.toSorted()).toEqual(["a", "fresh"]);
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
  expect(problemsOf(cluster)[0]).toContain("volume_data_missing: To go on, run davit volume promote data");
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

test("a volume replica moves off a draining node as soon as another node can take the replica", async () => {
  const cluster = await started(COPY);
  const { node } = cluster.shop.world.state;
  for (const one of node.values()) if (one.name === "n2") node.set(one.id, { ...one, availability: "drain" });
  await cluster.wait();
  expect(problemsOf(cluster).join()).toContain("volume_copy_unplaced");
  cluster.shop.join("n3");
  await cluster.wait();
  expect(cluster.view()).toMatchObject({ copy: { node: "n3" }, oldOn: ["n2"] });
  expect(problemsOf(cluster)).toEqual([]);
});

test("a restored coordinator finds a volume that its backup does not list, so a new deployment gets that volume's data", async () => {
  const cluster = await started();
  const backup = copyState(cluster.backUp());
  for (const kind of ["volume", "volumePin", "service", "serviceVersion", "rollout"] as const) backup[kind].clear();
  await cluster.move("n2");
  await cluster.write("b");
  await cluster.restore(backup);
  cluster.shop.deploy();
  expect(await cluster.write("c")).toEqual(["a", "b", "c"]);
});

test("a restored coordinator starts no task on a volume until the unknown node with the volume's newest data is added again", async () => {
  const cluster = await started();
  const backup = cluster.backUp();
  cluster.shop.join("n3");
  await cluster.move("n3");
  await cluster.write("b");
  await cluster.restore(backup);
  await expect(cluster.write("lost")).rejects.toThrow("newer data may be on n3");
  cluster.shop.join("n3");
  await cluster.wait();
  expect(await cluster.write("c")).toEqual(["a", "b", "c"]);
});

test("after a coordinator restore, idle volumes wait for the user to choose their data if a host that joined after the backup may have newer data", async () => {
  const cluster = await started();
  const backup = cluster.backUp();
  cluster.setReady("n2", false);
  await cluster.restore(backup);
  const { state } = cluster.shop.world;
  const record = clusterOf(state);
  state.cluster.set(record.id, {
    ...record,
    unreportedHosts: [{ name: "n9", host: "10.0.0.99", hasJoinedAfterBackup: true }],
  });
  cluster.setReady("n2", true);
  await cluster.wait();
  await expect(cluster.write("lost")).rejects.toThrow("newer data may be on n9");
  await cluster.use("data", "n1");
  expect(await cluster.write("b")).toEqual(["a", "b"]);
});

/** Restores a backup that knows neither the volume nor n3, which has its only data. Then deploys the stack again. */
async function deployBeforeHostRejoins(): Promise<HistoryCluster> {
  const cluster = new HistoryCluster();
  const backup = copyState(cluster.backUp());
  for (const kind of ["volume", "volumePin", "service", "serviceVersion", "rollout"] as const) backup[kind].clear();
  await cluster.restore(backup);
  const { state } = cluster.shop.world;
  const record = clusterOf(state);
  cluster.disk("n3").put("data", ["a"], { "davit.cluster": record.id });
  state.cluster.set(record.id, {
    ...record,
    unreportedHosts: [{ name: "n3", host: "10.0.0.99", hasJoinedAfterBackup: true }],
  });
  cluster.shop.deploy();
  await expect(cluster.write("lost")).rejects.toThrow("its data may be on n3");
  return cluster;
}

test.each([0, 2_500])(
  "when a volume is deployed %i ms before an unknown host rejoins with its data, the volume waits and then gets that data",
  async (turnMs) => {
    const cluster = await deployBeforeHostRejoins();
    if (turnMs > 0) await cluster.wait(turnMs);
    cluster.shop.join("n3");
    await cluster.wait();
    expect(await cluster.write("b")).toEqual(["a", "b"]);
  },
);

test.each([
  ["the host is confirmed dead", confirmUnknownHostDead("n3")],
  ["the user names a node for it", abandonVolumeData({ ref: "data", node: "n1", isConnected: () => true })],
])(
  "a volume whose data may be on a host that the restored coordinator does not know starts empty when %s",
  async (_, command) => {
    const cluster = await deployBeforeHostRejoins();
    await cluster.wait();
    await expect(cluster.run(abandonVolumeData({ ref: "data", isConnected: () => true }))).rejects.toThrow(
      "may be on n3",
    );
    await cluster.run(command);
    expect(await cluster.write("new")).toEqual(["new"]);
    cluster.shop.join("n3");
    await cluster.wait();
    expect(cluster.disk("n3").writesOf("data")).toEqual(["a"]);
  },
);

test("after `upgrade --back`, the copy of a volume that davit 0.2.0 selected stays in use, whatever the history files on the nodes say", async () => {
  const cluster = await started();
  await cluster.move("n2");
  await cluster.write("b");
  // This is what `volume forget --node n1` of 0.2.0 saves.
  const id = asId<"volume">(cluster.view().id);
  const { state } = cluster.shop.world;
  state.volumePin.set(id, pinFrom({ id, nodeIds: [asId("n1")], staleNodeIds: [asId("n2")], hasReplacedData: true }));
  state.task.clear();
  cluster.disk("n1").writesOf("data")?.push("under 0.2.0");
  await cluster.wait();
  await cluster.restore(cluster.backUp());
  expect(await cluster.write("c")).toEqual(["a", "under 0.2.0", "c"]);
});

test("unless the coordinator was restored, a task with a volume does not wait for another node that is down", async () => {
  const cluster = await started(COPY);
  cluster.setReady("n2", false);
  cluster.shop.world.state.task.clear();
  cluster.shop.settle();
  expect(await cluster.write("b")).toEqual(["a", "b"]);
});

test("a coordinator restore cancels pending volume operations, and a volume is not backed up while an unreachable node may have newer data", async () => {
  const cluster = await started();
  const backup = copyState(cluster.backUp());
  const id = asId<"volume">(cluster.view().id);
  const run = { id: asId<"backupRun">("r"), kind: "restore", requestedAtMs: 0 } as const;
  backup.volumeBackup.set(id, { id, run });
  backup.volumeTransfer.set("t", { id: asId("t"), volumeIds: [id], from: asId("n1"), to: asId("n2"), startedAtMs: 0 });
  cluster.setReady("n2", false);
  await cluster.restore(backup);
  const { state } = cluster.shop.world;
  expect([state.volumeTransfer.size, state.volumeBackup.get(id)]).toEqual([0, { id }]);
  expect(backupReadiness(cluster.worldOf(state), { id }, { ...run, kind: "backup" })).toEqual({
    kind: "wait",
    reason: "the coordinator was restored, and n2 may have newer data (davit status says what to do)",
  });
});

test("a service waits for the node with its kept data, and is marked once it starts empty, also after another removal", async () => {
  const cluster = await started();
  const removeAndDeploy = async (): Promise<string> => {
    await cluster.run(removeService({ ref: "shop_db" }));
    await cluster.run(removeVolume("data"));
    cluster.shop.world.availability(asId("n1"), "pause");
    cluster.setReady("n1", false);
    const stack = stackOf("shop", [serviceOf("shop", "db", { replicas: 1, volume: "data" })]);
    const { warnings } = cluster.shop.run(deployStack(stack));
    await cluster.wait();
    return warnings.join();
  };
  expect(await removeAndDeploy()).toContain("runs only on n1");
  expect(cluster.view().nodes).toEqual([]);
  await cluster.run(abandonVolumeData({ ref: "data", isConnected: (id) => id !== "n1" }));
  await cluster.write("new");
  expect(cluster.view()).toMatchObject({ nodes: ["n2"], oldOn: ["n1"], isForgotten: true });
  expect(await removeAndDeploy()).toContain("runs only on n2");
  expect(await cluster.write("newer")).toEqual(["new", "newer"]);
  expect(cluster.view()).toMatchObject({ nodes: ["n2"], isForgotten: true });
});

test("a service starts on the node with its kept data, even if it gets its first task much later", async () => {
  const cluster = await started();
  await cluster.move("n2");
  await cluster.write("b");
  await cluster.run(removeService({ ref: "shop_db" }));
  await cluster.run(removeVolume("data"));
  await cluster.run(deployStack(stackOf("shop", [serviceOf("shop", "db", { replicas: 0, volume: "data" })])));
  await cluster.wait(3 * RENEWAL_TURN_MS);
  await cluster.run(scaleService({ ref: "shop_db", replicas: 1 }));
  expect(await cluster.write("c")).toEqual(["a", "b", "c"]);
  expect(clusterOf(cluster.shop.world.state).removedVolumesWithData).toBeUndefined();
});

test("a volume that is deployed again after `volume rm --keep-data` does not start with an outdated copy of its data", async () => {
  const cluster = await started();
  await cluster.move("n2");
  await cluster.write("b");
  await cluster.run(removeService({ ref: "shop_db" }));
  await cluster.run(removeVolume("data"));
  cluster.shop.world.availability(asId("n2"), "pause");
  cluster.shop.deploy();
  await expect(cluster.write("lost")).rejects.toThrow("its data is on n2, which is paused");
  cluster.shop.world.availability(asId("n2"), "active");
  // davit 0.3.0 placed the task on the node with the old data, whose agent refused it.
  const id = asId<"volume">(cluster.view().id);
  cluster.shop.world.state.volumePin.set(id, pinFrom({ id, nodeIds: [asId("n1")] }));
  await cluster.wait();
  expect(await cluster.write("c")).toEqual(["a", "b", "c"]);
});

test("volume data that is pending deletion on one node does not conflict with a new volume of the same name", async () => {
  const cluster = await started();
  await cluster.run(removeService({ ref: "shop_db" }));
  cluster.setReady("n1", false);
  await cluster.run(removeVolume("data", true));
  const { volumeDeletion } = cluster.shop.world.state;
  volumeDeletion.set("data", {
    id: "data",
    requestedAtMs: 0,
    targets: [{ nodeId: asId("n1"), isKnownToHaveData: true }],
  });
  cluster.shop.deploy();
  await cluster.write("new");
  cluster.setReady("n1", true);
  await cluster.wait();
  expect(cluster.view()).toMatchObject({ nodes: ["n2"] });
  expect(cluster.view().hold).toBeUndefined();
});

test("when a volume starts empty after `volume rm --keep-data`, the data left on the old node is marked for `volume prune`", async () => {
  const cluster = await started();
  expect(cluster.view().isForgotten).toBeUndefined();
  await cluster.run(removeService({ ref: "shop_db" }));
  await cluster.run(removeVolume("data"));
  cluster.shop.world.availability(asId("n1"), "pause");
  cluster.shop.deploy();
  await cluster.run(abandonVolumeData({ ref: "data", isConnected: () => true }));
  expect(await cluster.write("new")).toEqual(["new"]);
  expect(cluster.view()).toMatchObject({ nodes: ["n2"], oldOn: ["n1"], isForgotten: true });
});

test("a volume is reported as missing if its data is deleted while a restored coordinator waits for another node", async () => {
  const cluster = await started();
  const backup = { ...cluster.backUp(), volumePin: new Map() };
  cluster.setReady("n2", false);
  await cluster.restore(backup);
  cluster.disk("n1").entries.delete("data");
  await cluster.wait(RENEWAL_TURN_MS);
  cluster.setReady("n2", true);
  await cluster.wait();
  expect(cluster.view()).toMatchObject({ nodes: ["n1"], isMissing: true });
});

test.each([
  ["n1", "n2"],
  ["n2", "n1"],
] as const)(
  "superseded data on %s is not used if the newer data is deleted while a restored coordinator waits for that node",
  async (older, newer) => {
    const cluster = await started(COPY);
    const backup = cluster.backUp();
    if (older === "n2") await cluster.move("n2");
    await cluster.wait(4 * RENEWAL_TURN_MS);
    cluster.setReady(older, false);
    await promote(cluster);
    await cluster.write("newer");
    await cluster.restore(backup);
    cluster.disk(newer).entries.delete("data");
    await cluster.wait(3 * RENEWAL_TURN_MS);
    cluster.setReady(older, true);
    await cluster.wait();
    await expect(cluster.write("lost")).rejects.toThrow(`newer data may be on ${newer}`);
    await cluster.use("data", older);
    expect(await cluster.write("b")).toEqual(["a", "b"]);
  },
);

test("data that `volume forget --node` has chosen counts as gone if it is deleted before a task has used it", async () => {
  const cluster = await started();
  await cluster.move("n2");
  await cluster.run(scaleService({ ref: "shop_db", replicas: 0 }));
  await cluster.run(abandonVolumeData({ ref: "data", node: "n1", isConnected: () => true }));
  cluster.disk("n1").entries.delete("data");
  await cluster.wait(RENEWAL_TURN_MS);
  expect(cluster.view()).toMatchObject({ nodes: ["n1"], isMissing: true });
});

test("the advice for two conflicting copies of a volume leads out of the conflict after both were deleted", async () => {
  const cluster = await started();
  await cluster.run(scaleService({ ref: "shop_db", replicas: 0 }));
  const id = asId<"volume">(cluster.view().id);
  const conflict = { kind: "diverged", nodes: ["n1", "n2"], lineages: [] } as const;
  cluster.shop.world.state.volumePin.set(id, pinFrom({ id, nodeIds: [asId("n1"), asId("n2")], conflict }));
  cluster.disk("n1").entries.delete("data");
  await cluster.wait(RENEWAL_TURN_MS);
  expect(cluster.view().hold?.hint).toContain("If no copy is left, run davit volume adopt data --node NODE");
  await cluster.run(abandonVolumeData({ ref: "data", node: "n1", isConnected: () => true }));
  await cluster.run(scaleService({ ref: "shop_db", replicas: 1 }));
  expect(await cluster.write("new")).toEqual(["new"]);
});

test("a volume that an update no longer mounts counts as used until the old task is stopped", async () => {
  const cluster = await started();
  cluster.shop.run(deployStack(stackOf("shop", [serviceOf("shop", "db", { replicas: 1, volume: "renamed" })])));
  expect(cluster.view().services).toEqual(["shop_db"]);
  expect(() => cluster.shop.run(removeVolume("data"))).toThrow("a task of shop_db still uses it");
  await cluster.wait();
  expect(cluster.view().services).toEqual([]);
});

test("a second promotion says that the data is available, and does not suggest giving it up", async () => {
  const cluster = await started(COPY);
  cluster.setReady("n1", false);
  await promote(cluster);
  await expect(promote(cluster)).rejects.toMatchObject({
    message: expect.stringContaining("its data is on n2, which answers") as unknown,
    hint: expect.not.stringContaining("forget") as unknown,
  });
});

test.each([
  ["a promotion", promote],
  [
    "`forget`",
    (cluster: HistoryCluster) => cluster.run(abandonVolumeData({ ref: "data", isConnected: (id) => id !== "n1" })),
  ],
])("after %s, a node that returns with its writes is a problem until the user decides", async (_title, giveUp) => {
  const cluster = await started(COPY);
  const isReported = (): boolean => problemsOf(cluster).join().includes("volume_old_copy_has_writes");
  cluster.setReady("n1", false);
  await cluster.write("cut off");
  await giveUp(cluster);
  expect(isReported()).toBe(false);
  cluster.setReady("n1", true);
  await cluster.wait();
  expect(problemsOf(cluster).join()).toContain("davit volume export data --node n1");
  await cluster.use("data", "n1");
  expect(isReported()).toBe(false);
});

test("writes that a promotion has left behind are no problem once they are pruned", async () => {
  const cluster = await started(COPY);
  const since = cluster.view().copy?.at;
  cluster.setReady("n1", false);
  await cluster.wait();
  await cluster.write("cut off");
  await promote(cluster);
  cluster.setReady("n1", true);
  await cluster.wait();
  expect(cluster.view().oldCopyWrites).toEqual([{ node: "n1", since, until: cluster.view().lastUsed?.[0]?.at }]);
  await cluster.run(removeStaleData("data"));
  expect(cluster.shop.pin?.givenUpOn).toBeUndefined();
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

test("a coordinator that is restored from before a volume's deletion claims no cause, and offers to remove the volume", async () => {
  const cluster = await started();
  await cluster.run(removeService({ ref: "shop_db" }));
  const backup = cluster.backUp();
  cluster.disk("n1").entries.delete("data");
  await cluster.restore(backup);
  expect(volumeProblems(cluster.view(), () => 0)).toMatchObject([
    { reason: expect.stringContaining("no record of why"), remedy: expect.stringContaining("davit volume rm data") },
  ]);
});

/** The backup has the data on n1 and its copy on n2. It has since moved to n3, which is confirmed dead after the restore. */
async function restoredWithoutNewestNode(): Promise<HistoryCluster> {
  const cluster = await started(COPY);
  cluster.shop.join("n3");
  const backup = cluster.backUp();
  await cluster.move("n3");
  await cluster.write("b");
  await cluster.wait(RENEWAL_TURN_MS);
  cluster.setReady("n3", false);
  await cluster.restore(backup);
  await cluster.run(confirmDead({ ref: "n3", isConnected: false }));
  return cluster;
}

test("a volume that is on hold after a restore shows the real age of its second copy", async () => {
  const cluster = await restoredWithoutNewestNode();
  const [stored] = await cluster.disk("n2").store.list();
  expect(cluster.view().hold?.reason).toBe("newer data may be on n3");
  expect(Date.parse(cluster.view().copy?.at ?? "")).toBe(stored?.history?.usedAtMs);
});

test("a node that returns with data which the restored coordinator has not seen gets no second copy, and a warning", async () => {
  const cluster = await restoredWithoutNewestNode();
  const { world } = cluster.shop;
  await cluster.use("data", "n1");
  await cluster.write("c");
  await cluster.run(updateNode({ ref: "n3", patch: { availability: "active" } }));
  cluster.setReady("n3", true);
  expect(planVolumeReplicas(world.world(), world.nowMs).map(({ kind }) => kind)).not.toContain("volumeReplica");
  await cluster.wait(RENEWAL_TURN_MS);
  expect(cluster.disk("n3").writesOf("data")).toEqual(["a", "b"]);
  expect(cluster.view().oldCopyWrites).toMatchObject([{ node: "n3" }]);
});
