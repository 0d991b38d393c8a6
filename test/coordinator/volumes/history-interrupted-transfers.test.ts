// Tests moves and first syncs of a volume that lose their source. The data that has already arrived must be kept.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { backupReadiness } from "#core/commands/backups/due-backups.ts";
import { restoreVolume } from "#core/commands/backups/volume-backups.ts";
import { beginCutover } from "#core/commands/volumes/transfer-stages.ts";
import { importVolume, moveVolume } from "#core/commands/volumes/volume-transfers.ts";
import { abandonVolumeData } from "#core/commands/volumes/volumes.ts";
import { ownedStagingNames } from "#core/facts/volumes/staging-volumes.ts";
import { stagingName } from "#core/model/volumes/staging-volume.ts";
import { pinFrom } from "#test/fakes/pins.ts";
import { HistoryCluster } from "./history-cluster.ts";
import { COPY, promote, RENEWAL_TURN_MS, started } from "./history-steps.ts";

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
  expect(state.unfinishedMove.size).toBe(0);
});

test("a move whose source node was removed during the copy does not stop the services", () => {
  const { shop, worldOf } = new HistoryCluster();
  shop.run(moveVolume({ ref: "data", node: "n2", worldOf }));
  const [transfer = expect.fail("no move")] = shop.world.state.volumeTransfer.values();
  shop.world.state.node.delete("n1");
  expect(beginCutover(transfer.id, worldOf, shop.world.nowMs)(shop.world.state).changes).toEqual([]);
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
