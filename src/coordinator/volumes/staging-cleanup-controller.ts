// Deletes staging volumes that no operation owns. They remain if the coordinator or a node fails during a move, an import,
// a restore or a replica sync. A node is checked when it connects, and when an operation on it starts or ends.

import { ChangeSet } from "../../core/commands/change-set.ts";
import { ownedStagingNames } from "../../core/facts/staging-volumes.ts";
import { reasonOf } from "../../core/model/errors.ts";
import type { NodeId } from "../../core/model/ids.ts";
import type { Node } from "../../core/model/records.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { Retry } from "../controllers/work-queue.ts";
import type { VolumeClient } from "./volume-client.ts";

/** Other controllers delete their own staging volumes at once, so this one need not be fast. */
const CHECK_INTERVAL_MS = 5_000;

export type StagingCleanupControllerInput = {
  readonly hosts: Pick<VolumeClient, "listStaging" | "removeStaging">;
  readonly hasOperations: (node: Node) => boolean;
};

export class StagingCleanupController extends Controller {
  readonly #input: StagingCleanupControllerInput;
  /** The boot and the owned staging volumes of each connected node at its last check. */
  readonly #checked = new Map<NodeId, string>();

  constructor(context: ControllerContext, input: StagingCleanupControllerInput) {
    // An operation can start and fail between two regular checks.
    super(context, {
      name: "volume-staging-cleanup",
      wakeOn: ({ kind }) => kind === "volumeTransfer" || kind === "volumeBackup" || kind === "volumeReplica",
    });
    this.#input = input;
  }

  protected override reconcile(): NextRunMs {
    const { queue, worldOf } = this.context;
    const { state, presence } = worldOf(queue.state);
    for (const id of this.#checked.keys()) if (presence.get(id) !== "ready") this.#checked.delete(id);
    for (const node of state.node.values()) {
      if (presence.get(node.id) !== "ready" || !this.#input.hasOperations(node)) continue;
      const key = [state.nodeStatus.get(node.id)?.bootId, ...ownedStagingNames(state, node.id)].join();
      if (this.#checked.get(node.id) !== key) this.jobs.run(node.id, () => this.#cleanUp(node, key));
    }
    return CHECK_INTERVAL_MS;
  }

  async #cleanUp(node: Node, key: string): Promise<Retry | undefined> {
    const { queue } = this.context;
    const { hosts } = this.#input;
    try {
      for (const name of await hosts.listStaging(node)) {
        if (ownedStagingNames(queue.state, node.id).includes(name) || !(await hosts.removeStaging(node, name)))
          continue;
        const changeSet = new ChangeSet();
        changeSet.event({
          type: "node.staging_removed",
          subject: { kind: "node", id: node.id, name: node.name },
          message: `deleted the Docker volume ${name} on ${node.name}: it held the partial data of an unfinished copy`,
        });
        await queue.commit(() => changeSet.finish(undefined));
      }
      this.#checked.set(node.id, key);
      return undefined;
    } catch (error) {
      return { reason: `cannot delete the partial data of unfinished copies on ${node.name}: ${reasonOf(error)}` };
    }
  }
}
