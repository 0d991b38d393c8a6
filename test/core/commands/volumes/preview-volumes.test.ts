// Tests the volumes of previews: another stack mounts one, or one has data from before the preview.

import { expect, test } from "vitest";
import { deployStack } from "../../../../src/core/commands/stacks/deploy-stack.ts";
import { removeExpiredPreview, withLifetime } from "../../../../src/core/commands/stacks/previews.ts";
import { importVolume } from "../../../../src/core/commands/volumes/volume-transfers.ts";
import { removeStaleData } from "../../../../src/core/commands/volumes/volumes.ts";
import { clusterOf } from "../../../../src/core/facts/nodes.ts";
import { stagingName } from "../../../../src/core/model/staging-volume.ts";
import { HistoryCluster } from "../../../coordinator/volumes/history-cluster.ts";
import { serviceOf, stackOf, volumeOf } from "../../../fakes/stacks.ts";
import { Shop } from "../shop-with-data.ts";

test("a deployment warns if it mounts a volume that is deleted when a preview expires", () => {
  const shop = new Shop();
  const blog = stackOf("blog", [serviceOf("blog", "web", { replicas: 1, volume: "data" })]);
  const warnings = (): string =>
    shop.run(deployStack({ ...blog, volumes: [{ ...volumeOf("blog", "data"), external: true }] })).warnings.join();
  expect(warnings()).not.toContain("preview");
  const { volume } = shop.world.state;
  for (const one of volume.values()) volume.set(one.id, { ...one, expiresAtMs: shop.world.nowMs + 60_000 });
  expect(warnings()).toContain("volume data belongs to the preview shop");
});

/** Makes shop a preview, moves its volume from n1 to n2, prunes the old copy, and returns the cluster. */
async function movedPreview(isCreatedByCluster: boolean): Promise<HistoryCluster> {
  const cluster = new HistoryCluster();
  const { state, nowMs } = cluster.shop.world;
  for (const one of state.volume.values()) state.volume.set(one.id, { ...one, expiresAtMs: nowMs + 1 });
  cluster.disk("n1").put("data", ["earlier"], isCreatedByCluster ? { "davit.cluster": clusterOf(state).id } : {});
  await cluster.write("a");
  await cluster.move("n2");
  await cluster.run(removeStaleData("data"));
  cluster.disk("n1").entries.delete("data");
  state.volumeDeletion.clear();
  return cluster;
}

test("the expiry of a preview deletes a moved volume that the cluster has created", async () => {
  const { shop } = await movedPreview(true);
  shop.run(removeExpiredPreview("shop"));
  expect([shop.world.state.volume.size, shop.world.state.volumeDeletion.has("data")]).toEqual([0, true]);
});

test("a volume from before a preview outlives the preview, even after a move, an import and another deployment", async () => {
  const cluster = await movedPreview(false);
  const { shop, worldOf } = cluster;
  const { state } = shop.world;
  cluster.disk("n2").put(stagingName("incoming", (shop.pin ?? expect.fail("no pin")).id), ["imported"]);
  await cluster.run(importVolume({ ref: "data", node: "n2", worldOf }));
  const stack = stackOf("shop", [serviceOf("shop", "db", { replicas: 1, volume: "data" })]);
  shop.run(withLifetime({ name: "shop", volumes: [] }, 0, deployStack(stack)));
  shop.run(removeExpiredPreview("shop"));
  expect([state.service.size, state.volumeDeletion.size]).toEqual([0, 0]);
  expect([...state.volume.values()].map(({ name, expiresAtMs }) => [name, expiresAtMs])).toEqual([
    ["data", undefined],
    [expect.stringContaining("data.replaced-"), undefined],
  ]);
});
