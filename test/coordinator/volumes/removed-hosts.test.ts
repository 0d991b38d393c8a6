// Tests that the removal of a node does not let a restored coordinator start a task from superseded data.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { hasUnreportedVolumes } from "#core/commands/nodes/add-node.ts";
import { confirmDead, confirmUnknownHostDead } from "#core/commands/nodes/nodes.ts";
import { HistoryCluster } from "./history-cluster.ts";

/** Only n2 knows that its data has superseded that of n1. `silentNode` has not answered since the restore. */
async function restored(silentNode: string): Promise<HistoryCluster> {
  const cluster = new HistoryCluster();
  cluster.shop.join("n3");
  await cluster.write("old");
  const backup = cluster.backUp();
  cluster.setReady("n1", false);
  cluster.shop.forget("n2");
  await cluster.write("new");
  cluster.setReady("n1", true);
  cluster.setReady(silentNode, false);
  await cluster.restore(backup);
  return cluster;
}

async function removeN2(cluster: HistoryCluster): Promise<void> {
  cluster.shop.remove(asId("n2"));
  await cluster.wait();
}

test.each(["n2", "n3"])(
  "a volume waits for a removed host, and gets its data when it rejoins (%s was silent)",
  async (silentNode) => {
    const cluster = await restored(silentNode);
    await removeN2(cluster);
    cluster.setReady("n3", true);
    await cluster.wait();
    await expect(cluster.write("lost")).rejects.toThrow("n2, which was removed");
    expect(cluster.view().hold?.hint).toContain("davit node confirm-dead n2");
    cluster.shop.join("n2");
    await cluster.wait();
    expect(await cluster.write("next")).toEqual(["new", "next"]);
  },
);

test.each(["before", "after"])(
  "a volume does not wait for a host that is confirmed dead %s its removal",
  async (time) => {
    const cluster = await restored("n2");
    if (time === "before") cluster.shop.run(confirmDead({ ref: "n2", isConnected: false }));
    await removeN2(cluster);
    if (time === "after") await cluster.run(confirmUnknownHostDead("n2"));
    expect(await cluster.write("next")).toEqual(["old", "next"]);
  },
);

test("`volume forget` ends a volume's wait for a removed host", async () => {
  const cluster = await restored("n2");
  await removeN2(cluster);
  cluster.shop.forget();
  await cluster.wait();
  expect(await cluster.write("next")).toEqual(["next"]);
});

test("the join of a host after a restore does not wait for the volumes of other nodes", async () => {
  const cluster = await restored("n3");
  await removeN2(cluster);
  const id = cluster.shop.join("n2");
  await cluster.wait();
  expect(hasUnreportedVolumes(cluster.shop.world.state, id)).toBe(false);
});
