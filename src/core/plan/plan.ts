// The planner's entry point: computes the steps from the current state towards the desired state. Planning again after
// the steps were applied returns the remaining work, and eventually nothing. The result is deterministic, because
// services and slots are processed in a fixed order and IDs break ties. Pure.

import { isBeside } from "../facts/rollouts.ts";
import { isFunction } from "../model/function.ts";
import { asId, type IdSource, type NodeId, type ServiceId } from "../model/ids.ts";
import type { NextTick } from "../model/job.ts";
import type { Service, ServiceVersion, Task } from "../model/records.ts";
import type { Rollout } from "../model/rollout.ts";
import { wantedReplicas } from "../model/scale.ts";
import { isJobMode } from "../model/service-spec.ts";
import { versionKey, type World } from "../model/world.ts";
import { ClusterView, type Rest } from "./cluster-view.ts";
import { planJob } from "./jobs/job.ts";
import {
  releaseAddresses,
  pruneConfigs,
  pruneHistory,
  pruneOrphans,
  pruneSecrets,
  planRemovedService,
} from "./prune.ts";
import { dropMoves, dropStuckMoves, MoveBudget } from "./moves.ts";
import { PlanBuilder } from "./plan-builder.ts";
import { endUselessPreparations } from "./prepared.ts";
import { planRollout } from "./rollout/rollout.ts";
import {
  isCurrentRollout,
  planSuperseded,
  planTaskSets,
  planWeights,
  type TaskSets,
  taskSetsOf,
} from "./rollout/task-sets.ts";
import { type EvaluatedTask, type ServiceSnapshot, type Slot, slotOf } from "./service-snapshot.ts";
import { planSlot } from "./slots.ts";
import type { Step } from "./step.ts";

export type Plan = {
  readonly steps: readonly Step[];
  /**
   * When to plan again if nothing changes, on the coordinator's wall clock. Undefined if only a change requires a new
   * plan.
   */
  readonly wakeAtMs: number | undefined;
  /** Services that are up to date. */
  readonly settled: readonly Settled[];
};

export type Settled = Rest & { readonly id: ServiceId };

export type PlanScope = {
  /**
   * Planning stops after the service that reaches this number of steps. The steps of one service are never split, so
   * that each plan is self-contained.
   */
  readonly limit?: number;
  /** Identifies services that are still up to date since an earlier plan. They are skipped. */
  readonly isSettled?: (id: string) => boolean;
};

/** Returns the next steps. Apply all of them in order, then plan again. */
export function plan(
  world: World,
  nowMs: number,
  newId: IdSource,
  nextTick: NextTick,
  { limit = Number.POSITIVE_INFINITY, isSettled = () => false }: PlanScope = {},
): Plan {
  const view = new ClusterView(world, nowMs);
  const builder = new PlanBuilder(view, newId);
  const { steps } = builder;
  const settled: Settled[] = [];
  // A service that has since been removed is never skipped, because all its tasks must be checked.
  const isAtRest = (id: string): boolean => isSettled(id) && world.state.service.has(id);
  const tasksOf = groupTasks(world, isAtRest);
  for (const id of serviceIds(world, tasksOf, isAtRest)) {
    if (steps.length >= limit) return { steps, wakeAtMs: view.wakeAtMs, settled };
    const service = world.state.service.get(id);
    const tasks = tasksOf.get(id) ?? [];
    if (service === undefined) {
      planRemovedService(builder, world.state, asId<"service">(id), view.evaluate(tasks));
      continue;
    }
    const before = steps.length;
    const rest = view.restOf(() => planService(builder, view.snapshotOf(service, tasks), nextTick));
    if (rest !== undefined && steps.length === before) settled.push({ id: service.id, ...rest });
  }
  pruneConfigs(builder, world.state);
  pruneSecrets(builder, world.state);
  if (steps.length === 0) dropStuckMoves(builder, world);
  releaseAddresses(builder, world);
  return { steps, wakeAtMs: view.wakeAtMs, settled };
}

/** Groups the tasks of services that are not skipped by service, oldest first. */
function groupTasks(world: World, isAtRest: (id: string) => boolean): ReadonlyMap<string, Task[]> {
  const groups = new Map<string, Task[]>();
  const resting = new Set<string>();
  for (const task of world.state.task.values()) {
    const { serviceId } = task;
    const group = groups.get(serviceId);
    if (group !== undefined) group.push(task);
    else if (resting.has(serviceId)) continue;
    else if (isAtRest(serviceId)) resting.add(serviceId);
    else groups.set(serviceId, [task]);
  }
  for (const group of groups.values()) group.sort((a, b) => a.createdAtMs - b.createdAtMs || (a.id < b.id ? -1 : 1));
  return groups;
}

/**
 * Returns the IDs of existing services, highest priority first, followed by removed services that still have records.
 */
function serviceIds(
  world: World,
  tasksOf: ReadonlyMap<string, unknown>,
  isAtRest: (id: string) => boolean,
): readonly string[] {
  const named = [...world.state.service.values()]
    .filter(({ id }) => !isAtRest(id))
    .map((service) => ({ service, priority: priorityOf(world, service) }))
    .sort((a, b) => b.priority - a.priority || (a.service.name < b.service.name ? -1 : 1))
    .map(({ service }) => service.id as string);
  const traces = new Set<string>(tasksOf.keys());
  for (const version of world.state.serviceVersion.values()) traces.add(version.serviceId);
  for (const run of world.state.run.values()) traces.add(run.serviceId);
  return [...named, ...[...traces].filter((id) => !world.state.service.has(id)).sort()];
}

function priorityOf({ state }: World, { id, version }: Service): number {
  return state.serviceVersion.get(versionKey(id, version))?.spec.template.placement.priority ?? 0;
}

function planService(builder: PlanBuilder, snapshot: ServiceSnapshot, nextTick: NextTick): void {
  const { service, rollout, tasks } = snapshot;
  if (isJobMode(service.mode)) return planJob(builder, snapshot, nextTick);
  const before = builder.steps.length;
  for (const task of tasks) builder.finishWithdrawal(task);
  pruneOrphans(builder, tasks);
  if (endUselessPreparations(builder, snapshot) || dropMoves(builder, snapshot)) return;
  if (rollout !== undefined && !isCurrentRollout(snapshot)) {
    planTakeover(builder, snapshot, rollout);
    return;
  }
  const all = slotsOf(builder.view, snapshot);
  const counted = all.wanted.filter((slot) => isCounted(builder.view, slot));
  const taskSets = taskSetsOf(snapshot, all.old, counted);
  fill(builder, snapshot, all.slots, taskSets);
  for (const slot of all.slots) pruneHistory(builder, slot.ended);
  endExtras(builder, snapshot, all);
  planWeights(builder, snapshot);
  // A rollout advances only if nothing else was planned, because new steps become visible only in the next pass.
  if (builder.steps.length === before) planRollout(builder, snapshot, counted, taskSets);
}

/** Keeps one task in each slot, or one of each version while two versions run side by side. */
function fill(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  slots: readonly Slot[],
  taskSets: TaskSets | undefined,
): void {
  const { rollout } = snapshot;
  if (rollout !== undefined && taskSets !== undefined) {
    planTaskSets(builder, snapshot, rollout, taskSets);
    return;
  }
  const budget = new MoveBudget(builder.view, snapshot, slots);
  for (const slot of slots) planSlot(builder, snapshot, slot, budget);
}

/** Starts the rollout of a newer change that supersedes the current rollout. This happens before any other decision. */
function planTakeover(builder: PlanBuilder, snapshot: ServiceSnapshot, rollout: Rollout): void {
  if (isBeside(rollout)) planSuperseded(builder, snapshot, rollout);
  planRollout(builder, snapshot, [], undefined);
}

type Slots = {
  readonly slots: readonly Slot[];
  /** Slots of the current version. */
  readonly wanted: readonly Slot[];
  /** Slots of the previous version. They differ only while two versions run side by side. */
  readonly old: readonly Slot[];
};

function slotsOf(view: ClusterView, snapshot: ServiceSnapshot): Slots {
  const { service, version, tasks } = snapshot;
  const replicas = wantedReplicas(service);
  if (replicas !== undefined) {
    const bySlot = Map.groupBy(tasks, ({ record }) => record.slot);
    const slots = Array.from({ length: replicas }, (_, at) => slotOf(at + 1, bySlot.get(at + 1) ?? []));
    return { slots, wanted: slots, old: slots };
  }
  const byNode = Map.groupBy(tasks, ({ record }) => record.onlyNode ?? record.nodeId);
  const wanted = new Set(view.eligibleNodes(version, tasks));
  const before = versionBeside(snapshot);
  const old = before === undefined ? wanted : new Set(view.eligibleNodes(before, tasks));
  const slots = [...wanted.union(old)].sort().map((id) => slotOf(0, byNode.get(id) ?? [], id));
  const isIn = (ids: ReadonlySet<NodeId>) => (slot: Slot) => slot.onlyNode !== undefined && ids.has(slot.onlyNode);
  return { slots, wanted: slots.filter(isIn(wanted)), old: slots.filter(isIn(old)) };
}

/** Returns the previous version while its tasks run alongside the new ones. */
function versionBeside({ rollout, versionOf }: ServiceSnapshot): ServiceVersion | undefined {
  return isBeside(rollout) && rollout.fromVersion !== undefined ? versionOf(rollout.fromVersion) : undefined;
}

/** Stops tasks in slots beyond the number of replicas, and on nodes that are no longer eligible for their version. */
function endExtras(builder: PlanBuilder, snapshot: ServiceSnapshot, { wanted, old }: Slots): void {
  const { service, tasks } = snapshot;
  const keysOf = (slots: readonly Slot[]) => new Set<string | number>(slots.map((slot) => slot.onlyNode ?? slot.slot));
  const [kept, keptOfOld] = [keysOf(wanted), keysOf(old)];
  const keyOf = ({ record }: EvaluatedTask): string | number | undefined =>
    service.mode.kind === "global" ? (record.onlyNode ?? record.nodeId) : record.slot;
  const extras = tasks.filter((task) => !(task.isCurrent ? kept : keptOfOld).has(keyOf(task) ?? -1));
  for (const task of extras) if (task.isActive) builder.end(task, whyExtra(builder.view, service, task));
  pruneHistory(
    builder,
    extras.filter(({ hasEnded }) => hasEnded),
    keptWhileAsleep(snapshot),
  );
}

/**
 * Returns how many ended tasks to keep for a function that is scaled to zero. Keeping them leaves their logs readable
 * and the bundle on their nodes for the next request.
 */
function keptWhileAsleep({ service: { asleep, mode, version }, versionOf }: ServiceSnapshot): number {
  if (asleep === undefined || mode.kind !== "replicated") return 0;
  const container = versionOf(version)?.spec.template.container;
  return container !== undefined && isFunction(container) ? mode.replicas - asleep : 0;
}

function whyExtra(view: ClusterView, service: Service, { record }: EvaluatedTask): string {
  if (service.asleep !== undefined) return "its service is idle: it had no connections";
  if (service.mode.kind === "replicated") return `scaled to ${service.mode.replicas}`;
  const node = view.node(record.nodeId);
  if (node === undefined) return "its node was removed";
  if (node.confirmedDeadAtMs !== undefined) return `${node.name} is confirmed dead`;
  return node.availability === "drain"
    ? `${node.name} is draining`
    : `${node.name} does not meet the placement any more`;
}

/** A rollout of a global service does not wait for a lost node, nor for one whose engine is down. */
function isCounted(view: ClusterView, slot: Slot): boolean {
  return slot.onlyNode === undefined || (!view.isLost(slot.onlyNode) && view.hasEngine(slot.onlyNode));
}
