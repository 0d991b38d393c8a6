// A service changes to another volume after a backup of the coordinator, and its node misses the restore. The backup's
// task must not start on the former volume, in whichever order the node answers and the stack is deployed again.
// Nor must a restored stack get the data of another stack that has used the volume's name since.

import { expect, test } from "vitest";
import { taskAssignment } from "#core/assignments/assignments.ts";
import { deployStack, removeStack } from "#core/commands/stacks/deploy-stack.ts";
import { applyChanges, copyState } from "#core/model/world.ts";
import { reconcileInventories } from "#core/volume-history/reconcile-inventories.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { HistoryCluster } from "./history-cluster.ts";

const VOLUME = { driver: "local", driverOpts: {}, labels: {}, external: false, mustExist: false };
const deploymentWith = (volume: string) =>
  deployStack(stackOf("shop", [serviceOf("shop", "db", { replicas: 1, volume })]));

/** Restores a backup with the task on `data`. The service's last task had the volume `last`. */
async function restored(last: string, isNodeReady: boolean): Promise<HistoryCluster> {
  const cluster = new HistoryCluster();
  await cluster.write("a");
  const backup = copyState(cluster.shop.world.state);
  const disk = cluster.disk("n1");
  if (!disk.entries.has(last)) disk.put(last, ["b"]);
  await disk.store.admitTask([{ ...VOLUME, name: last }], { stack: "shop", service: "shop_db" });
  await cluster.wait();
  cluster.setReady("n1", isNodeReady);
  await cluster.restore(backup);
  return cluster;
}

/** Applies the node's answer without running the planner, because assignments may reach the node before it runs. */
async function answer(cluster: HistoryCluster): Promise<void> {
  const { state } = cluster.shop.world;
  const inventories = new Map();
  for (const id of state.node.keys())
    inventories.set(id, new Map((await cluster.disk(id).store.list()).map((volume) => [volume.name, volume])));
  applyChanges(state, reconcileInventories(state, inventories, commandContext(cluster.clock.nowMs())).changes);
}

/** Returns the volumes with which the node may start a task now. */
function startableVolumes(cluster: HistoryCluster): readonly string[] {
  const { state } = cluster.shop.world;
  return [...state.task.values()]
    .filter(({ desired, nodeId }) => desired === "running" && nodeId !== undefined)
    .flatMap((task) => taskAssignment(state, task).volumes)
    .flatMap(({ name, isOnHold }) => (isOnHold === true ? [] : name));
}

test("the deployment that ends the hold does not let the waiting task start on the former volume", async () => {
  const cluster = await restored("other", true);
  expect(cluster.view().hold?.reason).toContain("shop_db last ran with other");
  cluster.shop.run(deploymentWith("other"));
  expect([cluster.view().hold, startableVolumes(cluster)]).toEqual([undefined, []]);
  await cluster.wait();
  expect(startableVolumes(cluster)).toEqual(["other"]);
});

test("the update that ends the hold does not replace the backup's ended task by one with the former volume", async () => {
  const cluster = await restored("other", true);
  const { world } = cluster.shop;
  for (const { id } of world.state.task.values()) world.status(id, { state: "shutdown", exhausted: true });
  await cluster.wait();
  cluster.shop.run(deploymentWith("other"));
  const created: string[] = [];
  world.planUntilIdle((step) => {
    if (step.kind === "create") created.push(...step.task.volumes);
  });
  expect(created).toEqual(["other"]);
});

test("the removal that ends the hold does not let the waiting task start either", async () => {
  const cluster = await restored("other", true);
  cluster.shop.run(removeStack({ name: "shop", volumes: false }));
  expect([cluster.view().hold, startableVolumes(cluster)]).toEqual([undefined, []]);
});

test("a deployment that keeps the held volume keeps the waiting task", async () => {
  const cluster = await restored("other", true);
  cluster.shop.run(deploymentWith("data"));
  expect(startableVolumes(cluster)).toEqual(["data"]);
});

test.each([
  ["other", []],
  ["data", ["data"]],
])(
  "after a deployment with another volume, a late node may start the old task only if it had that one last (%s)",
  async (last, startable) => {
    const cluster = await restored(last, false);
    await cluster.run(deploymentWith("other"));
    await answer(cluster);
    expect(startableVolumes(cluster)).toEqual(startable);
  },
);

test.each([
  ["blog_db", "blog", true],
  ["shop_db", "shop", false],
  ["shop_a_db", "shop", false],
  ["shop_a_db", "shop_a", true],
  [undefined, "shop_a", true],
])(
  "a volume that was created again since the backup waits, and outlives its stack, if another stack has used it (%s of %s)",
  async (service, userStack, isReused) => {
    const cluster = new HistoryCluster();
    await cluster.write("a");
    const backup = cluster.backUp();
    const disk = cluster.disk("n1");
    disk.entries.delete("data");
    disk.put("data", ["later"]);
    await disk.store.admitTask([{ ...VOLUME, name: "data" }], { stack: userStack, service });
    await cluster.clock.advance(0);
    await cluster.restore(backup);
    const { hold, stack } = cluster.view();
    expect([hold?.reason, stack, startableVolumes(cluster)]).toEqual(
      isReused
        ? [expect.stringContaining("now have the data of another stack"), undefined, []]
        : [undefined, "shop", ["data"]],
    );
    cluster.shop.run(removeStack({ name: "shop", volumes: true }));
    expect(cluster.shop.world.state.volumeDeletion.has("data")).toBe(!isReused);
  },
);

test("an unused volume whose name another stack has reused loses its owner in a second restore of the same backup too", async () => {
  const cluster = new HistoryCluster();
  await cluster.write("a");
  cluster.shop.run(removeStack({ name: "shop", volumes: false }));
  await cluster.wait();
  const backup = cluster.backUp();
  const disk = cluster.disk("n1");
  disk.entries.delete("data");
  disk.put("data", ["later"]);
  await disk.store.admitTask([{ ...VOLUME, name: "data" }], { stack: "blog", service: "blog_db" });
  await cluster.clock.advance(0);
  for (const restore of [1, 2]) {
    await cluster.restore(backup);
    await cluster.wait();
    expect([restore, cluster.view().stack, cluster.view().nodes]).toEqual([restore, undefined, ["n1"]]);
  }
});
