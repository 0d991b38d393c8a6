// Deletes staging volumes (temporary volumes for incoming data) that no operation uses ("owns") any more. They are left
// behind if the coordinator or a node fails during a move, an import, a restore or a replica sync. A node is checked
// when it connects, and when an operation on it starts or ends. Volumes that cannot be deleted immediately are recorded
// as "leftovers", so that users can see them.

import { reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import { ChangeSet } from "#core/commands/base/change-set.ts";
import { stagingLeftoversOnNode, recordStagingLeftovers } from "#core/commands/volumes/staging-leftovers.ts";
import { stagingNamesWithData, ownedStagingNames } from "#core/facts/volumes/staging-volumes.ts";
import { hasOutdatedAgent } from "#core/model/features.ts";
import type { Node } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { Retry } from "../controllers/work-queue.ts";
import type { VolumeClient } from "./clients/volume-client.ts";

/** Other controllers delete their own staging volumes at once, so this one need not be fast. */
const CHECK_INTERVAL_MS = 5_000;

export type StagingCleanupControllerInput = {
  readonly client: Pick<VolumeClient, "listStaging" | "removeStaging">;
};

export class StagingCleanupController extends Controller {
  readonly #input: StagingCleanupControllerInput;
  /**
   * For each connected node, a fingerprint from its last check: the boot ID, the number of `checkAgain` calls, and the
   * names of the staging volumes in use. The node is checked again when its fingerprint changes.
   */
  readonly #lastCheckFingerprints = new Map<NodeId, string>();
  /** The staging volumes that operations have used on each node, until they are deleted or recorded as leftovers. */
  readonly #trackedNames = new Map<NodeId, readonly string[]>();
  readonly #requestedCheckCounts = new Map<NodeId, number>();

  constructor(context: ControllerContext, input: StagingCleanupControllerInput) {
    // Also run whenever an operation changes. The periodic checks alone would miss an operation that starts and fails
    // between two of them.
    super(context, {
      name: "volume-staging-cleanup",
      wakeOn: ({ kind }) => kind === "volumeTransfer" || kind === "volumeBackup" || kind === "volumeReplica",
    });
    this.#input = input;
  }

  /**
   * Requests another check of the node. The upload of an import has no record, and a restore can outlive its own, so
   * both can write a staging volume after the last check.
   */
  checkAgain(nodeId: NodeId): void {
    this.#requestedCheckCounts.set(nodeId, (this.#requestedCheckCounts.get(nodeId) ?? 0) + 1);
  }

  protected override reconcile(): NextRunMs {
    const { queue, worldOf } = this.context;
    const { state, presence } = worldOf(queue.state);
    for (const id of this.#lastCheckFingerprints.keys())
      if (presence.get(id) !== "ready") this.#lastCheckFingerprints.delete(id);
    for (const node of state.node.values()) {
      if (hasOutdatedAgent(state, node.id)) continue;
      const orphanedNames = this.#trackAndFindOrphans(state, node.id);
      const fingerprint = [
        state.nodeStatus.get(node.id)?.bootId,
        this.#requestedCheckCounts.get(node.id),
        ...ownedStagingNames(state, node.id),
      ].join();
      if (presence.get(node.id) !== "ready") {
        if (orphanedNames.length > 0)
          this.jobs.run(`record ${node.id}`, () => this.#addLeftovers(node.id, orphanedNames));
      } else if (
        this.#lastCheckFingerprints.get(node.id) !== fingerprint ||
        orphanedNames.length + stagingLeftoversOnNode(state, node.id).length > 0
      )
        this.jobs.run(node.id, () => this.#cleanUp(node, fingerprint, orphanedNames));
    }
    return CHECK_INTERVAL_MS;
  }

  /**
   * Adds the staging volumes that are in use now to `#trackedNames`. Returns the tracked names whose operation has
   * ended. `ownedStagingNames` lists the names that operations may use. `stagingNamesWithData` lists only those that can
   * hold data now: after a complete sync, a replica has no staging volume.
   */
  #trackAndFindOrphans(state: State, nodeId: NodeId): readonly string[] {
    const ownedNames = ownedStagingNames(state, nodeId);
    const orphanedNames = this.#trackedNames.get(nodeId)?.filter((name) => !ownedNames.includes(name)) ?? [];
    this.#trackedNames.set(nodeId, [...orphanedNames, ...stagingNamesWithData(state, nodeId)]);
    return orphanedNames;
  }

  #untrack(nodeId: NodeId, names: readonly string[]): void {
    this.#trackedNames.set(nodeId, this.#trackedNames.get(nodeId)?.filter((name) => !names.includes(name)) ?? []);
  }

  /** Adds these names to the node's leftovers. */
  async #addLeftovers(nodeId: NodeId, names: readonly string[], failure?: string): Promise<undefined> {
    const { queue, clock } = this.context;
    await queue.commit((state) => {
      const recorded = stagingLeftoversOnNode(state, nodeId);
      const leftovers = [...new Set([...recorded.map(({ name }) => name), ...names])].map((name) => {
        const sinceMs = recorded.find((leftover) => leftover.name === name)?.sinceMs ?? clock.nowMs();
        return { nodeId, name, sinceMs, ...(failure === undefined ? {} : { failure }) };
      });
      return recordStagingLeftovers(state, nodeId, leftovers);
    });
    this.#untrack(nodeId, names);
  }

  async #cleanUp(node: Node, fingerprint: string, orphanedNames: readonly string[]): Promise<Retry | undefined> {
    const { queue } = this.context;
    const { client } = this.#input;
    const isUnowned = (name: string): boolean => !ownedStagingNames(queue.state, node.id).includes(name);
    let remainingNames = orphanedNames;
    try {
      const names = await client.listStaging(node);
      for (const [index, name] of names.entries()) {
        remainingNames = names.slice(index).filter(isUnowned);
        if (!isUnowned(name) || !(await client.removeStaging(node, name))) continue;
        const changeSet = new ChangeSet();
        changeSet.addEvent({
          type: "node.staging_removed",
          subject: { kind: "node", id: node.id, name: node.name },
          message: `deleted the Docker volume ${name} on ${node.name}: it held the partial data of an interrupted copy`,
        });
        await queue.commit(() => changeSet.finish(undefined));
      }
      if (stagingLeftoversOnNode(queue.state, node.id).length > 0)
        await queue.commit((state) => recordStagingLeftovers(state, node.id, []));
      this.#untrack(node.id, orphanedNames);
      this.#lastCheckFingerprints.set(node.id, fingerprint);
      return undefined;
    } catch (error) {
      await this.#addLeftovers(node.id, remainingNames, reasonOf(error));
      return { reason: `cannot delete the partial data of interrupted copies on ${node.name}: ${reasonOf(error)}` };
    }
  }
}
