// Asks the nodes which volumes and host folders are the directory of a database server. It keeps the answers in memory:
// for `davit status`, and for a user who adds a replica while the database's node is down. It also lets the further
// replicas on a new volume start, unless the first one has made a database there.

import { reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import { outcomeOf, unchanged } from "#core/commands/base/command.ts";
import { hasWritten, setFirstReplicaOnly } from "#core/commands/services/first-replica.ts";
import { pollIntervalMsOf } from "#core/facts/nodes/sites.ts";
import {
  type CommonData,
  commonDataOf,
  describeDatabase,
  mostTasksOf,
  placeKeyOf,
} from "#core/facts/volumes/shared-data.ts";
import type { Change, Node, Service } from "#core/model/records.ts";
import type { DataPlace, FoundDatabase } from "#core/model/volumes/database-files.ts";
import type { State } from "#core/model/world.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { VolumeStoreClient } from "./clients/volume-store-client.ts";

const TICK_MS = 10_000;
/** A folder seldom becomes a database long after its task has started. That matters sooner if several tasks have it. */
const INTERVAL_MS = { shared: 30_000, single: 600_000 };

type FindDatabases = VolumeStoreClient["findDatabases"];

export class DatabaseController extends Controller {
  readonly #find: FindDatabases;
  /** By node and place. */
  readonly #found = new Map<string, FoundDatabase>();
  /** A node is asked again early if other tasks have become healthy. */
  readonly #lastPolls = new Map<NodeId, { readonly healthyIds: string; readonly atBootMs: number }>();

  constructor(context: ControllerContext, find: FindDatabases) {
    super(context, { name: "databases", wakeOn: (change) => isAboutFirstReplica(context.queue.state, change) });
    this.#find = find;
  }

  known(nodeId: NodeId, place: DataPlace): FoundDatabase | undefined {
    return this.#found.get(keyOf(nodeId, place));
  }

  /** Never rejects. The last answer of a node that gives none stays. */
  async refresh(data: readonly CommonData[]): Promise<void> {
    await Promise.all(this.#byReadyNode(data).map(([node, own]) => this.#ask(node, own)));
  }

  protected override reconcile(): NextRunMs {
    const { queue, clock } = this.context;
    const { state } = queue;
    const data = commonDataOf(state);
    const keys = new Set(data.flatMap(({ nodeIds, place }) => nodeIds.map((id) => keyOf(id, place))));
    for (const key of this.#found.keys()) if (!keys.has(key)) this.#found.delete(key);
    for (const id of this.#lastPolls.keys()) if (!state.node.has(id)) this.#lastPolls.delete(id);
    for (const service of state.service.values())
      if (service.firstReplicaOnly !== undefined) this.#followFirstReplica(service, data);
    for (const [node, own] of this.#byReadyNode(data)) {
      const healthyIds = own
        .flatMap(({ tasks }) => tasks)
        .flatMap(({ id, nodeId }) => (nodeId === node.id && state.taskStatus.get(id)?.healthy ? id : []))
        .join();
      const intervalMs = pollIntervalMsOf(
        node,
        INTERVAL_MS[own.some(({ tasks }) => tasks.length > 1) ? "shared" : "single"],
      );
      const last = this.#lastPolls.get(node.id);
      if (last?.healthyIds === healthyIds && clock.bootMs() - last.atBootMs < intervalMs) continue;
      this.jobs.run(node.id, async () => {
        this.#lastPolls.set(node.id, { healthyIds, atBootMs: clock.bootMs() });
        await this.#ask(node, own);
      });
    }
    return TICK_MS;
  }

  #followFirstReplica({ id, firstReplicaOnly }: Service, data: readonly CommonData[]): void {
    const { queue } = this.context;
    const shared = data.filter(
      ({ service, spec, place }) => service.id === id && place.kind === "volume" && mostTasksOf(spec) > 1,
    );
    const hasFirstRun = shared.some(({ tasks }) => tasks.some((task) => hasWritten(queue.state, task.id)));
    const nodes = this.#byReadyNode(shared);
    if (shared.length > 0 && (firstReplicaOnly?.database !== undefined || !hasFirstRun || nodes.length === 0)) return;
    this.jobs.run(id, async () => {
      const answers = await Promise.all(nodes.map(([node, own]) => this.#ask(node, own)));
      if (answers.includes(false)) throw new Error("cannot look into the volume of the first replica");
      const [database] = shared.flatMap((one) => describeDatabase(one, (...place) => this.known(...place)) ?? []);
      await queue.commit((state) => {
        const service = state.service.get(id);
        // A user may have agreed meanwhile.
        if (service?.firstReplicaOnly === undefined) return unchanged(undefined);
        return outcomeOf(undefined, setFirstReplicaOnly(service, database === undefined ? undefined : { database }));
      });
    });
  }

  #byReadyNode(data: readonly CommonData[]): readonly (readonly [Node, readonly CommonData[]])[] {
    const { state, presence } = this.context.worldOf(this.context.queue.state);
    const pairs = data.flatMap((one) => one.nodeIds.map((id) => ({ id, one })));
    return [...Map.groupBy(pairs, ({ id }) => id)].flatMap(([id, own]) => {
      const node = presence.get(id) === "ready" ? state.node.get(id) : undefined;
      return node === undefined ? [] : [[node, own.map(({ one }) => one)] as const];
    });
  }

  /** Returns whether the node has answered. */
  async #ask(node: Node, data: readonly CommonData[]): Promise<boolean> {
    const places = data.map(({ place }) => place);
    try {
      const answers = await this.#find(node, places);
      for (const [index, place] of places.entries()) {
        const found = answers[index];
        if (found) this.#found.set(keyOf(node.id, place), found);
        else this.#found.delete(keyOf(node.id, place));
      }
      return true;
    } catch (error) {
      this.context.log.debug("cannot look for databases", { node: node.name, reason: reasonOf(error) });
      return false;
    }
  }
}

function keyOf(nodeId: NodeId, place: DataPlace): string {
  return `${nodeId} ${placeKeyOf(place)}`;
}

function isAboutFirstReplica({ service, task }: State, change: Change): boolean {
  if (change.op !== "put") return false;
  if (change.kind === "service") return change.record.firstReplicaOnly !== undefined;
  return (
    change.kind === "taskStatus" &&
    service.get(task.get(change.record.id)?.serviceId ?? "")?.firstReplicaOnly !== undefined
  );
}
