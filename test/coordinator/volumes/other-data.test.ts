// Tests that davit names a host's own Docker volume that has the name of one of the cluster's, and leaves it alone.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { restoreVolume } from "#core/commands/backups/volume-backups.ts";
import { addNode } from "#core/commands/nodes/add-node.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { withFoundData } from "#core/commands/stacks/found-data.ts";
import { moveVolume } from "#core/commands/volumes/volume-transfers.ts";
import { abandonVolumeData } from "#core/commands/volumes/volumes.ts";
import type { Volume } from "#core/model/records.ts";
import { Shop } from "#test/core/commands/shop-with-data.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { HistoryCluster } from "./history-cluster.ts";

/** Long enough for every node to list its volumes again. */
const REFRESH_TURN_MS = 20_000;

async function withOtherDataOnN2(copy?: Volume["copy"]): Promise<HistoryCluster> {
  const cluster = new HistoryCluster(copy);
  cluster.disk("n2").put("data", ["other"]);
  await cluster.write("a");
  return cluster;
}

test.each([
  [undefined, "which davit leaves alone"],
  [{ kind: "global" } as const, "and a task there gets its data"],
])("a join names the host's own volume that has the name of one of the cluster's (mode: %j)", (mode, consequence) => {
  const { state, nowMs } = new Shop(mode).world;
  const template = state.node.get(asId("n1")) ?? expect.fail("no node");
  const node = { ...template, id: asId<"node">("n3"), name: "n3", hostKey: "key of n3" };
  const data = {
    volumeExistsByName: new Map(),
    hasVolumesOfOtherCluster: false,
    plainVolumeNames: ["data", "unrelated"],
  };
  const { dataMessage } = addNode(node, data)(state, commandContext(nowMs)).result;
  expect(dataMessage).toContain(`it already has a Docker volume data, ${consequence}`);
  expect(dataMessage).not.toContain("unrelated");
});

test("a node with other data is listed, and gets neither a move nor a restore until that data is gone", async () => {
  const cluster = await withOtherDataOnN2();
  const { worldOf } = cluster;
  expect(cluster.view()).toMatchObject({ nodes: ["n1"], otherDataOn: ["n2"] });
  await expect(cluster.run(moveVolume({ ref: "data", worldOf }))).rejects.toThrow(
    "n2: it has a Docker volume of that name",
  );
  const source = { repository: "/mnt", volume: "data", password: "password" };
  const restore = restoreVolume({
    ref: "data",
    snapshot: "latest",
    node: "n2",
    source,
    worldOf,
    isConnected: () => false,
  });
  await expect(cluster.run(restore)).rejects.toThrow("n2 has a Docker volume of that name");
  cluster.disk("n2").entries.delete("data");
  await cluster.wait(REFRESH_TURN_MS);
  expect(cluster.view().otherDataOn).toBeUndefined();
});

test("a second copy goes to a node without other data", async () => {
  const cluster = await withOtherDataOnN2({ everyMs: 60_000 });
  await cluster.wait(REFRESH_TURN_MS);
  expect(cluster.view().noCopyReason).toContain("n2: it has a Docker volume of that name");
  cluster.shop.join("n3");
  await cluster.wait(REFRESH_TURN_MS);
  expect([cluster.disk("n2").writesOf("data"), cluster.disk("n3").writesOf("data")]).toEqual([["other"], ["a"]]);
});

test("after `volume forget`, a task gets other data only if the user chooses it", async () => {
  const cluster = await withOtherDataOnN2();
  cluster.setReady("n1", false);
  await cluster.run(abandonVolumeData({ ref: "data", isConnected: (id) => id !== "n1" }));
  await expect(cluster.write("lost")).rejects.toThrow("a Docker volume data that davit did not make");
  await cluster.use("data", "n2");
  expect(await cluster.write("b")).toEqual(["other", "b"]);
  expect(cluster.view().otherDataOn).toBeUndefined();
});

test("a node's list from before its Docker volume existed does not let a new volume start elsewhere", async () => {
  const cluster = new HistoryCluster();
  await cluster.write("a");
  cluster.disk("n2").put("logs", ["from Compose"]);
  cluster.shop.world.availability(asId("n2"), "pause");
  const stack = stackOf("blog", [serviceOf("blog", "db", { replicas: 1, volume: "logs" })]);
  const found = new Map([[asId<"node">("n2"), new Map([["logs", { directory: "old", hasFiles: true, writers: [] }]])]]);
  await cluster.run(withFoundData(found, deployStack(stack)));
  expect(cluster.view("logs")).toMatchObject({ nodes: [], otherDataOn: ["n2"] });
});
