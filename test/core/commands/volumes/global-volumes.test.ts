// Tests a database whose volume a global service also mounts. The database must stay with its own data.

import { expect, test } from "vitest";
import { volumeView } from "#api/views/volumes/volume-views.ts";
import { taskAssignment } from "#core/assignments/assignments.ts";
import { asId, type NodeId } from "#core/base/ids.ts";
import { backupReadiness } from "#core/commands/backups/due-backups.ts";
import { backUpVolume } from "#core/commands/backups/volume-backups.ts";
import { reassignVolumeData } from "#core/commands/nodes/node-data.ts";
import { scaleService } from "#core/commands/services/services.ts";
import { deployPartOfStack, deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { useVolumeData } from "#core/commands/volumes/use-volume-data.ts";
import { planVolumeReplicas } from "#core/commands/volumes/volume-replicas.ts";
import { moveVolume, resolveDataSource } from "#core/commands/volumes/volume-transfers.ts";
import { abandonVolumeData } from "#core/commands/volumes/volumes.ts";
import { volumeBlockReason } from "#core/facts/volumes/blocked-volumes.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { applyChanges, copyState, RECORD_KINDS, type State } from "#core/model/world.ts";
import { volumeProblems } from "#core/problems/volumes.ts";
import { blockVolumesUntilReported } from "#core/restore/block-volumes.ts";
import { reconcileInventories } from "#core/volume-history/reconcile-inventories.ts";
import { type Inventory, withoutRecreatedVolumes } from "#core/volumes/inventory.ts";
import { listsOf, pinFrom } from "#test/fakes/pins.ts";
import { serviceOf, stackOf, volumeOf } from "#test/fakes/stacks.ts";
import { VolumeNode } from "#test/fakes/volume-node.ts";
import { Shop } from "../shop-with-data.ts";

const WARNING = "shop_db stays on the node with its own data";
const database = (replicas = 1, volume = "logs") => serviceOf("shop", "db", { replicas, volume });
const shipper = (name = "shipper", volume = "logs") => serviceOf("shop", name, { mode: { kind: "global" }, volume });

/** Three nodes, on which the given deployments have run one after the other. */
class SharedVolume {
  readonly shop = new Shop();
  readonly #disks = new Map<NodeId, VolumeNode>();

  constructor(...deployments: readonly (readonly ServiceSpec[])[]) {
    this.shop.join("n3");
    for (const services of deployments) {
      this.shop.run(deployStack(stackOf("shop", services)));
      this.settle();
    }
  }

  settle(): void {
    for (let round = 0; round < 6; round++) this.shop.settle();
  }

  worldOf = (state: State) => ({ ...this.shop.world.world(), state });

  /** The node of each task of the service, or the reason why the task waits. */
  placesOf(name: string): readonly (string | undefined)[] {
    const { service, task } = this.shop.world.state;
    return [...task.values()]
      .filter((one) => service.get(one.serviceId)?.name === name && one.desired === "running")
      .sort((a, b) => a.slot - b.slot)
      .map(({ nodeId, waitReason }) => nodeId ?? waitReason);
  }

  get dataNode(): NodeId {
    return asId(this.placesOf("shop_db")[0] ?? "");
  }

  get pin() {
    const { volume, volumePin } = this.shop.world.state;
    return (
      listsOf(volumePin.get([...volume.values()].find(({ name }) => name === "logs")?.id ?? "")) ??
      expect.fail("no pin")
    );
  }

  /** Turns the pin into one that davit 0.2.0 has written. */
  removeTie(): void {
    const { tiedNodeIds: _tiedNodeIds, ...pin } = this.pin;
    this.shop.world.state.volumePin.set(pin.id, pinFrom(pin));
  }

  /** Lets the nodes record the histories of the volumes that tasks use. */
  async recordHistories(): Promise<void> {
    const { state } = this.shop.world;
    for (const task of state.task.values()) {
      if (task.nodeId === undefined || task.desired !== "running") continue;
      const disk = this.#disks.get(task.nodeId) ?? new VolumeNode(task.nodeId, { nowMs: () => 1 });
      this.#disks.set(task.nodeId, disk);
      for (const name of task.volumes) if (!disk.entries.has(name)) disk.put(name, []);
      await disk.store.admitTask(taskAssignment(state, task).volumes);
    }
  }

  /** Restores the coordinator while no task runs. */
  async restore(backup: State): Promise<void> {
    await this.recordHistories();
    const { state } = this.shop.world;
    for (const kind of RECORD_KINDS) {
      state[kind].clear();
      if (kind === "task" || kind === "taskStatus") continue;
      for (const [id, record] of backup[kind]) (state[kind] as Map<string, unknown>).set(id, record);
    }
    applyChanges(state, blockVolumesUntilReported(state, new Map(), { changes: [], notes: [] }).changes);
    await this.report();
  }

  /** Lets all nodes report their volumes. */
  async report(): Promise<void> {
    const inventories = new Map<NodeId, Inventory>();
    for (const [id, { store }] of this.#disks)
      inventories.set(
        id,
        withoutRecreatedVolumes(
          this.shop.world.state,
          id,
          new Map((await store.list()).map((stored) => [stored.name, stored])),
        ),
      );
    this.shop.run((state, context) => reconcileInventories(state, inventories, context));
    this.settle();
  }

  /** Deletes the volume on a node whose tasks have stopped, and lets Docker create it again. */
  recreate(nodeId: NodeId): void {
    const { task, taskStatus } = this.shop.world.state;
    for (const { id } of [...task.values()].filter((one) => one.nodeId === nodeId)) taskStatus.delete(id);
    this.#disks.get(nodeId)?.entries.delete("logs");
    this.#disks.get(nodeId)?.put("logs", []);
  }

  use(node: string): void {
    this.shop.run(useVolumeData({ ref: "logs", node, worldOf: this.worldOf, volumeNamesOnNode: new Set(["logs"]) }));
    this.settle();
  }

  drain(node: NodeId): void {
    this.shop.world.availability(node, "drain");
    this.settle();
  }
}

test.each([
  ["is planned before it", [[shipper("agent"), database()]]],
  ["is planned after it", [[database(), shipper()]]],
  ["is added later", [[database()], [database(), shipper()]]],
  ["is added while the database has no task", [[database()], [database(0)], [shipper()], [database(), shipper()]]],
  ["was there first", [[shipper()], [database(), shipper()]]],
  ["has been removed", [[database(), shipper()], [database()]]],
])("a database waits for the node with its data if a global service with the same volume %s", (_case, deployments) => {
  const cluster = new SharedVolume(...deployments);
  const { dataNode } = cluster;
  expect([cluster.pin.nodeIds.length, cluster.pin.tiedNodeIds]).toEqual([3, [dataNode]]);
  cluster.drain(dataNode);
  expect(cluster.placesOf("shop_db")).toEqual([expect.stringContaining(`its data is on ${dataNode}, which is drain`)]);
  cluster.shop.world.availability(dataNode, "active");
  cluster.settle();
  expect(cluster.placesOf("shop_db")).toEqual([dataNode]);
});

test("after an upgrade from davit 0.2.0, a database is bound to its current node, and no task is replaced", () => {
  const cluster = new SharedVolume([shipper("agent"), database()]);
  const [{ dataNode }, tasks] = [cluster, [...cluster.shop.world.state.task.keys()]];
  cluster.removeTie();
  cluster.settle();
  expect([cluster.pin.tiedNodeIds, [...cluster.shop.world.state.task.keys()]]).toEqual([[dataNode], tasks]);
});

test("replicas that davit 0.2.0 has spread over the nodes each stay with their own data", () => {
  const cluster = new SharedVolume([shipper(), database(0)]);
  cluster.shop.world.state.volumePin.set(cluster.pin.id, pinFrom({ ...cluster.pin, tiedNodeIds: cluster.pin.nodeIds }));
  cluster.shop.run(scaleService({ ref: "shop_db", replicas: 2 }));
  cluster.settle();
  const [first = "", second] = cluster.placesOf("shop_db");
  expect(first).not.toBe(second);
  cluster.removeTie();
  cluster.settle();
  cluster.drain(asId(first));
  expect(cluster.placesOf("shop_db")).toEqual([expect.stringContaining(`its data is on ${first}`), second]);
});

test("when a database shares a volume with a global service, `volume forget` and `volume use` change the database's node, and the global service keeps running", () => {
  const cluster = new SharedVolume([database(), shipper()]);
  const { shop, dataNode, worldOf } = cluster;
  const forget = abandonVolumeData({ ref: "logs", isConnected: (id) => shop.world.presence.get(id) === "ready" });
  expect(() => shop.run(forget)).toThrow("a global service keeps it in use");
  const shippers = shop.world.running("shop_shipper").filter(({ nodeId }) => nodeId !== dataNode);
  shop.world.lose(dataNode);
  shop.run(forget);
  cluster.settle();
  expect(cluster.pin.tiedNodeIds).toEqual([cluster.dataNode]);
  expect(cluster.dataNode).not.toBe(dataNode);
  shop.world.reconnect(dataNode);
  shop.run(useVolumeData({ ref: "logs", node: dataNode, worldOf, volumeNamesOnNode: new Set(["logs"]) }));
  cluster.settle();
  expect([cluster.placesOf("shop_db"), cluster.pin.staleNodeIds]).toEqual([[dataNode], undefined]);
  expect(cluster.placesOf("shop_shipper")).toHaveLength(3);
  for (const { id } of shippers) expect(shop.world.state.task.get(id)?.desired).toBe("running");
});

test("a database waits for its removed node, and runs there again when the host has joined again", () => {
  const cluster = new SharedVolume([database(), shipper()]);
  const { shop, dataNode } = cluster;
  expect(shop.remove(dataNode)).toContain("logs");
  cluster.settle();
  expect(cluster.placesOf("shop_db")).toEqual([expect.stringContaining("which was removed")]);
  const removed = shop.world.state.removedNode.get(dataNode) ?? expect.fail("no removed node");
  const { changes } = reassignVolumeData(shop.world.state, removed, shop.join("n9"), new Map([["logs", true]]));
  applyChanges(shop.world.state, changes);
  cluster.settle();
  expect(cluster.placesOf("shop_db")).toEqual(["n9"]);
});

test("when a database shares a volume with a global service, a backup reads the data on the database's node, and a volume move is refused", () => {
  const cluster = new SharedVolume([shipper("agent"), database()]);
  const { shop, dataNode, worldOf } = cluster;
  const run = { id: asId<"backupRun">("run"), kind: "backup", requestedAtMs: 0 } as const;
  const readiness = backupReadiness(shop.world.world(), { id: cluster.pin.id, repository: "/mnt/nas" }, run);
  expect(readiness).toMatchObject({ kind: "proceed", node: { id: dataNode } });
  expect(() => shop.run(moveVolume({ ref: "logs", worldOf }))).toThrow("separate data on each of 3 nodes");
});

test("the refusal to back up a global service's volume names an export, which works", () => {
  const { shop, worldOf } = new SharedVolume([shipper()]);
  expect(() => shop.run(backUpVolume({ ref: "logs", repository: "/mnt/nas", worldOf }))).toThrow(
    expect.objectContaining({ hint: expect.stringContaining("davit volume export logs --node NODE") }),
  );
  expect(resolveDataSource(shop.world.state, { ref: "logs", node: "n3", worldOf }).node.name).toBe("n3");
});

test("a deployment warns once when a global service shares a volume with another service, even if the volume belongs to another stack", () => {
  const { stack: _stack, ...volume } = volumeOf("logs", "data");
  const other = serviceOf("logs", "shipper", { mode: { kind: "global" }, volume: "data" });
  for (const command of [
    deployStack({ ...stackOf("logs", [other]), volumes: [{ ...volume, external: true }] }),
    deployStack(stackOf("shop", [database(1, "data"), shipper("shipper", "data")])),
    deployPartOfStack(stackOf("shop", [shipper("shipper", "data")])),
  ])
    expect(new Shop().run(command).warnings.filter((text) => text.includes(WARNING))).toHaveLength(1);
});

test("a global service and a replicated service share an NFS volume without a warning", () => {
  const volumes = [{ ...volumeOf("shop", "share"), driverOpts: { type: "nfs", o: "addr=nas", device: ":/share" } }];
  const stack = { ...stackOf("shop", [database(1, "share"), shipper("shipper", "share")]), volumes };
  expect(new Shop().run(deployStack(stack)).warnings.join()).not.toContain("separate data");
});

const ASKS_FOR_NODE = [expect.stringContaining("cannot tell which node has the data of the other services")];

test("after a coordinator restore, a database waits for the user to choose a node if `volume use` assigned it to another node after the backup", async () => {
  const cluster = new SharedVolume([database(), shipper()]);
  await cluster.recordHistories();
  const backup = copyState(cluster.shop.world.state);
  const other = cluster.pin.nodeIds.find((id) => id !== cluster.dataNode) ?? "";
  cluster.use(other);
  await cluster.restore(backup);
  await cluster.report();
  expect(cluster.placesOf("shop_db")).toEqual(ASKS_FOR_NODE);
  cluster.use(other);
  expect(cluster.placesOf("shop_db")).toEqual([other]);
  await cluster.restore(copyState(cluster.shop.world.state));
  expect([cluster.placesOf("shop_db"), cluster.placesOf("shop_shipper").length]).toEqual([[other], 3]);
});

test("after a coordinator restore, a database starts on the node with its data if that node has not changed since the backup", async () => {
  const cluster = new SharedVolume([database(), shipper()]);
  const { dataNode } = cluster;
  await cluster.restore(copyState(cluster.shop.world.state));
  expect(cluster.placesOf("shop_db")).toEqual([dataNode]);
});

test.each([
  ["only the global service", [[shipper()]]],
  ["neither service", [[serviceOf("shop", "web", { replicas: 1 })]]],
])(
  "after a coordinator restore, a redeployed database waits for the user to choose its node if the backup has %s",
  async (_case, before) => {
    const cluster = new SharedVolume(...before);
    const backup = copyState(cluster.shop.world.state);
    const deploy = (): void => {
      cluster.shop.run(deployStack(stackOf("shop", [database(), shipper()])));
      cluster.settle();
    };
    deploy();
    const { dataNode } = cluster;
    await cluster.restore(backup);
    const { state } = cluster.shop.world;
    if (backup.volume.size === state.volume.size)
      expect([...state.volume.values()].flatMap((volume) => volumeBlockReason(state, volume) ?? [])).toEqual([]);
    deploy();
    await cluster.report();
    expect(cluster.placesOf("shop_db")).toEqual(ASKS_FOR_NODE);
    cluster.use(dataNode);
    expect(cluster.placesOf("shop_db")).toEqual([dataNode]);
    expect(cluster.placesOf("shop_shipper").toSorted()).toEqual(["n1", "n2", "n3"]);
  },
);

test("if a former global service's data on several nodes prevents a volume replica, the remedy is to choose one node's data", () => {
  const cluster = new SharedVolume([database(), shipper()], [database()]);
  const { state } = cluster.shop.world;
  const volume = state.volume.get(cluster.pin.id) ?? expect.fail("no volume");
  state.volume.set(volume.id, { ...volume, copy: { everyMs: 60_000 } });
  applyChanges(state, planVolumeReplicas(cluster.worldOf(state), 0));
  expect(volumeProblems(volumeView(state, volume), () => 0)[0]?.remedy).toContain(
    `davit volume use logs --node ${cluster.dataNode}`,
  );
});

test.each([
  ["only a global service", [shipper()], false],
  ["a global service beside the database's node", [database(), shipper()], false],
  ["a global service and the database", [database(), shipper()], true],
])(
  "a volume of %s that Docker has created again is refused, until the user gives up that node's data",
  async (_, services, isTied) => {
    const volume = new SharedVolume(services);
    const { state } = volume.shop.world;
    await volume.recordHistories();
    await volume.report();
    const { nodeIds, tiedNodeIds = [] } = volume.pin;
    const node = nodeIds.find((id) => tiedNodeIds.includes(id) === isTied) ?? expect.fail("no node");
    const remedies = () =>
      volumeProblems(volumeView(state, state.volume.get(volume.pin.id) ?? expect.fail("no volume")), () => 0).map(
        ({ remedy }) => remedy,
      );
    volume.recreate(node);
    await volume.report();
    await expect(volume.recordHistories()).rejects.toThrow("Docker has created another volume");
    expect(remedies()).toEqual([expect.stringContaining(`davit volume adopt logs --node ${node}`)]);
    volume.shop.run(abandonVolumeData({ ref: "logs", node, isConnected: () => true }));
    await volume.recordHistories();
    await volume.report();
    expect([remedies(), volume.pin.nodeIds, volume.pin.tiedNodeIds]).toEqual([[], nodeIds, tiedNodeIds]);
  },
);

test("`volume adopt` of one node's data of a global service ends a restore to that node only", () => {
  const shop = new Shop({ kind: "global" });
  const { id } = shop.pin ?? expect.fail("no pin");
  const { volumeBackup } = shop.world.state;
  volumeBackup.set(id, {
    id,
    repository: "/b",
    run: { id: asId("run"), kind: "restore", requestedAtMs: 0, nodeId: shop.other },
  });
  shop.forget(shop.dataNode);
  expect(volumeBackup.get(id)?.run).toBeDefined();
  shop.forget(shop.other);
  expect(volumeBackup.get(id)?.run).toBeUndefined();
});

test("a deployment warns once that a service gets only one node's data of a former global service", () => {
  const cluster = new SharedVolume([shipper()]);
  const deploy = () => cluster.shop.run(deployStack(stackOf("shop", [database()]))).warnings.join();
  expect(deploy()).toContain("volume logs has separate data on 3 nodes, and shop_db gets only that of the node");
  cluster.settle();
  expect(deploy()).not.toContain("separate data");
});

test("a deployment warns once that a new global service gets a volume's data on only one node", () => {
  const cluster = new SharedVolume([database()]);
  const deploy = () => cluster.shop.run(deployStack(stackOf("shop", [shipper()]))).warnings.join();
  expect(deploy()).toContain("gets an empty volume on each other node");
  expect(deploy()).not.toContain("empty volume");
});
