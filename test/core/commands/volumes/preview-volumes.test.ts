// Tests the volumes of previews: another stack mounts one, or one has data from before the preview.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { unclaimedVolume } from "#core/commands/backups/backup-sources.ts";
import { deployStack, removeStack } from "#core/commands/stacks/deploy-stack.ts";
import { removeExpiredPreview, withLifetime } from "#core/commands/stacks/previews.ts";
import { importVolume } from "#core/commands/volumes/volume-transfers.ts";
import { removeStaleData } from "#core/commands/volumes/volumes.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { stagingName } from "#core/model/volumes/staging-volume.ts";
import { HistoryCluster } from "#test/coordinator/volumes/history-cluster.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { serviceOf, stackOf, volumeOf } from "#test/fakes/stacks.ts";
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

test("the removal of a stack is a danger if a preview's expiry will now delete a volume that the stack has mounted", () => {
  const shop = new Shop();
  const blog = stackOf("blog", [serviceOf("blog", "web", { replicas: 1, volume: "data" })]);
  const warnings = (): string => {
    shop.run(deployStack({ ...blog, volumes: [{ ...volumeOf("blog", "data"), external: true }] }));
    const removal = removeStack({ name: "blog", volumes: false });
    return JSON.stringify(removal(shop.world.state, commandContext(shop.world.nowMs)).dangers);
  };
  expect(warnings()).not.toContain("preview");
  const { volume } = shop.world.state;
  for (const one of volume.values()) volume.set(one.id, { ...one, expiresAtMs: shop.world.nowMs + 60_000 });
  expect(warnings()).toContain("davit deletes it with the data of blog");
});

/** Makes shop a preview, moves its volume from n1 to n2, prunes the old copy, and returns the cluster. */
async function movedPreview(isCreatedByCluster: boolean): Promise<HistoryCluster> {
  const cluster = new HistoryCluster();
  const { state, nowMs } = cluster.shop.world;
  for (const one of state.volume.values()) state.volume.set(one.id, { ...one, expiresAtMs: nowMs + 1 });
  for (const one of state.service.values()) state.service.set(one.id, { ...one, expiresAtMs: nowMs + 1 });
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

test("`stack rm --volumes` keeps a volume from before a preview, also after the preview has expired", async () => {
  for (const hasExpired of [false, true]) {
    const { shop } = await movedPreview(false);
    if (hasExpired) shop.run(removeExpiredPreview("shop"));
    const { warnings } = shop.run(removeStack({ name: "shop", volumes: true }));
    expect(warnings).toContain("to delete the data from before the preview, run `davit volume rm data`");
    expect([shop.world.state.volume.size, shop.world.state.volumeDeletion.size]).toEqual([1, 0]);
  }
});

test("`stack rm --volumes` of a preview deletes only Docker volumes that the cluster has created", async () => {
  const { shop } = await movedPreview(true);
  shop.run(removeStack({ name: "shop", volumes: true }));
  const targets = shop.world.state.volumeDeletion.get("data")?.targets;
  expect(targets?.map(({ requiresClusterOwnership }) => requiresClusterOwnership)).toEqual([true, true]);
});

test("`stack rm --volumes` deletes a volume from before a preview once an ordinary stack uses it", async () => {
  const { shop } = await movedPreview(false);
  shop.run(removeExpiredPreview("shop"));
  shop.deploy();
  shop.run(removeStack({ name: "shop", volumes: true }));
  expect(shop.world.state.volumeDeletion.has("data")).toBe(true);
});

test.each(["pr_data", "pr_data-0123abcd"])(
  "a preview is refused if its folder could get the restored volume %s",
  (name) => {
    const shop = new Shop();
    shop.world.state.volume.set(name, { ...unclaimedVolume(name, asId(name), 0), index: 1 });
    const web = serviceOf("pr", "web", { replicas: 1, volume: "pr_data" });
    const stack = { ...stackOf("pr", [web]), volumes: [{ ...volumeOf("pr", "pr_data"), folder: { path: "./data" } }] };
    expect(() => shop.run(withLifetime(stack, 60_000, deployStack(stack)))).toThrow("there is data under the name");
  },
);

test("the expiry of a preview keeps a volume that another stack has mounted until its last deployment", async () => {
  const { shop } = await movedPreview(true);
  const blogWith = (volume: string) => stackOf("blog", [serviceOf("blog", "web", { replicas: 1, volume })]);
  shop.run(deployStack({ ...blogWith("data"), volumes: [{ ...volumeOf("blog", "data"), external: true }] }));
  shop.run(deployStack(blogWith("blog_data")));
  shop.run(removeExpiredPreview("shop"));
  expect([shop.world.state.volume.size, shop.world.state.volumeDeletion.size]).toEqual([2, 0]);
});

test("a preview that drops a volume says that its data stays only until the expiry", () => {
  const shop = new Shop();
  const { volume } = shop.world.state;
  for (const one of volume.values()) volume.set(one.id, { ...one, expiresAtMs: shop.world.nowMs + 60_000 });
  const { warnings } = shop.run(deployStack(stackOf("shop", [serviceOf("shop", "web", { replicas: 1 })])));
  expect(warnings.join()).toContain("its data stays until the preview expires");
});
