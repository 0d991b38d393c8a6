// Tests how a coordinator that was restored from a backup finds each volume's newest data, and which volumes wait until
// it has.

import { expect, test } from "vitest";
import { AssignmentDocuments } from "#coordinator/documents/assignment-documents.ts";
import { hasSameOriginAsLastBackup } from "#core/backups/kept-backups.ts";
import { asId } from "#core/base/ids.ts";
import { backupReadiness } from "#core/commands/backups/due-backups.ts";
import { confirmDead, confirmUnknownHostDead, updateNode } from "#core/commands/nodes/nodes.ts";
import { removeService } from "#core/commands/services/services.ts";
import { planVolumeReplicas } from "#core/commands/volumes/volume-replicas.ts";
import { abandonVolumeData } from "#core/commands/volumes/volumes.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { applyChanges, copyState, type MutableState } from "#core/model/world.ts";
import { volumeProblems } from "#core/problems/volumes.ts";
import { pinFrom } from "#test/fakes/pins.ts";
import { setList } from "#test/set-list.ts";
import { simHasher } from "#test/sim/fakes/trust.ts";
import { LAST_BACKUP_FILE } from "#workers/agent/volumes/base/last-backup.ts";
import { HistoryCluster } from "./history-cluster.ts";
import { COPY, problemsOf, promote, RENEWAL_TURN_MS, started } from "./history-steps.ts";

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
    JSON.stringify([...documents.sectionsOf({ state, revision: 1 }, asId("n1"), state.task.keys())]).includes(
      "isOnHold",
    );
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
  expect(problemsOf(cluster).join()).toContain("If no copy is left, run `davit volume adopt data --node NODE`");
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
  setList(state, "unreportedHost", [{ name: "n9", host: "10.0.0.99", hasJoinedAfterBackup: true }]);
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
  setList(state, "unreportedHost", [{ name: "n3", host: "10.0.0.99", hasJoinedAfterBackup: true }]);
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
    reason: "the coordinator was restored, and n2 may have newer data (`davit status` says what to do)",
  });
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
