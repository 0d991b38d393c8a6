// Tests volumes that have different data on several nodes, or on a host that joins. No task may start from superseded
// data, and the user chooses if davit cannot.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { unchanged } from "#core/commands/base/command.ts";
import { awaitVolumesOf } from "#core/commands/nodes/node-data.ts";
import { confirmDead } from "#core/commands/nodes/nodes.ts";
import { scaleService } from "#core/commands/services/services.ts";
import { moveVolume } from "#core/commands/volumes/volume-transfers.ts";
import { abandonVolumeData, removeStaleData } from "#core/commands/volumes/volumes.ts";
import { applyChanges, copyState } from "#core/model/world.ts";
import { reconcileInventories } from "#core/volume-history/reconcile-inventories.ts";
import { putPin } from "#core/volumes/copy-list.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { pinFrom } from "#test/fakes/pins.ts";
import { HistoryCluster } from "./history-cluster.ts";
import { COPY, problemsOf, promote, RENEWAL_TURN_MS, started } from "./history-steps.ts";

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
      await cluster.run((current) => ({ ...unchanged(undefined), changes: awaitVolumesOf(current, node) }));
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
  await cluster.run((current) => ({ ...unchanged(undefined), changes: awaitVolumesOf(current, node) }));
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
    applyChanges(state, awaitVolumesOf(state, node));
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
  applyChanges(state, awaitVolumesOf(state, state.node.get("n2") ?? expect.fail("no node")));
  await cluster.wait();
  await expect(cluster.write("lost")).rejects.toThrow("n2 has data under this name that has no history");
  await cluster.use("data", "n2");
  expect(await cluster.write("a")).toEqual(["old", "a"]);
});

test("a volume that a joining host brings is on hold while another node has not answered, and is then used where its data is", async () => {
  const cluster = await started();
  const { state } = cluster.shop.world;
  cluster.disk("n1").put("found", ["x"]);
  await cluster.disk("n1").store.assignRole({ volume: "found", assignment: { role: "primary" } });
  cluster.setReady("n2", false);
  await cluster.wait(RENEWAL_TURN_MS);
  const node = state.node.get("n1") ?? expect.fail("no node");
  await cluster.run((current) => ({ ...unchanged(undefined), changes: awaitVolumesOf(current, node) }));
  expect(cluster.view("found").hold?.reason).toBe("newer data may be on n2");
  cluster.setReady("n2", true);
  await cluster.wait();
  expect([cluster.view("found").nodes, cluster.view("found").hold]).toEqual([["n1"], undefined]);
});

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

test("the advice for two conflicting copies of a volume leads out of the conflict after both were deleted", async () => {
  const cluster = await started();
  await cluster.run(scaleService({ ref: "shop_db", replicas: 0 }));
  const id = asId<"volume">(cluster.view().id);
  const conflict = { kind: "diverged", nodes: ["n1", "n2"], lineages: [] } as const;
  cluster.shop.world.state.volumePin.set(id, pinFrom({ id, nodeIds: [asId("n1"), asId("n2")], conflict }));
  cluster.disk("n1").entries.delete("data");
  await cluster.wait(RENEWAL_TURN_MS);
  expect(cluster.view().hold?.hint).toContain("If no copy is left, run `davit volume adopt data --node NODE`");
  await cluster.run(abandonVolumeData({ ref: "data", node: "n1", isConnected: () => true }));
  await cluster.run(scaleService({ ref: "shop_db", replicas: 1 }));
  expect(await cluster.write("new")).toEqual(["new"]);
});
