// Tests what happens to the data of a volume that is removed or no longer mounted, and which data a later deployment
// gets.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { removeService, scaleService } from "#core/commands/services/services.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { abandonVolumeData, removeVolume } from "#core/commands/volumes/volumes.ts";
import { pinFrom } from "#test/fakes/pins.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { RENEWAL_TURN_MS, started } from "./history-steps.ts";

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
  expect(cluster.shop.world.state.removedVolume.size).toBe(0);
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

test("a volume that an update no longer mounts counts as used until the old task is stopped", async () => {
  const cluster = await started();
  cluster.shop.run(deployStack(stackOf("shop", [serviceOf("shop", "db", { replicas: 1, volume: "renamed" })])));
  expect(cluster.view().services).toEqual(["shop_db"]);
  expect(() => cluster.shop.run(removeVolume("data"))).toThrow("a task of shop_db still uses it");
  await cluster.wait();
  expect(cluster.view().services).toEqual([]);
});
