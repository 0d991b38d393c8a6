// Deletes the data of removed volumes from nodes. A deletion waits until no task uses the data and the node is
// reachable. Failures are retried with backoff for as long as the node exists. An outdated copy of a volume is kept
// if it has meanwhile become the only copy. The nodes are asked right before a deletion, because the coordinator's records
// can be half a minute old.

import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import {
  cancelDeletionOfLastCopy,
  deletionBlocker,
  isEmptyOrReplaced,
  keepData,
  keepNewVolume,
  mayBeNewVolume,
  pinOfCurrentData,
  recordMountedByUser,
} from "#core/commands/volumes/delayed-deletions.ts";
import { recordDataDeleted, recordDeletionFailure } from "#core/commands/volumes/volume-deletions.ts";
import { isNodeAway } from "#core/facts/nodes/nodes.ts";
import { createdNodesOf, dataNodesOf, nodesWith } from "#core/facts/volumes/copies.ts";
import { changeSinceRequest, type FilesSince } from "#core/facts/volumes/waiting-deletions.ts";
import type { PendingDataDeletion } from "#core/model/nodes/host-leftovers.ts";
import type { Node } from "#core/model/records.ts";
import type { StoredVolume } from "#core/protocol/volume-store-calls.ts";
import { type Inventory, withoutRecreatedVolumes } from "#core/volumes/inventory.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { Retry } from "../controllers/work-queue.ts";
import type { VolumeStoreClient } from "./clients/volume-store-client.ts";
import { type NodeSlots, slotsFor } from "./node-slots.ts";

export type VolumeDeletionControllerInput = {
  readonly slots: NodeSlots;
  /**
   * Deletes a volume's data on a node. `wasUsed` is true if a task has used the volume there. Otherwise the
   * volume is deleted only if this cluster created it. Resolves with false if the node had nothing to delete. Rejects
   * if the data could not be deleted, with `conflict` if a container that davit does not manage mounts it.
   */
  readonly deleteOnNode: (nodeId: NodeId, volume: string, wasUsed: boolean) => Promise<boolean>;
  readonly filesSince: (node: Node, volume: string, sinceMs: number) => Promise<FilesSince>;
  readonly store: Pick<VolumeStoreClient, "list">;
};

export class VolumeDeletionController extends Controller {
  readonly #input: VolumeDeletionControllerInput;

  constructor(context: ControllerContext, input: VolumeDeletionControllerInput) {
    super(context, { name: "volume-deletions", wakeOn: "any change", slots: input.slots });
    this.#input = input;
  }

  protected override reconcile(): NextRunMs {
    const { queue, worldOf } = this.context;
    for (const { id: volume, stack, targets } of queue.state.volumeDeletion.values()) {
      for (const target of targets) {
        const world = worldOf(queue.state);
        const blocker = deletionBlocker(world, volume, target);
        const key = `${target.nodeId}/${volume}`;
        const slots = slotsFor(queue.state, "deletions", stack, [queue.state.node.get(target.nodeId)]);
        if (blocker === undefined) this.jobs.run(key, () => this.#delete(volume, target), { slots });
        else if (blocker === "last copy" && cancelDeletionOfLastCopy(world, volume, target.nodeId).changes.length > 0)
          this.jobs.run(key, () => this.#keepLastCopy(volume, target.nodeId));
      }
    }
    return undefined;
  }

  async #keepLastCopy(volume: string, nodeId: NodeId, nodesWithoutData?: readonly NodeId[]): Promise<undefined> {
    const { queue, worldOf } = this.context;
    await queue.commit((state) => cancelDeletionOfLastCopy(worldOf(state), volume, nodeId, nodesWithoutData));
    return undefined;
  }

  async #list(nodeId: NodeId): Promise<Inventory> {
    const node = this.context.queue.state.node.get(nodeId);
    return node && (await this.#input.store.list(node));
  }

  /**
   * Before an outdated copy is deleted, asks the nodes that should have the volume's current data (its `pin` lists
   * them). Returns those nodes if none of them is found to have the data. Otherwise returns an empty list.
   * `old` is the outdated copy, if its deletion has waited for its host.
   */
  async #nodesThatLostCurrentData(
    volume: string,
    target: PendingDataDeletion,
    old: StoredVolume | undefined,
  ): Promise<readonly NodeId[]> {
    const { queue, worldOf } = this.context;
    const pin = pinOfCurrentData(queue.state, volume, target.nodeId);
    const name = queue.state.volume.get(pin?.id ?? "")?.name;
    if (createdNodesOf(pin).length === 0 || name === undefined) return [];
    for (const nodeId of dataNodesOf(pin).filter((id) => worldOf(queue.state).presence.get(id) === "ready")) {
      const inventory = withoutRecreatedVolumes(queue.state, nodeId, await this.#list(nodeId));
      if (inventory?.has(name) !== false && !isEmptyOrReplaced(inventory?.get(name), old, target)) return [];
    }
    return nodesWith(pin, "current");
  }

  /** Returns why a deletion that has waited no longer applies. */
  async #changeSinceRequest(volume: string, target: PendingDataDeletion): Promise<string | undefined> {
    const { state } = this.context.queue;
    const pin = pinOfCurrentData(state, volume, target.nodeId);
    // The tasks of a removed volume go on writing while their host is away, and the user wants that deleted too.
    if (pin === undefined && target.wasMountedByUser !== true) return undefined;
    const sinceMs = target.dataAsOfMs ?? state.volumeDeletion.get(volume)?.requestedAtMs ?? 0;
    const measure = async (nodeId = "", name = volume): Promise<FilesSince | undefined> => {
      const node = state.node.get(nodeId);
      return node && (await this.#input.filesSince(node, name, sinceMs));
    };
    const currentNodeId = dataNodesOf(pin).find((id) => createdNodesOf(pin).includes(id) && !isNodeAway(state, id));
    const current = await measure(currentNodeId, state.volume.get(pin?.id ?? "")?.name);
    const data = await measure(target.nodeId);
    return data && changeSinceRequest(data, current);
  }

  async #delete(volume: string, target: PendingDataDeletion): Promise<Retry | undefined> {
    const { queue, log, clock, worldOf } = this.context;
    const { nodeId, isKnownToHaveData, requiresClusterOwnership, wasHostAway, wasMountedByUser } = target;
    try {
      const stored = (wasHostAway ?? wasMountedByUser) === true ? (await this.#list(nodeId))?.get(volume) : undefined;
      if (wasHostAway === true && stored !== undefined && mayBeNewVolume(queue.state, stored)) {
        await queue.commit(keepNewVolume(volume, nodeId));
        return;
      }
      const nodesWithoutData = await this.#nodesThatLostCurrentData(volume, target, stored);
      if (nodesWithoutData.length > 0) return await this.#keepLastCopy(volume, nodeId, nodesWithoutData);
      const change = stored && (await this.#changeSinceRequest(volume, target));
      if (change !== undefined) {
        await queue.commit(keepData(volume, nodeId, change, "given_up"));
        return;
      }
      const isStillWanted = queue.state.volumeDeletion.get(volume)?.targets.some((other) => other.nodeId === nodeId);
      if (isStillWanted !== true || deletionBlocker(worldOf(queue.state), volume, target) !== undefined)
        return undefined;
      const hadData = await this.#input.deleteOnNode(
        nodeId,
        volume,
        isKnownToHaveData === true && requiresClusterOwnership !== true,
      );
      await queue.commit(recordDataDeleted(volume, nodeId, hadData));
      return undefined;
    } catch (error) {
      const reason = reasonOf(error);
      const isMountedByUser = error instanceof DavitError && error.code === "conflict";
      if (isMountedByUser && pinOfCurrentData(queue.state, volume, nodeId) !== undefined) {
        await queue.commit(keepData(volume, nodeId, reason));
        return;
      }
      if (isMountedByUser) await queue.commit(recordMountedByUser(volume, nodeId, clock.nowMs()));
      log.warn("cannot delete the data of a removed volume yet", { volume, nodeId, reason });
      await queue.commit(recordDeletionFailure(volume, nodeId, reason));
      return { reason };
    }
  }
}
