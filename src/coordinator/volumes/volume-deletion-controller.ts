// Deletes the data of removed volumes from nodes. A deletion waits until no task uses the data and the node is
// reachable. Failures are retried with backoff for as long as the node exists.

import {
  recordDataDeleted,
  recordDeletionFailure,
  deletionBlocker,
} from "../../core/commands/volumes/volume-deletions.ts";
import { reasonOf } from "../../core/model/errors.ts";
import type { NodeId } from "../../core/model/ids.ts";
import type { PendingDataDeletion } from "../../core/model/host-leftovers.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { Retry } from "../controllers/work-queue.ts";

export type VolumeDeletionControllerInput = {
  /**
   * Deletes a volume's data on a node. `wasUsed` is true if a task has used the volume there. If it is false, the
   * volume is deleted only if this cluster created it. Resolves with false if the node had nothing to delete. Rejects
   * if the data could not be deleted.
   */
  readonly deleteOn: (nodeId: NodeId, volume: string, wasUsed: boolean) => Promise<boolean>;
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
      for (const target of targets)
        if (deletionBlocker(worldOf(queue.state), volume, target) === undefined)
          this.jobs.run(`${target.nodeId}/${volume}`, () => this.#delete(volume, target));
    }
    return undefined;
  }

  async #delete(volume: string, { nodeId, wasUsed, isOnlyIfCreated }: PendingDataDeletion): Promise<Retry | undefined> {
    const { queue, log } = this.context;
    try {
      const hadData = await this.#input.deleteOn(nodeId, volume, wasUsed === true && isOnlyIfCreated !== true);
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
