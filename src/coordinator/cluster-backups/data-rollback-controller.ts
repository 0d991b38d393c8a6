// Carries out the rollbacks of data. It restores the backup beside the data and fetches the images while the stack runs,
// and exchanges the data once the planner has stopped the stack. Each step can be repeated.

import { clusterBackupOf } from "#core/backups/cluster/entries.ts";
import { DavitError, kindOf, reasonOf } from "#core/base/errors.ts";
import type { CommandContext, Update } from "#core/commands/base/command.ts";
import {
  beginStop,
  failRollback,
  findObstacle,
  imagesToFetch,
  nextStage,
} from "#core/commands/stacks/data-rollback-stages.ts";
import { keptNameOf, recordItem, recordSwaps, swapActionOf } from "#core/commands/stacks/data-rollback-swap.ts";
import { dataRollbacksOf, isUnfinished } from "#core/facts/cluster/data-rollbacks.ts";
import { describeItem } from "#core/facts/cluster/rebuild.ts";
import { stagingIdOf } from "#core/facts/volumes/staging-volumes.ts";
import type { DataRollback, RollbackItem } from "#core/model/cluster/data-rollback.ts";
import type { Node } from "#core/model/records.ts";
import { nextLineage } from "#core/model/volumes/data-history.ts";
import { stagingName } from "#core/model/volumes/staging-volume.ts";
import { incomingFolderOf } from "#core/protocol/cluster-backup-calls.ts";
import type { ActivateResponse } from "#core/protocol/volume-store-calls.ts";
import { forEachConcurrently } from "#images/streams.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { RetryPolicy, Slot } from "../controllers/work-queue.ts";
import { type ClusterKeys, clusterRepositoryNode, clusterTargetOf } from "../volumes/backup-targets.ts";
import type { VolumeStoreClient } from "../volumes/clients/volume-store-client.ts";
import { type NodeSlots, slotsFor } from "../volumes/node-slots.ts";
import type { ClusterBackupClient } from "./client.ts";

const CHECK_INTERVAL_MS = 1_000;
/** Enough for an agent or the coordinator to restart. */
const MAX_NODE_WAIT_MS = 60_000;
/** An exchange has no such policy: the stack has stopped by then, and so it is never given up. */
const PREPARATION_POLICY: RetryPolicy = {
  permanentErrors: ["conflict", "no_space", "no_space_for_both"],
  maxAttempts: 3,
};
const RESTORES_AT_ONCE = 4;

export type DataRollbackInput = ClusterKeys & {
  readonly client: ClusterBackupClient;
  readonly slots: NodeSlots;
  readonly store: Pick<VolumeStoreClient, "prepareImage" | "swapInStagedData">;
  readonly commandContext: () => CommandContext;
};

export class DataRollbackController extends Controller {
  readonly #input: DataRollbackInput;
  /** Since when each preparation has waited for a node. */
  readonly #waitingSinceMs = new Map<string, number>();

  constructor(context: ControllerContext, input: DataRollbackInput) {
    super(context, { name: "data-rollbacks", wakeOn: "any change", retryMs: CHECK_INTERVAL_MS, slots: input.slots });
    this.#input = input;
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, clock, worldOf } = this.context;
    const rollbacks = dataRollbacksOf(queue.state).filter(isUnfinished);
    for (const id of this.#waitingSinceMs.keys()) if (!this.#isPreparing(id)) this.#waitingSinceMs.delete(id);
    for (const rollback of rollbacks) {
      if (rollback.stage === "preparing") this.#startPreparation(rollback);
      if (rollback.stage === "swapping") {
        for (const item of rollback.items) this.#startSwap(rollback, item);
        await this.#commitIfNeeded(recordSwaps(rollback, worldOf, clock.nowMs()));
      }
      await this.#commitIfNeeded(nextStage(rollback, worldOf, clock.nowMs()));
    }
    return rollbacks.length === 0 ? undefined : CHECK_INTERVAL_MS;
  }

  #isPreparing(id: string): boolean {
    return dataRollbacksOf(this.context.queue.state).some((one) => one.id === id && one.stage === "preparing");
  }

  async #commitIfNeeded(update: Update): Promise<void> {
    const { queue } = this.context;
    if (update(queue.state).changes.length > 0) await queue.commit(update);
  }

  #startPreparation(rollback: DataRollback): void {
    const { queue, clock, worldOf } = this.context;
    const { id } = rollback;
    const obstacle = findObstacle(worldOf(queue.state), rollback);
    if (obstacle === undefined) {
      this.#waitingSinceMs.delete(id);
      this.jobs.run(id, ({ signal }) => this.#prepare(rollback, signal), {
        isWanted: () => this.#isPreparing(id),
        policy: PREPARATION_POLICY,
        onFailure: async ({ reason, isLast }) => isLast && (await this.#fail(rollback, reason)),
      });
      return;
    }
    const waitedMs = clock.bootMs() - this.#waitingSinceMs.getOrInsert(id, clock.bootMs());
    if (obstacle.kind === "wait" && waitedMs < MAX_NODE_WAIT_MS) return;
    this.jobs.cancel(id);
    this.jobs.run(id, () => this.#fail(rollback, obstacle.reason));
  }

  async #prepare(rollback: DataRollback, cancellation: AbortSignal): Promise<undefined> {
    const { queue, worldOf } = this.context;
    const { store, slots, commandContext } = this.#input;
    const failure = new AbortController();
    const signal = AbortSignal.any([cancellation, failure.signal]);
    const images = imagesToFetch(queue.state, rollback).map(async ({ nodeId, request }) => {
      await store.prepareImage(this.#nodeOf(nodeId), request);
    });
    const data = forEachConcurrently(rollback.items, RESTORES_AT_ONCE, (item) =>
      slots.whenFree(this.#slotsOf(rollback, item), signal, () => this.#fetch(rollback, item, signal)),
    );
    try {
      await Promise.all([data, ...images]);
    } catch (error) {
      failure.abort();
      await data.catch(() => undefined);
      throw error;
    }
    await queue.commit(beginStop(rollback, worldOf, commandContext()));
  }

  #slotsOf({ stack }: DataRollback, { nodeId }: RollbackItem): readonly Slot[] {
    const { state } = this.context.queue;
    const backup = clusterBackupOf(state);
    return slotsFor(state, "restores", stack, [state.node.get(nodeId), backup && clusterRepositoryNode(state, backup)]);
  }

  /** Another controller deletes the staging volumes. A node that is away keeps its folder until the next attempt. */
  async #fail(rollback: DataRollback, reason: string): Promise<undefined> {
    const { queue, clock, worldOf } = this.context;
    for (const { kind, nodeId, source } of rollback.items)
      if (kind === "host_folder" && worldOf(queue.state).presence.get(nodeId) === "ready")
        await this.#input.client.clearIncomingFolder(this.#nodeOf(nodeId), source).catch(() => undefined);
    await queue.commit(failRollback(rollback, reason, clock.nowMs()));
  }

  async #fetch({ backupAtMs }: DataRollback, item: RollbackItem, signal?: AbortSignal): Promise<void> {
    const { state } = this.context.queue;
    const { client } = this.#input;
    const { kind, name, source, snapshot, isOfFolder } = item;
    const [backup, node] = [clusterBackupOf(state), this.#nodeOf(item.nodeId)];
    if (backup === undefined) throw new DavitError("conflict", "the cluster is no longer backed up");
    const target = clusterTargetOf({ ...this.#input, state }, backup, node, name);
    const { run } = await client.open({ ...target, volumeId: stagingIdOf(item), ...(signal && { signal }) });
    try {
      if (kind !== "host_folder") {
        const bytes = item.bytes ?? (await run("measureSnapshot", { snapshot }));
        await run("restoreSnapshot", {
          volume: source,
          snapshot: { id: snapshot, atMs: backupAtMs, bytes },
          ...(isOfFolder && { isOfFolder }),
        });
        return;
      }
      const obstacle = await client.clearIncomingFolder(node, source);
      if (obstacle !== undefined) throw new DavitError("conflict", `${obstacle}, so davit cannot set it aside`);
      if ((await run("restoreInPlace", { source: incomingFolderOf(source), snapshot, labels: {} })) === "occupied")
        throw new DavitError("unavailable", `something else writes to ${incomingFolderOf(source)}`);
    } catch (error) {
      const { code = "unavailable", kind: errorKind } = error instanceof DavitError ? error : {};
      throw new DavitError(code, `cannot restore ${describeItem(item)}: ${reasonOf(error)}`, {
        kind: errorKind,
        cause: error,
      });
    }
  }

  #startSwap(rollback: DataRollback, item: RollbackItem): void {
    const { queue, worldOf } = this.context;
    const action = swapActionOf(worldOf(queue.state), rollback, item);
    if (action !== "fetch" && action !== "swap") return;
    const advance = async (): Promise<undefined> => {
      if (action === "fetch") await this.#fetch(rollback, item);
      const result =
        action === "fetch" ? { state: "staged" as const } : { state: "swapped" as const, ...(await this.#swap(item)) };
      await queue.commit(recordItem(rollback, item, result));
    };
    this.jobs.run(item.id, advance, {
      slots: this.#slotsOf(rollback, item),
      // The stack is stopped.
      isUrgent: true,
      onFailure: ({ error, reason }) => {
        const state = kindOf(error) === "staged_data_missing" ? "pending" : item.state;
        return queue.commit(recordItem(rollback, item, { state, failure: reason }));
      },
    });
  }

  #swap(item: RollbackItem): Promise<ActivateResponse> {
    const { client, store } = this.#input;
    const { kind, source, id } = item;
    const [node, keepAs] = [this.#nodeOf(item.nodeId), keptNameOf(item)];
    if (kind === "host_folder") return client.swapFolder(node, { source, keepAs });
    return store.swapInStagedData(node, {
      volume: source,
      labels: {},
      staging: stagingName("incoming", stagingIdOf(item)),
      content: { kind: "new", lineage: nextLineage(id) },
      operationId: id,
      keepAs,
      existingData: "known",
    });
  }

  #nodeOf(id: string): Node {
    const node = this.context.queue.state.node.get(id);
    if (node === undefined) throw new DavitError("conflict", "a node was removed");
    return node;
  }
}
