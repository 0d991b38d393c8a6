// Keeps the coordinator's volume records consistent with the data on the nodes. Each node stores a history with its
// copy of a volume's data, and the history shows whether that copy is current. This controller reads each node's
// inventory (its volumes and their histories) and updates the records. After a change such as a move, the controller
// also writes each copy's new role, such as "primary", to its history. Tasks have to wait for this controller only if
// the coordinator was restored from a backup.

import { reasonOf } from "#core/base/errors.ts";
import type { IdSource, NodeId } from "#core/base/ids.ts";
import { pollIntervalMsOf } from "#core/facts/nodes/sites.ts";
import type { Node } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";
import type { AssignRoleRequest } from "#core/protocol/volume-store-calls.ts";
import { reconcileInventories } from "#core/volume-history/reconcile-inventories.ts";
import {
  type Inventories,
  type Inventory,
  inventoryCacheKeys,
  withoutRecreatedVolumes,
} from "#core/volumes/inventory.ts";
import { pendingRoleAssignments } from "#core/volumes/pending-roles.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { Retry } from "../controllers/work-queue.ts";
import type { VolumeStoreClient } from "./clients/volume-store-client.ts";

/** How often the controller checks whether a node must be queried, for example because it has just connected. */
const CHECK_INTERVAL_MS = 1_000;
/** How often a node of the main site is asked, to notice volumes that were deleted outside davit. */
const REFRESH_INTERVAL_MS = 30_000;

export type VolumeInventoryControllerInput = {
  readonly store: Pick<VolumeStoreClient, "list" | "assignRole">;
  readonly createIdGenerator: () => IdSource;
};

/**
 * `cacheKey` comes from `inventoryCacheKeys`. It changes when the state suggests that the node's volumes have changed, and
 * the cached inventory is then invalid.
 */
type CachedInventory = {
  readonly cacheKey: string | undefined;
  readonly requestedAtBootMs: number;
  readonly inventory: Inventory;
};

export class VolumeInventoryController extends Controller {
  readonly #input: VolumeInventoryControllerInput;
  readonly #cachedInventories = new Map<NodeId, CachedInventory>();
  /**
   * The state's revision when it was last compared with the nodes' inventories. Undefined if an inventory has changed
   * since.
   */
  #syncedRevision: number | undefined;

  constructor(context: ControllerContext, input: VolumeInventoryControllerInput) {
    super(context, {
      name: "volume-inventory",
      wakeOn: ({ kind }) => kind === "volumePin" || kind === "volumeReplica",
    });
    this.#input = input;
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, clock, worldOf } = this.context;
    const { volume, restoreWait, unreportedHost, removedVolume } = queue.state;
    if ([volume, restoreWait, unreportedHost, removedVolume].every(({ size }) => size === 0)) return CHECK_INTERVAL_MS;
    const { presence } = worldOf(queue.state);
    for (const id of this.#cachedInventories.keys())
      if (presence.get(id) !== "ready") this.#cachedInventories.delete(id);
    const keys = inventoryCacheKeys(queue.state);
    for (const node of queue.state.node.values()) {
      const cached = this.#cachedInventories.get(node.id);
      const isDue =
        cached === undefined ||
        cached.cacheKey !== keys.get(node.id) ||
        clock.bootMs() - cached.requestedAtBootMs >= pollIntervalMsOf(node, REFRESH_INTERVAL_MS);
      if (isDue && presence.get(node.id) === "ready")
        this.jobs.run(node.id, () => this.#read(node, keys.get(node.id)), "read");
    }
    if (this.#syncedRevision !== queue.revision) await this.#syncWithInventories();
    return CHECK_INTERVAL_MS;
  }

  async #syncWithInventories(): Promise<void> {
    const { queue, clock } = this.context;
    const reconcileCommand = (state: State): ReturnType<typeof reconcileInventories> =>
      reconcileInventories(state, this.#validInventories(state), {
        nowMs: clock.nowMs(),
        newId: this.#input.createIdGenerator(),
      });
    if (reconcileCommand(queue.state).changes.length > 0) {
      await queue.commit(reconcileCommand);
      return this.wake();
    }
    this.#syncedRevision = queue.revision;
    const inventories = this.#validInventories(queue.state);
    for (const node of queue.state.node.values()) {
      const requests = pendingRoleAssignments(queue.state, inventories, node.id);
      if (requests.length > 0) this.jobs.run(node.id, () => this.#assignRoles(node, requests), "assign");
    }
  }

  /** Returns the inventories that are still valid for this state. */
  #validInventories(state: State): Inventories {
    const keys = inventoryCacheKeys(state);
    const valid = [...this.#cachedInventories].filter(([id, { cacheKey }]) => cacheKey === keys.get(id));
    return new Map(valid.map(([id, { inventory }]) => [id, withoutRecreatedVolumes(state, id, inventory)]));
  }

  async #read(node: Node, cacheKey: string | undefined): Promise<Retry | undefined> {
    const requestedAtBootMs = this.context.clock.bootMs();
    return await this.#call(node, "cannot list the volumes of a node", async () => {
      this.#cachedInventories.set(node.id, {
        cacheKey,
        requestedAtBootMs,
        inventory: await this.#input.store.list(node),
      });
    });
  }

  async #assignRoles(node: Node, requests: readonly AssignRoleRequest[]): Promise<Retry | undefined> {
    return await this.#call(node, "cannot record the history of a volume", async () => {
      for (const request of requests) await this.#input.store.assignRole(node, request);
      this.#cachedInventories.delete(node.id);
    });
  }

  async #call(node: Node, failureMessage: string, call: () => Promise<void>): Promise<Retry | undefined> {
    try {
      await call();
      return undefined;
    } catch (error) {
      const reason = reasonOf(error);
      this.#cachedInventories.delete(node.id);
      this.context.log.warn(failureMessage, { node: node.name, reason });
      return { reason };
    } finally {
      this.#syncedRevision = undefined;
    }
  }
}
