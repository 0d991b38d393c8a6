// Tests when a volume's second copy is renewed, kept or promoted. No write may disappear from all disks.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { confirmDead } from "#core/commands/nodes/nodes.ts";
import { promoteVolumeReplica } from "#core/commands/volumes/promote-volume-replica.ts";
import { importVolume } from "#core/commands/volumes/volume-transfers.ts";
import { abandonVolumeData, removeStaleData } from "#core/commands/volumes/volumes.ts";
import { stagingName } from "#core/model/volumes/staging-volume.ts";
import { volumeProblems } from "#core/problems/volumes.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { HistoryCluster } from "./history-cluster.ts";
import { COPY, emptyAndRefuseBackup, problemsOf, promote, RENEWAL_TURN_MS, started } from "./history-steps.ts";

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

test("after the user switches an emptied volume back to its earlier data, davit no longer reports the refused backup as a problem", async () => {
  const cluster = await started();
  const replaced = await emptyAndRefuseBackup(cluster);
  expect(problemsOf(cluster).join()).toContain("volume_backup_failed");
  await cluster.use(replaced, "n1");
  expect(problemsOf(cluster)).toEqual([]);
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

test("the second copy of a volume without files is listed as empty until a renewal brings files", async () => {
  const cluster = await started(COPY);
  cluster.disk("n1").writesOf("data")?.splice(0);
  await cluster.wait(RENEWAL_TURN_MS);
  expect(cluster.view()).toMatchObject({ emptyOn: ["n2"], copy: { at: expect.any(String) } });
  await cluster.write("b");
  await cluster.wait(RENEWAL_TURN_MS);
  expect(cluster.view().emptyOn).toBeUndefined();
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
