// Which services need no new plan: an earlier one found nothing to do, and nothing that it depended on has changed since. To plan a service without need
// costs little; to leave one out wrongly would leave work undone. So a change of unknown effect makes all services be planned again, and each is
// planned again from time to time anyway.

import type { NodeId } from "../../core/model/ids.ts";
import type { Change, Task } from "../../core/model/records.ts";
import type { Presence, State, World } from "../../core/model/world.ts";
import type { Settled } from "../../core/plan/plan.ts";

/** A service is planned again after this time (boot time). If a change was overlooked, its work is late by that much at most. */
const RECHECK_AFTER_MS = 30_000;
/** The most services that one plan checks again: with a hundred tasks each that takes some milliseconds. */
const RECHECKED_AT_ONCE = 20;

export class UpToDateServices {
  /** By the service's id; those that were planned longest ago are first. */
  readonly #upToDate = new Map<string, Settled & { readonly sinceMs: number }>();
  /** Services whose plan depended on others: any change makes them be planned again. */
  readonly #clusterWide = new Set<string>();
  /** The service of each task: a status, and a task that is gone, do not say. */
  readonly #serviceOf = new Map<string, string>();
  #presence: ReadonlyMap<NodeId, Presence> = new Map();
  #failoverSuspended = false;
  #leaving: ReadonlySet<NodeId> = new Set();

  constructor(state: State) {
    for (const task of state.task.values()) this.#serviceOf.set(task.id, task.serviceId);
  }

  /** Which services a plan of this world need not look at. */
  of(world: World, nowMs: number): (id: string) => boolean {
    const { failoverSuspended, leaving = new Set() } = world;
    if (failoverSuspended !== this.#failoverSuspended || leaving.symmetricDifference(this.#leaving).size > 0)
      this.forget();
    if (world.presence !== this.#presence) this.#meet(differing(this.#presence, world.presence));
    this.#presence = world.presence;
    this.#failoverSuspended = failoverSuspended;
    this.#leaving = leaving;
    return (id) => {
      const settled = this.#upToDate.get(id);
      return settled !== undefined && !isDue(settled.wakeAtMs, nowMs);
    };
  }

  /** Removes the oldest, so that they are planned now. Returns those for which a plan finds nothing to do, unless a change was overlooked. */
  recheckOldest(nowMs: number, bootMs: number): readonly string[] {
    const rechecked: Settled[] = [];
    for (const one of this.#upToDate.values()) {
      if (!isOld(one, bootMs) || rechecked.length === RECHECKED_AT_ONCE) break;
      rechecked.push(one);
    }
    for (const { id } of rechecked) this.#upToDate.delete(id);
    const isQuiet = ({ isByItself, wakeAtMs }: Settled): boolean => isByItself && !isDue(wakeAtMs, nowMs);
    return rechecked.filter(isQuiet).map(({ id }) => id);
  }

  /** Whether more services are due than one plan checks again. */
  hasOldOnes(bootMs: number): boolean {
    const [first] = this.#upToDate.values();
    return first !== undefined && isOld(first, bootMs);
  }

  /** What a plan has found. Call it before any change that comes after that plan is followed. */
  add(found: readonly Settled[], bootMs: number): void {
    for (const one of found) {
      this.#upToDate.delete(one.id);
      this.#upToDate.set(one.id, { ...one, sinceMs: bootMs });
      if (one.isByItself) this.#clusterWide.delete(one.id);
      else this.#clusterWide.add(one.id);
    }
  }

  /** When the first of them must be looked at again; undefined: none by the passing of time. */
  get nextMs(): number | undefined {
    let nextMs = Number.POSITIVE_INFINITY;
    for (const { wakeAtMs } of this.#upToDate.values())
      if (wakeAtMs !== undefined && wakeAtMs < nextMs) nextMs = wakeAtMs;
    return Number.isFinite(nextMs) ? nextMs : undefined;
  }

  /** Everything is looked at again. */
  forget(): void {
    this.#upToDate.clear();
    this.#clusterWide.clear();
  }

  /** Something changed that belongs to no service, such as the routes that nodes have applied. */
  recheckClusterWide(): void {
    for (const id of this.#clusterWide) this.#upToDate.delete(id);
    this.#clusterWide.clear();
  }

  /** Call it with whatever changes the state that is planned on, committed or not. */
  follow(changes: readonly Change[]): void {
    if (changes.length > 0) this.recheckClusterWide();
    for (const change of changes) {
      const id = change.op === "put" ? change.record.id : change.id;
      switch (change.kind) {
        case "task":
          this.#followTask(id, change.op === "put" ? change.record : undefined);
          break;
        case "taskStatus":
          if (change.op === "put" && !this.#serviceOf.has(id)) this.forget();
          this.#upToDate.delete(this.#serviceOf.get(id) ?? "");
          break;
        case "service":
        case "rollout":
        case "job":
          this.#upToDate.delete(id);
          break;
        case "serviceVersion":
        case "run":
          // their keys begin with the service's
          this.#upToDate.delete(id.split("/")[0] ?? "");
          break;
        // no service asks for them without looking at what others have, or none at all
        case "volumePin":
        case "volumeCopy":
        case "image":
        case "freedAddress":
        case "configFile":
        case "userToken":
        case "registryLogin":
        case "issuerKey":
        case "clusterKey":
          break;
        default:
          this.forget();
      }
    }
  }

  #followTask(id: string, task: Task | undefined): void {
    this.#upToDate.delete(this.#serviceOf.get(id) ?? "");
    if (task === undefined) return void this.#serviceOf.delete(id);
    this.#upToDate.delete(task.serviceId);
    this.#serviceOf.set(id, task.serviceId);
  }

  /** The presence of these nodes changed. */
  #meet(ids: readonly NodeId[]): void {
    this.recheckClusterWide();
    for (const { id, nodes } of this.#upToDate.values())
      if (ids.some((changed) => nodes.has(changed))) this.#upToDate.delete(id);
  }
}

function isDue(wakeAtMs: number | undefined, nowMs: number): boolean {
  return wakeAtMs !== undefined && wakeAtMs <= nowMs;
}

function isOld({ sinceMs }: { readonly sinceMs: number }, bootMs: number): boolean {
  return bootMs - sinceMs >= RECHECK_AFTER_MS;
}

function differing(one: ReadonlyMap<NodeId, Presence>, other: ReadonlyMap<NodeId, Presence>): readonly NodeId[] {
  const ids = new Set([...one.keys(), ...other.keys()]);
  return [...ids].filter((id) => one.get(id) !== other.get(id));
}
