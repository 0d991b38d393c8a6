// Decides which slots (replicas) a rollout updates next, and how: start-first, stop-first, in place, or not yet because
// the new task does not fit. A replacement is prepared (its container is created but not started) before the old task
// stops. The plan respects the parallelism and keeps enough tasks healthy. Pure.

import type { NodeId } from "../../base/ids.ts";
import { servesWithErrors } from "../../facts/services/served-ports.ts";
import { awaitsStartOrder } from "../../facts/services/tasks.ts";
import type { Rollout } from "../../model/services/rollout.ts";
import type { UpdatePolicy } from "../../model/services/update-policy.ts";
import type { Allocation } from "../../place/place.ts";
import type { PlanBuilder } from "../tasks/plan-builder.ts";
import { isReadyToStart, mayBePrepared, mayBeRunning } from "../tasks/prepared.ts";
import { reasonToWait } from "../tasks/slots.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import type { EvaluatedTask, ServiceSnapshot, Slot } from "../view/service-snapshot.ts";
import { outdatedSlotsOfCurrentSite } from "./by-site.ts";
import { orderOf } from "./order.ts";
import { resizableTask, resizeInPlace } from "./resize.ts";
import type { SlotProgress } from "./task-sets.ts";

/**
 * Starts as many slot updates as the policy allows now, and prepares the tasks of the next batch. If
 * `mayStartBatch` is false, tasks are only prepared. Returns true if any update started.
 */
export function planBatch(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  policy: UpdatePolicy,
  progress: SlotProgress,
  mayStartBatch = true,
): boolean {
  const { preparing, failed } = progress;
  const outdated = policy.bySite === true ? outdatedSlotsOfCurrentSite(builder.view, progress) : progress.outdated;
  const pendingCount = outdated.length + preparing.length + failed.length;
  const allowedUpdates = policy.parallelism === 0 ? pendingCount : policy.parallelism - progress.updating.length;
  const budget = new BatchBudget(mayStartBatch ? allowedUpdates : 0, stoppableCount(builder.view, policy, progress));
  for (const slot of unhealthyFirst([...preparing, ...failed]))
    if (slot.active.some(isReadyToStart) && budget.tryConsume(hasHealthyTask(slot)))
      stopOutdatedTasks(builder, snapshot, slot);
  let remainingPreparations = policy.parallelism === 0 ? pendingCount : policy.parallelism - preparing.length;
  for (const slot of unhealthyFirst(outdated)) {
    if (budget.isExhausted && remainingPreparations <= 0) break;
    const action = nextAction(builder.view, snapshot, slot);
    if (action.kind === "prepare") {
      if (remainingPreparations <= 0) break;
      prepareReplacement(builder, snapshot, slot, action);
      remainingPreparations -= 1;
    } else if (!budget.tryConsume(action.kind === "stop-first" && hasHealthyTask(slot))) remainingPreparations -= 1;
    else if (action.kind === "resize") resizeInPlace(builder, snapshot, action.task);
    else replaceTask(builder, snapshot, slot, action);
  }
  return budget.hasStartedUpdate;
}

/** Counts how many slots may be updated now, and how many healthy tasks may be stopped for that. */
class BatchBudget {
  #remainingUpdates: number;
  #remainingStops: number;
  hasStartedUpdate = false;

  constructor(updates: number, stops: number) {
    this.#remainingUpdates = updates;
    this.#remainingStops = stops;
  }

  get isExhausted(): boolean {
    return this.#remainingUpdates <= 0;
  }

  /** Consumes the budget for one slot. Returns false if the slot must wait. */
  tryConsume(stopsHealthy: boolean): boolean {
    if (this.isExhausted || (stopsHealthy && this.#remainingStops <= 0)) return false;
    this.#remainingUpdates -= 1;
    if (stopsHealthy) this.#remainingStops -= 1;
    this.hasStartedUpdate = true;
    return true;
  }
}

/**
 * Handles new tasks that wait because no node had room while the old task was running. Nothing happens unless the new
 * task would fit without the old one. It starts first if both fit by now, as after more nodes have connected. Otherwise
 * it is prepared if possible, or else the old task is stopped. Returns true if any step was added.
 */
export function makeRoomForNewTasks(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  policy: UpdatePolicy,
  progress: SlotProgress,
): boolean {
  const { view } = builder;
  const stepCountBefore = builder.steps.length;
  let remainingStops = stoppableCount(view, policy, progress);
  for (const slot of progress.updating) {
    const { active, boundNodeId } = slot;
    const replacement = active.find(({ record, isCurrent }) => record.nodeId === undefined && isCurrent);
    const oldTask = active.find(({ record, isOnLostNode }) => record.nodeId !== undefined && !isOnLostNode);
    if (replacement === undefined || oldTask === undefined || oldTask.isCurrent) continue;
    const { specVersion } = replacement.record;
    const allocation = view.simulatePlacement(snapshot.service, specVersion, {
      slot: slot.slot,
      boundNodeId,
      replacedTask: oldTask,
    });
    if (allocation === undefined) continue;
    if (orderOf(view, snapshot, slot, oldTask).kind === "start-first")
      builder.placeWaitingTask(snapshot, replacement, new Set());
    else if (mayBePrepared(replacement.template, oldTask))
      builder.prepareWaitingTask(snapshot, replacement, allocation, oldTask.record);
    else if (!hasHealthyTask({ active }) || remainingStops-- > 0)
      builder.stopForReplacement(snapshot, oldTask, `updated to version ${specVersion}`, "update");
  }
  return builder.steps.length > stepCountBefore;
}

/**
 * Returns how many healthy tasks may be stopped now. Failed slots within the allowed failure ratio count as healthy,
 * because otherwise the rollout would stall. Tasks on a silent node do not, because their host may be dead.
 */
export function stoppableCount(view: ClusterView, policy: UpdatePolicy, progress: SlotProgress): number {
  const { done, failed, toleratedFailures: tolerated, outdated, preparing, updating } = progress;
  const slotCount = done.length + failed.length + outdated.length + preparing.length + updating.length;
  if (policy.parallelism === 0) return slotCount;
  const healthyCount = [...outdated, ...preparing, ...updating].filter(hasHealthyTask).length;
  const silentCount = [...done, ...outdated, ...preparing, ...updating].filter(
    (slot) => hasHealthyTask(slot) && !slot.active.some((task) => task.isHealthy && view.isResponding(task)),
  ).length;
  return healthyCount + done.length + tolerated - silentCount - (slotCount - policy.parallelism);
}

function hasHealthyTask({ active }: Pick<Slot, "active">): boolean {
  return active.some(({ isHealthy }) => isHealthy);
}

function unhealthyFirst(slots: readonly Slot[]): readonly Slot[] {
  return [...slots.filter((slot) => !hasHealthyTask(slot)), ...slots.filter(hasHealthyTask)];
}

type Replacement = { readonly kind: "start-first" | "stop-first" | "wait"; readonly nodeId?: NodeId };

/** The next action for a slot with an outdated task. */
type SlotAction =
  | Replacement
  | { readonly kind: "prepare"; readonly allocation: Allocation; readonly oldTask: EvaluatedTask }
  | { readonly kind: "resize"; readonly task: EvaluatedTask };

function nextAction(view: ClusterView, snapshot: ServiceSnapshot, slot: Slot): SlotAction {
  const { service, version } = snapshot;
  const taskToResize = resizableTask(view, snapshot, slot);
  if (taskToResize !== undefined) return { kind: "resize", task: taskToResize };
  const oldTask = taskToReplace(slot);
  if (oldTask?.record.nodeId === undefined) return { kind: "stop-first" };
  const { template } = version.spec;
  const target = { slot: slot.slot, boundNodeId: slot.boundNodeId };
  const order = orderOf(view, snapshot, slot, oldTask);
  if (order.kind === "start-first") return order;
  const allocation = view.simulatePlacement(service, version.version, { ...target, replacedTask: oldTask });
  if (allocation === undefined) return { kind: "wait" };
  return mayBePrepared(template, oldTask) ? { kind: "prepare", allocation, oldTask } : { kind: "stop-first" };
}

function prepareReplacement(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  { slot, boundNodeId }: Slot,
  { allocation, oldTask }: Extract<SlotAction, { kind: "prepare" }>,
): void {
  const { version } = snapshot.service;
  const input = { slot, boundNodeId, version, reason: updateReason(version, oldTask), replaces: oldTask.record.id };
  builder.prepareReplacement(snapshot, { ...input, cause: "update" }, allocation, oldTask.record);
}

/** Stops the outdated tasks of a slot whose replacement is prepared. */
function stopOutdatedTasks(builder: PlanBuilder, snapshot: ServiceSnapshot, { active }: Slot): void {
  for (const task of active)
    if (!task.isCurrent)
      builder.stopForReplacement(snapshot, task, `updated to version ${snapshot.service.version}`, "update");
}

function replaceTask(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  slot: Slot,
  { kind: order, nodeId }: Replacement,
): void {
  const { service, version } = snapshot;
  const { view } = builder;
  const oldTask = taskToReplace(slot) ?? slot.ended.at(-1);
  if (oldTask === undefined) return;
  if (nodeId !== undefined) view.freeMemory.expectTask(service.id, nodeId);
  builder.createTask(snapshot, {
    ...(nodeId && { targetNode: nodeId }),
    slot: slot.slot,
    version: service.version,
    reason: updateReason(service.version, oldTask),
    cause: "update",
    replaces: oldTask.record.id,
    boundNodeId: slot.boundNodeId,
    // An unplaced task does not need to stop, but its predecessor may still be terminating.
    waitReason:
      order === "stop-first" && mayBeRunning(oldTask)
        ? view.stopWaitReason(oldTask.record)
        : reasonToWait(view, slot.terminating, version.spec.template),
  });
  for (const task of slot.active)
    if (order === "stop-first" || task.record.nodeId === undefined)
      builder.stopForReplacement(snapshot, task, `updated to version ${service.version}`, "update");
}

/**
 * Returns the task to replace, preferring one that has a node. A newer, unplaced task may be left over from an earlier
 * update.
 */
function taskToReplace({ active }: Slot): EvaluatedTask | undefined {
  return active.findLast(({ record }) => record.nodeId !== undefined) ?? active.at(-1);
}

function updateReason(version: number, { record, status, isResizeRefused }: EvaluatedTask): string {
  if (isResizeRefused) return `updates from version ${record.resize?.fromVersion}: ${status?.reason}`;
  return record.specVersion === version ? "restarted by force" : `updates from version ${record.specVersion}`;
}

/** Groups the slots by progress. */
export function slotProgress(rollout: Rollout, slots: readonly Slot[]): SlotProgress {
  const done: Slot[] = [];
  const failed: Slot[] = [];
  const outdated: Slot[] = [];
  const preparing: Slot[] = [];
  const updating: Slot[] = [];
  for (const slot of slots) {
    const currentTasks = slot.active.filter(({ isCurrent }) => isCurrent);
    const hasHealthyOrCompletedTask = currentTasks.some(
      (task) => (task.isHealthy && !task.isResizing && !servesWithErrors(task.record)) || task.isCompleted,
    );
    const isStoppingOutdated = slot.terminating.some(({ isCurrent }) => !isCurrent);
    // The slot's last task has an older template, and there is no new task yet.
    const isLastOutdated = activeOrLastEndedTasks(slot).at(-1)?.isCurrent === false;
    if (hasHealthyOrCompletedTask && currentTasks.length === slot.active.length) done.push(slot);
    else if (currentTasks.length === 0 && !isStoppingOutdated && isLastOutdated) outdated.push(slot);
    else if (activeOrLastEndedTasks(slot).some(isFailedCurrentTask)) failed.push(slot);
    else if (isBeingPrepared(slot)) preparing.push(slot);
    else updating.push(slot);
  }
  const failedInThisRollout = (slot: Slot): boolean =>
    activeOrLastEndedTasks(slot).some(({ record }) => rollout.failedTaskIds.includes(record.id));
  return { done, failed, toleratedFailures: failed.filter(failedInThisRollout).length, outdated, preparing, updating };
}

/**
 * Whether a replacement is being prepared in the slot. That ends with the order to start it. A prepared task from an
 * earlier update counts as an old task.
 */
function isBeingPrepared({ active }: Slot): boolean {
  const hasPreparedTask = active.some(({ record, isCurrent }) => isCurrent && awaitsStartOrder(record));
  return hasPreparedTask && active.some(({ isCurrent }) => !isCurrent);
}

/**
 * Whether the task has the current template and has failed. Failures to create a prepared task's container no longer
 * count once it exists, because the task cannot become healthy before its slot is updated.
 */
function isFailedCurrentTask(task: EvaluatedTask): boolean {
  return task.isCurrent && !task.isResizing && task.hasFailed && !isReadyToStart(task);
}

/** Returns the active tasks of a slot or, if there are none, the last one that ended. */
function activeOrLastEndedTasks(slot: Slot): readonly EvaluatedTask[] {
  return slot.active.length > 0 ? slot.active : slot.ended.slice(-1);
}
