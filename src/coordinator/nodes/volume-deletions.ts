// Deletes the data of removed volumes from nodes, once no task uses it and the node is reachable. Failures are retried
// with backoff for as long as the node exists.

import { copyDeleted, copyKept, hindranceOf } from "../../core/commands/volume-deletions.ts";
import { reasonOf } from "../../core/model/errors.ts";
import type { NodeId } from "../../core/model/ids.ts";
import type { DoomedCopy } from "../../core/model/left-on-hosts.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { Retry } from "../controllers/work-queue.ts";

export type VolumeDeletionsInput = {
  /** Resolves with false if the node had nothing to delete. Rejects if the data could not be deleted. */
  readonly deleteOn: (nodeId: NodeId, volume: string, wasUsed: boolean) => Promise<boolean>;
};

export class VolumeDeletions extends Controller {
  readonly #input: VolumeDeletionsInput;

  constructor(context: ControllerContext, input: VolumeDeletionsInput) {
    super(context, { name: "volume-deletions", wakeOn: "any change" });
    this.#input = input;
  }

  protected override reconcile(): NextRunMs {
    const { queue, worldOf } = this.context;
    for (const { id: volume, copies } of queue.state.volumeDeletion.values()) {
      for (const copy of copies)
        if (hindranceOf(worldOf(queue.state), volume, copy) === undefined)
          this.jobs.run(`${copy.nodeId}/${volume}`, () => this.#delete(volume, copy));
    }
    return undefined;
  }

  async #delete(volume: string, { nodeId, wasUsed }: DoomedCopy): Promise<Retry | undefined> {
    const { queue, log } = this.context;
    try {
      const isDeleted = await this.#input.deleteOn(nodeId, volume, wasUsed === true);
      await queue.commit(copyDeleted(volume, nodeId, isDeleted));
      return undefined;
    } catch (error) {
      const reason = reasonOf(error);
      log.warn("data of a removed volume stays for now", { volume, nodeId, reason });
      await queue.commit(copyKept(volume, nodeId, reason));
      return { reason };
    }
  }
}
