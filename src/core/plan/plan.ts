// The planner's entry point: computes the steps from the current state towards the desired state. Planning again after
// the steps were applied returns the remaining work, and eventually nothing. The result is deterministic, because
// services and their slots (replicas) are processed in a fixed order and IDs break ties. Pure.

import { compareText } from "../base/compare.ts";
import { asId, type IdSource, type NodeId, type ServiceId } from "../base/ids.ts";
import { runsBothVersions } from "../facts/services/rollouts.ts";
import { isServerlessFunction } from "../model/functions/function.ts";
import type { Service, ServiceVersion, Task } from "../model/records.ts";
import { desiredReplicas, isRunSkipped } from "../model/scale.ts";
import type { NextRunTime } from "../model/services/job.ts";
import type { Rollout } from "../model/services/rollout.ts";
import { isJobMode } from "../model/services/service-spec.ts";
import { versionKey, type World } from "../model/world.ts";
import { planJob } from "./jobs/job.ts";
import { isBrieflyInterrupted } from "./rollout/by-site.ts";
import { cancelUnsafeStops, keepWorkingTasks } from "./rollout/cancel-stops.ts";
import { planDeployments } from "./rollout/deployments.ts";
import { planFrontQuestions } from "./rollout/fronts.ts";
import { planRollout } from "./rollout/rollout.ts";
import {
  isCurrentRollout,
  stopSupersededTasks,
  planTaskSets,
  planWeights,
  type TaskSets,
  taskSetsOf,
} from "./rollout/task-sets.ts";
import { stopForDataRollback } from "./tasks/data-rollback.ts";
import { changedFolderPins } from "./tasks/folder-pins.ts";
import { changedImageVolumePins } from "./tasks/image-volume-pins.ts";
import { hostnamesToKeep } from "./tasks/kept-hostnames.ts";
import { dropFinishedMoves, dropStuckMoves, MoveBudget } from "./tasks/moves.ts";
import { PlanBuilder } from "./tasks/plan-builder.ts";
import { stopObsoletePreparedTasks } from "./tasks/prepared.ts";
import {
  releaseAddresses,
  pruneConfigs,
  pruneHistory,
  pruneOrphans,
  pruneSecrets,
  planRemovedService,
} from "./tasks/prune.ts";
import { planRouteChecks } from "./tasks/route-checks.ts";
import { planSlot } from "./tasks/slots.ts";
import type { Step } from "./tasks/step.ts";
import { ClusterView, type UpToDateUntil } from "./view/cluster-view.ts";
import { type EvaluatedTask, type ServiceSnapshot, type Slot, slotOf } from "./view/service-snapshot.ts";

export type Plan = {
  readonly steps: readonly Step[];
  /**
   * When to plan again if nothing changes, on the coordinator's wall clock. Undefined if only a change requires a new
   * plan.
   */
  readonly wakeAtMs: number | undefined;
  /** Services that are up to date. */
  readonly upToDate: readonly UpToDateService[];
};

export type UpToDateService = UpToDateUntil & { readonly id: ServiceId };

export type PlanScope = {
  /**
   * Whether this many steps are enough for one plan. It is asked before each service. The steps of one service are
   * never split, so that each plan is self-contained.
   */
  readonly isFull?: (stepCount: number) => boolean;
  /** Whether an earlier plan found the service up to date and that result still holds. Such a service is skipped. */
  readonly isUpToDate?: (id: string) => boolean;
  /** Is told of a service for which planning throws. The plan then leaves that service out. Default: the plan throws. */
  readonly onServiceError?: (service: Service, error: unknown) => void;
};

/** Returns the next steps. Apply all of them in order, then plan again. */
export function plan(
  world: World,
  nowMs: number,
  newId: IdSource,
  nextRunTime: NextRunTime,
  scope: PlanScope = {},
): Plan {
  const failedIds = new Set<string>();
  const isUpToDate = (id: string): boolean => failedIds.has(id) || scope.isUpToDate?.(id) === true;
  // The plan starts again after a failure, because the failed service may have reserved resources or volumes.
  for (;;) {
    const result = planServices(world, nowMs, newId, nextRunTime, { ...scope, isUpToDate });
    if ("steps" in result) return result;
    if (scope.onServiceError === undefined) throw result.error;
    scope.onServiceError(result.service, result.error);
    failedIds.add(result.service.id);
  }
}

function planServices(
  world: World,
  nowMs: number,
  newId: IdSource,
  nextRunTime: NextRunTime,
  { isFull = () => false, isUpToDate = () => false }: PlanScope,
): Plan | { readonly service: Service; readonly error: unknown } {
  const view = new ClusterView(world, nowMs);
  const builder = new PlanBuilder(view, newId);
  const { steps } = builder;
  const upToDate: UpToDateService[] = [];
  // A removed service is never skipped, because all its tasks must be checked.
  const isSkipped = (id: string): boolean => isUpToDate(id) && world.state.service.has(id);
  const tasksByService = groupTasks(world, isSkipped);
  for (const id of serviceIdsToPlan(world, view, tasksByService, isSkipped)) {
    if (isFull(steps.length)) return { steps, wakeAtMs: view.wakeAtMs, upToDate };
    const service = world.state.service.get(id);
    const tasks = tasksByService.get(id) ?? [];
    if (service === undefined) {
      planRemovedService(builder, world.state, asId<"service">(id), view.evaluate(tasks));
      continue;
    }
    const stepCountBefore = steps.length;
    try {
      const upToDateUntil = view.trackDependencies(() => {
        const snapshot = view.snapshotOf(service, tasks);
        const pins = changedFolderPins(world.state, snapshot);
        const imagePins = changedImageVolumePins(world.state, snapshot);
        const names = hostnamesToKeep(world.state, snapshot, view.sidecarsOf(service));
        // The service's other steps follow in the next plan, whose placements see the pins.
        if (pins.length > 0) steps.push({ kind: "pinFolders", pins });
        else if (imagePins.length > 0) steps.push({ kind: "pinImageVolumes", pins: imagePins });
        else if (names.length > 0) steps.push({ kind: "keepHostnames", names });
        else planService(builder, snapshot, nextRunTime);
      });
      if (upToDateUntil !== undefined && steps.length === stepCountBefore)
        upToDate.push({ id: service.id, ...upToDateUntil });
    } catch (error) {
      return { service, error };
    }
  }
  pruneConfigs(builder, world.state);
  pruneSecrets(builder, world.state);
  if (steps.length === 0) dropStuckMoves(builder, world);
  if (steps.length === 0) planDeployments(builder, world.state);
  releaseAddresses(builder, world);
  return { steps, wakeAtMs: view.wakeAtMs, upToDate };
}

/** Groups the tasks by service, oldest first. The tasks of skipped services are left out. */
function groupTasks(world: World, isSkipped: (id: string) => boolean): ReadonlyMap<string, Task[]> {
  const groups = new Map<string, Task[]>();
  const skippedIds = new Set<string>();
  for (const task of world.state.task.values()) {
    const { serviceId } = task;
    const group = groups.get(serviceId);
    if (group !== undefined) group.push(task);
    else if (skippedIds.has(serviceId)) continue;
    else if (isSkipped(serviceId)) skippedIds.add(serviceId);
    else groups.set(serviceId, [task]);
  }
  for (const group of groups.values()) group.sort((a, b) => a.createdAtMs - b.createdAtMs || compareText(a.id, b.id));
  return groups;
}

/**
 * Returns the IDs of existing services, highest priority first, followed by removed services that still have records.
 */
function serviceIdsToPlan(
  world: World,
  view: ClusterView,
  tasksByService: ReadonlyMap<string, unknown>,
  isSkipped: (id: string) => boolean,
): readonly string[] {
  const existingIds = [...world.state.service.values()]
    .filter(({ id }) => !isSkipped(id))
    .map((service) => ({ service, priority: priorityOf(world, service) }))
    .sort((a, b) => b.priority - a.priority || compareText(a.service.name, b.service.name))
    .map(({ service }) => service.id as string);
  const idsWithRecords = new Set<string>(tasksByService.keys());
  for (const { id, serviceId } of world.state.serviceVersion.values())
    if (!world.state.service.has(serviceId) && !view.isKeptForRollback(id)) idsWithRecords.add(serviceId);
  for (const id of [...world.state.rollout.keys(), ...world.state.job.keys()]) idsWithRecords.add(id);
  for (const run of world.state.run.values()) idsWithRecords.add(run.serviceId);
  return [...existingIds, ...[...idsWithRecords].filter((id) => !world.state.service.has(id)).sort()];
}

function priorityOf({ state }: World, { id, version }: Service): number {
  return state.serviceVersion.get(versionKey(id, version))?.spec.template.placement.priority ?? 0;
}

function planService(builder: PlanBuilder, snapshot: ServiceSnapshot, nextRunTime: NextRunTime): void {
  const { service, rollout, tasks } = snapshot;
  if (isJobMode(service.mode)) return planJob(builder, snapshot, nextRunTime);
  if (builder.view.waitsForDataRollback(snapshot)) return stopForDataRollback(builder, snapshot);
  const stepCountBefore = builder.steps.length;
  const slotSets = slotsOf(builder.view, snapshot);
  const countedSlots = slotSets.currentSlots.filter((slot) => countsForRollout(builder.view, snapshot, slot));
  if (cancelUnsafeStops(builder, snapshot, countedSlots) || keepWorkingTasks(builder, countedSlots)) return;
  for (const task of tasks) {
    builder.finishDeregistration(task);
    builder.setStopGeneration(task);
  }
  pruneOrphans(builder, tasks);
  if (stopObsoletePreparedTasks(builder, snapshot) || dropFinishedMoves(builder, snapshot)) return;
  if (rollout !== undefined && !isCurrentRollout(snapshot)) {
    planSupersedingRollout(builder, snapshot, rollout);
    return;
  }
  const taskSets = taskSetsOf(snapshot, slotSets.oldSlots, countedSlots);
  fillSlots(builder, snapshot, slotSets.slots, taskSets);
  for (const slot of slotSets.slots) pruneHistory(builder, slot.ended);
  stopSurplusTasks(builder, snapshot, slotSets);
  planWeights(builder, snapshot);
  builder.steps.push(...planRouteChecks(builder.view, snapshot));
  if (tasks.some(({ record, isActive }) => isActive && record.frontQuestion)) planFrontQuestions(builder, snapshot);
  // A rollout advances only if nothing else was planned, because new steps become visible only in the next pass.
  if (builder.steps.length === stepCountBefore) planRollout(builder, snapshot, countedSlots, taskSets);
}

/** Keeps one task in each slot, or one of each version while two versions run side by side. */
function fillSlots(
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
function planSupersedingRollout(builder: PlanBuilder, snapshot: ServiceSnapshot, rollout: Rollout): void {
  if (runsBothVersions(rollout)) stopSupersededTasks(builder, snapshot, rollout);
  planRollout(builder, snapshot, [], undefined);
}

type SlotSets = {
  readonly slots: readonly Slot[];
  /** Slots of the current version. */
  readonly currentSlots: readonly Slot[];
  /** Slots of the previous version. They differ from the current slots only while two versions run side by side. */
  readonly oldSlots: readonly Slot[];
};

function slotsOf(view: ClusterView, snapshot: ServiceSnapshot): SlotSets {
  const { service, version, tasks } = snapshot;
  const replicas = service.stopped === true || isRunSkipped(service) ? 0 : desiredReplicas(service);
  if (replicas !== undefined) {
    const bySlot = Map.groupBy(tasks, ({ record }) => record.slot);
    const slots = Array.from({ length: replicas }, (_, index) => slotOf(index + 1, bySlot.get(index + 1) ?? []));
    return { slots, currentSlots: slots, oldSlots: slots };
  }
  const byNode = Map.groupBy(tasks, ({ record }) => record.boundNodeId ?? record.nodeId);
  const currentNodes = new Set(view.eligibleNodes(version, tasks));
  const previousVersion = previousVersionStillRunning(snapshot);
  const oldNodes = previousVersion === undefined ? currentNodes : new Set(view.eligibleNodes(previousVersion, tasks));
  const slots = [...currentNodes.union(oldNodes)].sort().map((id) => slotOf(0, byNode.get(id) ?? [], id));
  const isIn = (ids: ReadonlySet<NodeId>) => (slot: Slot) =>
    slot.boundNodeId !== undefined && ids.has(slot.boundNodeId);
  return { slots, currentSlots: slots.filter(isIn(currentNodes)), oldSlots: slots.filter(isIn(oldNodes)) };
}

/** Returns the previous version while its tasks run alongside the new ones. */
function previousVersionStillRunning({ rollout, versionOf }: ServiceSnapshot): ServiceVersion | undefined {
  return runsBothVersions(rollout) && rollout.fromVersion !== undefined ? versionOf(rollout.fromVersion) : undefined;
}

/** Stops tasks in slots beyond the number of replicas, and on nodes that are no longer eligible for their version. */
function stopSurplusTasks(builder: PlanBuilder, snapshot: ServiceSnapshot, { currentSlots, oldSlots }: SlotSets): void {
  const { service, tasks } = snapshot;
  const keysOf = (slots: readonly Slot[]) =>
    new Set<string | number>(slots.map((slot) => slot.boundNodeId ?? slot.slot));
  const [currentKeys, oldKeys] = [keysOf(currentSlots), keysOf(oldSlots)];
  const keyOf = ({ record }: EvaluatedTask): string | number | undefined =>
    service.mode.kind === "global" ? (record.boundNodeId ?? record.nodeId) : record.slot;
  const surplusTasks = tasks.filter((task) => !(task.isCurrent ? currentKeys : oldKeys).has(keyOf(task) ?? -1));
  const cause = service.stopped === true ? "service_stopped" : undefined;
  for (const task of surplusTasks)
    if (task.isActive) builder.stopGracefully(task, surplusReason(builder.view, service, task), cause);
  pruneHistory(
    builder,
    surplusTasks.filter(({ hasEnded }) => hasEnded),
    // A stopped or skipped service keeps its containers, so that their logs stay readable.
    service.stopped === true || isRunSkipped(service) ? Infinity : historyLimitWhileIdle(snapshot),
  );
}

/**
 * Returns how many ended tasks to keep for a serverless function that is scaled down while idle. Keeping them leaves
 * their logs readable, and leaves the function's code bundle on their nodes for the next request.
 */
function historyLimitWhileIdle({ service: { idleReplicas, mode, version }, versionOf }: ServiceSnapshot): number {
  if (idleReplicas === undefined || mode.kind !== "replicated") return 0;
  const container = versionOf(version)?.spec.template.container;
  return container !== undefined && isServerlessFunction(container) ? mode.replicas - idleReplicas : 0;
}

function surplusReason(view: ClusterView, service: Service, { record }: EvaluatedTask): string {
  if (service.stopped === true) return "its service was stopped";
  if (isRunSkipped(service))
    return service.isRollback
      ? "its service was rolled back"
      : "it has completed, and its volumes or its node have gone";
  if (service.idleReplicas !== undefined) return "its service is idle: it had no connections";
  if (service.mode.kind === "replicated") return `scaled to ${service.mode.replicas}`;
  const node = view.node(record.nodeId);
  if (node === undefined) return "its node was removed";
  if (node.confirmedDeadAtMs !== undefined) return `${node.name} is confirmed dead`;
  return node.availability === "drain"
    ? `${node.name} is draining`
    : `${node.name} does not meet the placement rules any more`;
}

/**
 * Whether a rollout waits for this slot. The rollout of a global service skips nodes that are lost or whose engine is
 * down. Every rollout skips the slots on edge nodes that are offline, however long their lease is. A
 * replica with a task on trial is never skipped, because another replica would then get a second canary. A short outage
 * does not end a site's turn.
 */
function countsForRollout(view: ClusterView, { rollout, version }: ServiceSnapshot, slot: Slot): boolean {
  const { boundNodeId: id, active } = slot;
  if (version.spec.update.bySite === true && isBrieflyInterrupted(view, slot)) return true;
  if (id !== undefined) return !view.isLost(id) && !view.isOfflineEdgeNode(id) && view.isEngineUp(id);
  if (runsBothVersions(rollout) && active.some(({ isCurrent }) => isCurrent)) return true;
  const nodeIds = active.flatMap(({ record }) => record.nodeId ?? []);
  return nodeIds.length === 0 || !nodeIds.every((nodeId) => view.isOfflineEdgeNode(nodeId));
}
