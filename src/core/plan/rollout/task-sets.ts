// Plans the old and the new task of each slot separately while two versions run side by side (canary or blue-green).
// Decides the number of new tasks, their load-balancing weights, and what happens when a newer change arrives. Pure.

import { isBeside, isHalted, phaseOf, trialCount } from "../../facts/rollouts.ts";
import type { Rollout } from "../../model/rollout.ts";
import type { UpdatePolicy } from "../../model/update-policy.ts";
import { MoveBudget, reasonToMove } from "../moves.ts";
import type { PlanBuilder } from "../plan-builder.ts";
import { type EvaluatedTask, isWorking, type ServiceSnapshot, type Slot } from "../service-snapshot.ts";
import { planSlot } from "../slots.ts";

export type TaskSets = {
  /** Every slot, with only its old tasks. */
  readonly old: readonly Slot[];
  /** The slots that should have a new task, with only their new tasks. */
  readonly fresh: readonly Slot[];
  /** New tasks in the other slots. They are stopped. */
  readonly surplus: readonly EvaluatedTask[];
};

/** Whether the rollout is for the current version, and not for an earlier change. */
export function isCurrentRollout({ service, rollout }: ServiceSnapshot): boolean {
  return rollout?.toVersion === service.version && rollout.force === service.force;
}

/**
 * Splits the slots into old and new tasks. Returns undefined unless two versions run side by side. `oldSlots` are the
 * slots of the old version, and `countedSlots` are those that the rollout waits for.
 */
export function taskSetsOf(
  snapshot: ServiceSnapshot,
  old: readonly Slot[],
  counted: readonly Slot[],
): TaskSets | undefined {
  const { rollout, version } = snapshot;
  if (!isBeside(rollout) || !isCurrentRollout(snapshot)) return undefined;
  const isFresh = ({ isCurrent }: EvaluatedTask): boolean => isCurrent;
  const isWithNew = (slot: Slot): boolean => slot.active.some(isFresh);
  const { strategy } = version.spec.update;
  const wanted = phaseOf(rollout) === "switched" ? counted.length : trialCount(strategy, counted.length);
  // Slots that already have a new task keep it.
  const chosen = new Set(
    [...counted.filter(isWithNew), ...counted.filter((slot) => !isWithNew(slot))].slice(0, wanted),
  );
  return {
    old: old.map((slot) => part(slot, (task) => !isFresh(task))),
    fresh: counted.filter((slot) => chosen.has(slot)).map((slot) => part(slot, isFresh)),
    surplus: counted.filter((slot) => !chosen.has(slot)).flatMap((slot) => slot.active.filter(isFresh)),
  };
}

function part(slot: Slot, isOfIt: (task: EvaluatedTask) => boolean): Slot {
  const { active, terminating, ended } = slot;
  return {
    ...slot,
    active: active.filter(isOfIt),
    terminating: terminating.filter(isOfIt),
    ended: ended.filter(isOfIt),
  };
}

/** Keeps the old and the new tasks running, as far as the rollout needs them. */
export function planTaskSets(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  rollout: Rollout,
  taskSets: TaskSets,
): void {
  const isSwitched = phaseOf(rollout) === "switched";
  const hasFrom = rollout.fromVersion !== undefined && snapshot.versionOf(rollout.fromVersion) !== undefined;
  const taskSet = { isNew: true, weight: isSwitched ? FULL_WEIGHT : trialWeight(snapshot.version.spec.update) };
  const budgets = {
    old: new MoveBudget(builder.view, snapshot, taskSets.old),
    fresh: new MoveBudget(builder.view, snapshot, taskSets.fresh),
  };
  for (const task of taskSets.surplus) builder.end(task, "the trial needs fewer tasks");
  for (const slot of taskSets.old) {
    // Old tasks are not replaced if they are kept only for a rollback, or if their version was deleted.
    if (isSwitched || !hasFrom) endWithoutReplacement(builder, slot);
    else planSlot(builder, { ...snapshot, taskSet: { isNew: false, weight: FULL_WEIGHT } }, slot, budgets.old);
  }
  for (const slot of taskSets.fresh) {
    if (isHalted(rollout)) endWithoutReplacement(builder, slot);
    else planSlot(builder, { ...snapshot, taskSet }, slot, budgets.fresh);
  }
}

/** Stops tasks that must leave their node or have no attempts left, without replacing them. */
function endWithoutReplacement(builder: PlanBuilder, slot: Slot): void {
  for (const task of slot.active) {
    const why = reasonToMove(builder.view, task);
    if (task.isOnDeadNode) builder.end(task, "its node is gone");
    else if (task.hasExhaustedRetries) builder.end(task, "it has no attempts left");
    else if (why !== undefined && !task.isOnLostNode) builder.end(task, why);
  }
}

/** Returns the slots that have a working task. */
export function workingSlots(slots: readonly Slot[]): readonly Slot[] {
  return slots.filter((slot) => slot.active.some(isWorking));
}

/** Corrects the load-balancing weights of tasks. */
export function planWeights(builder: PlanBuilder, snapshot: ServiceSnapshot): void {
  const wrong = snapshot.tasks.filter((task) => task.isActive && weightOf(snapshot, task) !== task.record.weight);
  for (const [weight, tasks] of Map.groupBy(wrong, (task) => weightOf(snapshot, task)))
    builder.steps.push({ kind: "weigh", taskIds: tasks.map(({ record }) => record.id), weight });
}

function weightOf({ rollout, version }: ServiceSnapshot, { isCurrent }: EvaluatedTask): number {
  if (!isBeside(rollout)) return FULL_WEIGHT;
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
export function planSuperseded(builder: PlanBuilder, snapshot: ServiceSnapshot, rollout: Rollout): void {
  if (isCarriedOver(snapshot, rollout)) return;
  const { tasks, versionOf } = snapshot;
  const tried = versionOf(rollout.toVersion)?.templateHash;
  const isFresh = ({ record }: EvaluatedTask): boolean =>
    record.force >= rollout.force && versionOf(record.specVersion)?.templateHash === tried;
  const active = tasks.filter(({ isActive }) => isActive);
  if (phaseOf(rollout) === "trial") {
    for (const task of active)
      if (isFresh(task) && !task.isCurrent) builder.end(task, `version ${rollout.toVersion} is not on trial any more`);
    return;
  }
  for (const task of active) {
    if (isFresh(task) || task.isCurrent) continue;
    builder.end(task, `nothing returns to version ${task.record.specVersion} any more`);
  }
}

/** Whether the newer change needs the same tasks, so that the rollout continues in its "trial" or "switched" state. */
export function isCarriedOver({ service, version, versionOf }: ServiceSnapshot, rollout: Rollout): boolean {
  const isSame = versionOf(rollout.toVersion)?.templateHash === version.templateHash;
  if (!isSame || service.force !== rollout.force || service.isRollback) return false;
  // A failed trial starts again.
  return phaseOf(rollout) === "switched" || (phaseOf(rollout) === "trial" && !isHalted(rollout));
}
