// Deletes the data of removed volumes from nodes. A deletion waits until no task uses the data and the node is
// reachable. Failures are retried with backoff for as long as the node exists. An outdated copy of a volume is kept
// if it has meanwhile become the only copy.

import {
  recordDataDeleted,
  recordDeletionFailure,
  deletionBlocker,
  cancelDeletionOfLastCopy,
} from "../../core/commands/volumes/volume-deletions.ts";
import { reasonOf } from "../../core/model/errors.ts";
import type { NodeId } from "../../core/model/ids.ts";
import type { PendingDataDeletion } from "../../core/model/host-leftovers.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { Retry } from "../controllers/work-queue.ts";

export type VolumeDeletionControllerInput = {
  /**
   * Deletes a volume's data on a node. `wasUsed` is true if a task has used the volume there. Otherwise the
   * volume is deleted only if this cluster created it. Resolves with false if the node had nothing to delete. Rejects
   * if the data could not be deleted.
   */
  readonly deleteOnNode: (nodeId: NodeId, volume: string, wasUsed: boolean) => Promise<boolean>;
};

export class VolumeDeletionController extends Controller {
  readonly #input: VolumeDeletionControllerInput;

  constructor(context: ControllerContext, input: VolumeDeletionControllerInput) {
    super(context, { name: "volume-deletions", wakeOn: "any change" });
    this.#input = input;
  }

  protected override reconcile(): NextRunMs {
    const { queue, worldOf } = this.context;
    for (const { id: volume, targets } of queue.state.volumeDeletion.values()) {
      for (const target of targets) {
        const world = worldOf(queue.state);
        const blocker = deletionBlocker(world, volume, target);
        const key = `${target.nodeId}/${volume}`;
        if (blocker === undefined) this.jobs.run(key, () => this.#delete(volume, target));
        else if (blocker === "last copy" && cancelDeletionOfLastCopy(world, volume, target.nodeId).changes.length > 0)
          this.jobs.run(key, () => this.#keepLastCopy(volume, target.nodeId));
      }
    }
    return undefined;
  }

  async #keepLastCopy(volume: string, nodeId: NodeId): Promise<undefined> {
    const { queue, worldOf } = this.context;
    await queue.commit((state) => cancelDeletionOfLastCopy(worldOf(state), volume, nodeId));
    return undefined;
  }

  async #delete(
    volume: string,
    { nodeId, isKnownToHaveData, requiresClusterOwnership }: PendingDataDeletion,
  ): Promise<Retry | undefined> {
    const { queue, log } = this.context;
    try {
      const hadData = await this.#input.deleteOnNode(
        nodeId,
        volume,
        isKnownToHaveData === true && requiresClusterOwnership !== true,
      );
      await queue.commit(recordDataDeleted(volume, nodeId, hadData));
      return undefined;
    } catch (error) {
      const reason = reasonOf(error);
      log.warn("cannot delete the data of a removed volume yet", { volume, nodeId, reason });
      await queue.commit(recordDeletionFailure(volume, nodeId, reason));
      return { reason };
    }
  }
}
