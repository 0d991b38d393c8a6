// Defines a test fixture: the real volume controllers and the agents' real volume stores, on nodes whose disks are in
// memory. The stack has one database with the volume `data`.

import { volumeView } from "#api/views/volumes/volume-views.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import type { Controller } from "#coordinator/controllers/controller.ts";
import type { VolumeStoreClient } from "#coordinator/volumes/clients/volume-store-client.ts";
import { NodeSlots } from "#coordinator/volumes/node-slots.ts";
import { VolumeInventoryController } from "#coordinator/volumes/volume-inventory-controller.ts";
import { VolumeReplicaController } from "#coordinator/volumes/volume-replica-controller.ts";
import { VolumeTransferController } from "#coordinator/volumes/volume-transfer-controller.ts";
import { taskAssignment } from "#core/assignments/assignments.ts";
import { asId, idSourceFrom } from "#core/base/ids.ts";
import type { Command } from "#core/commands/base/command.ts";
import { findByNameOrId } from "#core/commands/base/resolve.ts";
import { useVolumeData } from "#core/commands/volumes/use-volume-data.ts";
import { moveVolume } from "#core/commands/volumes/volume-transfers.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import type { Node, Volume } from "#core/model/records.ts";
import { type StagingKind, stagingName } from "#core/model/volumes/staging-volume.ts";
import { applyChanges, copyState, RECORD_KINDS, type State, type World } from "#core/model/world.ts";
import { blockVolumesUntilReported } from "#core/restore/block-volumes.ts";
import { Shop } from "#test/core/commands/shop-with-data.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { VolumeNode } from "#test/fakes/volume-node.ts";

export class HistoryCluster {
  readonly shop = new Shop();
  readonly clock = new FakeClock(1_000_000, this.shop.world.nowMs);
  readonly context = controllerContext(this.clock, this.shop.world);
  /** Whether each sync of the replica began with hard links to the data on its target. */
  readonly syncs: ("linked" | "separate")[] = [];
  readonly #disks = new Map<string, VolumeNode>();
  readonly #newId = idSourceFrom("history");
  #controllers: readonly Controller[] = [];

  /** The data starts on n1. */
  constructor(copy?: Volume["copy"]) {
    const { volume } = this.shop.world.state;
    if (copy !== undefined) for (const one of volume.values()) volume.set(one.id, { ...one, copy });
    this.#start();
  }

  worldOf = (state: State): World => ({ ...this.shop.world.world(), state });

  disk(name: string): VolumeNode {
    const disk = this.#disks.get(name) ?? new VolumeNode(name, this.clock, clusterOf(this.shop.world.state).id);
    this.#disks.set(name, disk);
    return disk;
  }

  view(name = "data"): VolumeView {
    const { state } = this.shop.world;
    return volumeView(state, findByNameOrId("volume", state.volume.values(), name));
  }

  /** Starts a container of the database's task as its agent would, and lets it write. Returns all that it can read. */
  async write(text: string): Promise<readonly string[]> {
    const { state } = this.shop.world;
    const task = [...state.task.values()].findLast(({ desired }) => desired === "running");
    if (task?.nodeId === undefined) throw new Error(`the database waits: ${task?.waitReason}`);
    const disk = this.disk(task.nodeId);
    if (!disk.entries.has("data")) disk.put("data", []);
    await disk.store.admitTask(taskAssignment(state, task).volumes);
    disk.writesOf("data")?.push(text);
    await this.wait();
    return disk.writesOf("data") ?? [];
  }

  async run(command: Command<unknown>): Promise<void> {
    const { changes } = command(this.shop.world.state, { ...commandContext(this.clock.nowMs()), newId: this.#newId });
    await this.context.queue.commit(() => ({ changes, result: undefined }));
    await this.wait();
  }

  move(node: string): Promise<void> {
    return this.run(moveVolume({ ref: "data", node, worldOf: this.worldOf }));
  }

  use(ref: string, node: string): Promise<void> {
    return this.run(
      useVolumeData({ ref, node, worldOf: this.worldOf, volumeNamesOnNode: new Set(this.disk(node).entries.keys()) }),
    );
  }

  setReady(name: string, isReady: boolean): void {
    if (isReady) this.shop.world.presence.set(asId(name), "ready");
    else this.shop.world.lose(asId(name));
  }

  /** Returns the state as a backup of an idle service has it: without tasks. */
  backUp(): State {
    const backup = copyState(this.shop.world.state);
    backup.task.clear();
    backup.taskStatus.clear();
    return backup;
  }

  async restore(backup: State): Promise<void> {
    const { state } = this.shop.world;
    for (const controller of this.#controllers) controller.stop();
    for (const kind of RECORD_KINDS) {
      state[kind].clear();
      for (const [id, record] of backup[kind]) (state[kind] as Map<string, unknown>).set(id, record);
    }
    applyChanges(state, blockVolumesUntilReported(state, new Map(), { changes: [], notes: [] }).changes);
    this.shop.settle();
    this.#start();
    await this.wait();
  }

  async wait(turnMs = 2_500): Promise<void> {
    const { world } = this.shop;
    for (let turn = 0; turn < 4; turn++) {
      this.context.notify();
      await this.clock.advance(turnMs);
      world.nowMs = Math.max(world.nowMs, this.clock.nowMs());
      this.shop.settle();
      this.clock.stepWall(world.nowMs - this.clock.nowMs());
    }
    // A sync that has just begun needs many turns of the promise queue.
    for (let turn = 0; turn < 20; turn++) await this.clock.advance(0);
  }

  #start(): void {
    const store: VolumeStoreClient = {
      list: async ({ id }) => new Map((await this.disk(id).store.list()).map((volume) => [volume.name, volume])),
      assignRole: ({ id }, request) => this.disk(id).store.assignRole(request),
      checkFiles: async () => ({}),
      inspectImage: async () => ({ isPresent: true, volumes: [] }),
      findDatabases: async () => [],
      inspectPlaces: async () => new Map(),
      prepareImage: async () => undefined,
      swapInStagedData: ({ id }, request) => this.disk(id).store.activate(request),
    };
    const stage = async (kind: StagingKind, from: Node, to: Node, { id, name }: Volume): Promise<void> =>
      void this.disk(to.id).put(stagingName(kind, id), this.disk(from.id).writesOf(name) ?? []);
    const done = async (): Promise<void> => undefined;
    this.#controllers = [
      new VolumeInventoryController(this.context, { store, createIdGenerator: () => this.#newId }),
      new VolumeTransferController(this.context, {
        slots: new NodeSlots(),
        store,
        client: {
          copy: (from, to, volume) => stage("incoming", from, to, volume).then(() => true),
          checkMove: done,
          discardStaging: done,
          cleanUpSource: done,
          recordedSnapshots: async () => [],
        },
      }),
      new VolumeReplicaController(this.context, {
        store,
        client: {
          sync: async (from, to, volume, _isPaused, isSeparate) => {
            this.syncs.push(isSeparate === true ? "separate" : "linked");
            await stage("copying", from, to, volume);
            return false;
          },
          pause: done,
          resume: done,
          verify: done,
          discard: async (to, id) => void this.disk(to.id).entries.delete(stagingName("copying", id)),
        },
      }),
    ];
    for (const controller of this.#controllers) controller.start();
  }
}
