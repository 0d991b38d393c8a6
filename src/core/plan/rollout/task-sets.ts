// Plans the old and the new task of each slot (replica) separately while two versions run side by side (canary or
// blue-green). Decides the number of new tasks, their load-balancing weights, and what happens when a newer change
// arrives. In the "trial" phase the new tasks are tested. In the "switched" phase they get all traffic, and the old
// tasks are kept for a rollback. Pure.

import { runsBothVersions, isPausedByFailure, phaseOf, trialSlotCount } from "../../facts/services/rollouts.ts";
import type { Rollout } from "../../model/services/rollout.ts";
import { DEFAULT_DRAIN_MS, DEFAULT_STOP_GRACE_MS } from "../../model/services/service-spec.ts";
import type { UpdatePolicy } from "../../model/services/update-policy.ts";
import { MoveBudget, reasonToMove } from "../tasks/moves.ts";
import type { PlanBuilder } from "../tasks/plan-builder.ts";
import { planSlot } from "../tasks/slots.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import { type EvaluatedTask, isHealthyOrCompleted, type ServiceSnapshot, type Slot } from "../view/service-snapshot.ts";

/** The slots of a rollout, grouped by progress. */
export type SlotProgress = {
  /** Slots that have a healthy task of the current template and no task of another template. */
  readonly done: readonly Slot[];
  /** Slots whose task of the current template failed. The rollout does not wait for them. */
  readonly failed: readonly Slot[];
  /** How many of the failed slots failed in this rollout, within the allowed failure ratio. */
  readonly toleratedFailures: number;
  /** Slots that have only tasks of an older template, or whose last task had an older template. */
  readonly outdated: readonly Slot[];
  /** Slots whose old task runs while its replacement is prepared. */
  readonly preparing: readonly Slot[];
  /** Slots that are being updated. */
  readonly updating: readonly Slot[];
};

export type TaskSets = {
  /** Every slot, with only its old tasks. */
  readonly oldSlots: readonly Slot[];
  /** The slots that should have a new task, with only their new tasks. */
  readonly newSlots: readonly Slot[];
  /** New tasks in the other slots. They are stopped. */
  readonly surplus: readonly EvaluatedTask[];
};

/** Whether the rollout is for the current version, and not for an earlier change. `forceUpdateCount` counts forced updates. */
export function isCurrentRollout({ service, rollout }: ServiceSnapshot): boolean {
  return rollout?.toVersion === service.version && rollout.forceUpdateCount === service.forceUpdateCount;
}

/**
 * Splits the slots into old and new tasks. Returns undefined unless two versions run side by side. `oldSlots` are the
 * slots of the old version, and `awaitedSlots` are those that the rollout waits for.
 */
export function taskSetsOf(
  snapshot: ServiceSnapshot,
  oldSlots: readonly Slot[],
  awaitedSlots: readonly Slot[],
): TaskSets | undefined {
  const { rollout, version } = snapshot;
  if (!runsBothVersions(rollout) || !isCurrentRollout(snapshot)) return undefined;
  const isNewTask = ({ isCurrent }: EvaluatedTask): boolean => isCurrent;
  const hasNewTask = (slot: Slot): boolean => slot.active.some(isNewTask);
  const { strategy } = version.spec.update;
  const newTaskCount =
    phaseOf(rollout) === "switched" ? awaitedSlots.length : trialSlotCount(strategy, awaitedSlots.length);
  // Slots that already have a new task keep it.
  const chosenSlots = new Set(
    [...awaitedSlots.filter(hasNewTask), ...awaitedSlots.filter((slot) => !hasNewTask(slot))].slice(0, newTaskCount),
  );
  return {
    oldSlots: oldSlots.map((slot) => filterSlot(slot, (task) => !isNewTask(task))),
    newSlots: awaitedSlots.filter((slot) => chosenSlots.has(slot)).map((slot) => filterSlot(slot, isNewTask)),
    surplus: awaitedSlots.filter((slot) => !chosenSlots.has(slot)).flatMap((slot) => slot.active.filter(isNewTask)),
  };
}

function filterSlot(slot: Slot, predicate: (task: EvaluatedTask) => boolean): Slot {
  const { active, terminating, ended } = slot;
  return {
    ...slot,
    active: active.filter(predicate),
    terminating: terminating.filter(predicate),
    ended: ended.filter(predicate),
  };
}

/** Keeps the old and new tasks running for as long as the rollout needs them. */
export function planTaskSets(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  rollout: Rollout,
  taskSets: TaskSets,
): void {
  const isSwitched = phaseOf(rollout) === "switched";
  const hasPreviousVersion = rollout.fromVersion !== undefined && snapshot.versionOf(rollout.fromVersion) !== undefined;
  const taskSet = { isNewVersion: true, weight: isSwitched ? FULL_WEIGHT : trialWeight(snapshot.version.spec.update) };
  const budgets = {
    oldTasks: new MoveBudget(builder.view, snapshot, taskSets.oldSlots),
    newTasks: new MoveBudget(builder.view, snapshot, taskSets.newSlots),
  };
  for (const task of taskSets.surplus) builder.stopGracefully(task, "the trial needs fewer tasks");
  for (const slot of taskSets.oldSlots) {
    // Old tasks are not replaced if they are kept only for a rollback, or if their version was deleted.
    if (isSwitched || !hasPreviousVersion) stopWithoutReplacement(builder, slot);
    else
      planSlot(builder, { ...snapshot, taskSet: { isNewVersion: false, weight: FULL_WEIGHT } }, slot, budgets.oldTasks);
  }
  for (const slot of taskSets.newSlots) {
    if (isPausedByFailure(rollout)) stopWithoutReplacement(builder, slot);
    else planSlot(builder, { ...snapshot, taskSet }, slot, budgets.newTasks);
  }
}

/** Stops tasks that must leave their node or have no attempts left, without replacing them. */
function stopWithoutReplacement(builder: PlanBuilder, slot: Slot): void {
  for (const task of slot.active) {
    const moveReason = reasonToMove(builder.view, task);
    if (task.isOnDeadNode) builder.stopGracefully(task, "its node is gone");
    else if (task.hasExhaustedRetries) builder.stopGracefully(task, "it has no attempts left");
    else if (moveReason !== undefined && !task.isOnLostNode) builder.stopGracefully(task, moveReason);
  }
}

/** Returns the slots that have a healthy or completed task. */
export function healthyOrCompletedSlots(slots: readonly Slot[]): readonly Slot[] {
  return slots.filter((slot) => slot.active.some(isHealthyOrCompleted));
}

/** Corrects the load-balancing weights of tasks. */
export function planWeights(builder: PlanBuilder, snapshot: ServiceSnapshot): void {
  const tasksWithWrongWeight = snapshot.tasks.filter(
    (task) => task.isActive && weightOf(snapshot, task) !== task.record.weight,
  );
  for (const [weight, tasks] of Map.groupBy(tasksWithWrongWeight, (task) => weightOf(snapshot, task)))
    builder.steps.push({ kind: "setWeight", taskIds: tasks.map(({ record }) => record.id), weight });
}

function weightOf({ rollout, version }: ServiceSnapshot, { isCurrent }: EvaluatedTask): number {
  if (!runsBothVersions(rollout)) return FULL_WEIGHT;
  if (phaseOf(rollout) === "switched") return isCurrent ? FULL_WEIGHT : 0;
  return isCurrent ? trialWeight(version.spec.update) : FULL_WEIGHT;
}

function trialWeight({ strategy }: UpdatePolicy): number {
  if (strategy === undefined) return FULL_WEIGHT;
  return strategy.kind === "canary" ? strategy.weight : 0;
}

const FULL_WEIGHT = 100;

/**
 * Stops tasks when a newer change supersedes the rollout: the new tasks during a trial, or the old tasks after the
 * blue-green switch. Tasks that the newer change needs are kept.
 */
export function stopSupersededTasks(builder: PlanBuilder, snapshot: ServiceSnapshot, rollout: Rollout): void {
  if (continuesUnderNewerChange(snapshot, rollout)) return;
  const { tasks, versionOf } = snapshot;
  const rolloutTemplateHash = versionOf(rollout.toVersion)?.templateHash;
  const isNewTask = ({ record }: EvaluatedTask): boolean =>
    record.forceUpdateCount >= rollout.forceUpdateCount &&
    versionOf(record.specVersion)?.templateHash === rolloutTemplateHash;
  const activeTasks = tasks.filter(({ isActive }) => isActive);
  if (phaseOf(rollout) === "trial") {
    for (const task of activeTasks)
      if (isNewTask(task) && !task.isCurrent)
        builder.stopGracefully(task, `version ${rollout.toVersion} is not on trial any more`, "trial_ended");
    return;
  }
  for (const task of activeTasks) {
    if (isNewTask(task) || task.isCurrent) continue;
    builder.stopGracefully(task, `version ${task.record.specVersion} is no longer a rollback target`, "trial_ended");
  }
}

/** Whether the newer change needs the same tasks, so that the rollout continues in its "trial" or "switched" phase. */
export function continuesUnderNewerChange({ service, version, versionOf }: ServiceSnapshot, rollout: Rollout): boolean {
  const hasSameTemplate = versionOf(rollout.toVersion)?.templateHash === version.templateHash;
  if (!hasSameTemplate || service.forceUpdateCount !== rollout.forceUpdateCount || service.isRollback) return false;
  // A failed trial starts again.
  return phaseOf(rollout) === "switched" || (phaseOf(rollout) === "trial" && !isPausedByFailure(rollout));
}

/** The default times for open connections and for the stop signal, and some more. */
const MAX_WAIT_FOR_OLD_TASKS_MS = DEFAULT_DRAIN_MS + 2 * DEFAULT_STOP_GRACE_MS;

/** Whether all new tasks are healthy, and an old one is still stopping. That counts only for a limited time. */
export function waitsForOldTasks(view: ClusterView, { tasks }: ServiceSnapshot, rollout: Rollout): boolean {
  const isStopping = tasks.some(
    (task) => task.isTerminating && !task.isCurrent && !task.isOnLostNode && view.isResponding(task),
  );
  return isStopping && !view.isDue((rollout.convergedAtMs ?? 0) + MAX_WAIT_FOR_OLD_TASKS_MS);
}
