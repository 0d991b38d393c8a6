// Caches which services the planner can skip. A service can be skipped if its last plan was empty and the inputs of
// that plan have not changed since. A needless plan is cheap, but a wrongly skipped plan leaves work undone. The cache
// is therefore cleared after any change with unknown effects. Every service is also rechecked periodically.

import { deepEqual } from "#core/base/canonical.ts";
import type { NodeId } from "#core/base/ids.ts";
import { mainServiceOf } from "#core/facts/services/sidecars.ts";
import type { Change, NodeStatus, Task } from "#core/model/records.ts";
import type { Presence, State, World } from "#core/model/world.ts";
import type { UpToDateService } from "#core/plan/plan.ts";

/** Maximum age of a cache entry (boot clock). This bounds the delay if the cache misses a change. */
const RECHECK_AFTER_MS = 30_000;
/** Maximum number of services that one plan rechecks. With a hundred tasks each, this takes a few milliseconds. */
const RECHECK_BATCH_SIZE = 20;

export class UpToDateServices {
  /** Keyed by service ID, least recently planned first. */
  readonly #upToDate = new Map<string, UpToDateService & { readonly plannedAtBootMs: number }>();
  /** Services whose plan depended on the rest of the cluster. Any change invalidates them. */
  readonly #clusterDependentIds = new Set<string>();
  /** Maps task IDs to service IDs, because task statuses and task deletions carry no service ID. */
  readonly #serviceIdByTask = new Map<string, string>();
  readonly #nodeStatuses: Map<string, NodeStatus>;
  #presence: ReadonlyMap<NodeId, Presence> = new Map();
  #failoverSuspended = false;
  #shuttingDown: ReadonlySet<NodeId> = new Set();

  constructor(state: State) {
    this.#nodeStatuses = new Map(state.nodeStatus);
    for (const task of state.task.values()) this.#serviceIdByTask.set(task.id, task.serviceId);
  }

  /**
   * Invalidates entries after changes in node presence (reachability). Then returns a function that says whether the
   * planner can skip a service.
   */
  skipPredicate(world: World, nowMs: number): (id: string) => boolean {
    const { failoverSuspended, shuttingDown = new Set() } = world;
    if (failoverSuspended !== this.#failoverSuspended || shuttingDown.symmetricDifference(this.#shuttingDown).size > 0)
      this.clear();
    if (world.presence !== this.#presence) this.#invalidateNodes(changedNodes(this.#presence, world.presence));
    this.#presence = world.presence;
    this.#failoverSuspended = failoverSuspended;
    this.#shuttingDown = shuttingDown;
    return (id) => {
      const entry = this.#upToDate.get(id);
      return entry !== undefined && !isWakeUpDue(entry.wakeAtMs, nowMs);
    };
  }

  /**
   * Evicts the oldest entries, so that those services are planned now. Returns the IDs of the evicted services that are
   * expected to have an empty plan. `nowMs` is the wall clock, and `bootMs` is the time since boot.
   */
  evictOverdue(nowMs: number, bootMs: number): readonly string[] {
    const rechecked: UpToDateService[] = [];
    for (const entry of this.#upToDate.values()) {
      if (!isRecheckOverdue(entry, bootMs) || rechecked.length === RECHECK_BATCH_SIZE) break;
      rechecked.push(entry);
    }
    for (const { id } of rechecked) this.#upToDate.delete(id);
    const expectsEmptyPlan = ({ dependsOnlyOnItself, wakeAtMs }: UpToDateService): boolean =>
      dependsOnlyOnItself && !isWakeUpDue(wakeAtMs, nowMs);
    return rechecked.filter(expectsEmptyPlan).map(({ id }) => id);
  }

  /** True if any service is still overdue for its periodic recheck. */
  hasOverdueServices(bootMs: number): boolean {
    const [first] = this.#upToDate.values();
    return first !== undefined && isRecheckOverdue(first, bootMs);
  }

  /** Adds the services that a plan found up to date. Call it before tracking any change made after that plan. */
  add(entries: readonly UpToDateService[], bootMs: number): void {
    for (const entry of entries) {
      this.#upToDate.delete(entry.id);
      this.#upToDate.set(entry.id, { ...entry, plannedAtBootMs: bootMs });
      if (entry.dependsOnlyOnItself) this.#clusterDependentIds.delete(entry.id);
      else this.#clusterDependentIds.add(entry.id);
    }
  }

  /** The earliest time at which a cached service must be planned again, or undefined if none has a wake-up time. */
  get nextWakeAtMs(): number | undefined {
    let nextMs = Number.POSITIVE_INFINITY;
    for (const { wakeAtMs } of this.#upToDate.values())
      if (wakeAtMs !== undefined && wakeAtMs < nextMs) nextMs = wakeAtMs;
    return Number.isFinite(nextMs) ? nextMs : undefined;
  }

  /** Clears the cache, so that all services are planned again. */
  clear(): void {
    this.#upToDate.clear();
    this.#clusterDependentIds.clear();
  }

  /** Invalidates the services that depend on cluster-wide data, such as the routes that nodes have applied. */
  invalidateClusterDependent(): void {
    for (const id of this.#clusterDependentIds) this.#upToDate.delete(id);
    this.#clusterDependentIds.clear();
  }

  /**
   * Invalidates the entries that these changes affect. Call it for every change that the planner sees, even if the
   * change is not committed yet.
   */
  trackChanges(changes: readonly Change[]): void {
    if (changes.length > 0) this.invalidateClusterDependent();
    for (const change of changes) {
      const id = change.op === "put" ? change.record.id : change.id;
      switch (change.kind) {
        case "task":
          this.#trackTask(id, change.op === "put" ? change.record : undefined);
          break;
        case "taskStatus":
          if (change.op === "put" && !this.#serviceIdByTask.has(id)) this.clear();
          this.#upToDate.delete(this.#serviceIdByTask.get(id) ?? "");
          break;
        case "service":
        case "rollout":
        case "job":
          this.#upToDate.delete(id);
          break;
        case "serviceVersion":
        case "run":
          // A new sidecar (a service that shares another service's network) can make the tasks of that other service
          // move.
          if (
            change.op === "put" &&
            change.kind === "serviceVersion" &&
            mainServiceOf(change.record.spec.template) !== undefined
          )
            this.clear();
          // These keys start with the service ID.
          this.#upToDate.delete(id.split("/")[0] ?? "");
          break;
        case "nodeStatus":
          this.#trackNodeStatus(id, change.op === "put" ? change.record : undefined);
          break;
        // Only cluster-wide plans can depend on these records, and those plans were invalidated above.
        case "deployment":
        case "volumePin":
        case "volumeReplica":
        case "image":
        case "quarantinedAddress":
        case "configFile":
        case "userToken":
        case "registryLogin":
        case "issuerKey":
        case "clusterKey":
          break;
        default:
          this.clear();
      }
    }
  }

  /** Stacks fall asleep and wake all day, and no plan depends on that. */
  #trackNodeStatus(id: string, status: NodeStatus | undefined): void {
    const [before, after] = [this.#nodeStatuses.get(id), status].map((one) => one && { ...one, sleepingStacks: [] });
    if (!deepEqual(before, after)) this.clear();
    if (status === undefined) this.#nodeStatuses.delete(id);
    else this.#nodeStatuses.set(id, status);
  }

  #trackTask(id: string, task: Task | undefined): void {
    this.#upToDate.delete(this.#serviceIdByTask.get(id) ?? "");
    if (task === undefined) return void this.#serviceIdByTask.delete(id);
    this.#upToDate.delete(task.serviceId);
    this.#serviceIdByTask.set(id, task.serviceId);
  }

  /** Invalidates the services that depend on nodes whose presence has changed. */
  #invalidateNodes(ids: readonly NodeId[]): void {
    this.invalidateClusterDependent();
    for (const { id, nodes } of this.#upToDate.values())
      if (ids.some((changed) => nodes.has(changed))) this.#upToDate.delete(id);
  }
}

/** Whether the wake-up time that a service's last plan requested has come. */
function isWakeUpDue(wakeAtMs: number | undefined, nowMs: number): boolean {
  return wakeAtMs !== undefined && wakeAtMs <= nowMs;
}

/** Whether a cache entry is old enough for the periodic recheck. */
function isRecheckOverdue({ plannedAtBootMs }: { readonly plannedAtBootMs: number }, bootMs: number): boolean {
  return bootMs - plannedAtBootMs >= RECHECK_AFTER_MS;
}

function changedNodes(before: ReadonlyMap<NodeId, Presence>, after: ReadonlyMap<NodeId, Presence>): readonly NodeId[] {
  const ids = new Set([...before.keys(), ...after.keys()]);
  return [...ids].filter((id) => before.get(id) !== after.get(id));
}
