// Keeps a task that an update was about to stop, if its successor has failed or the host of another replica turns out
// to be down. A dead host's tasks count as healthy for some seconds. But a stop first waits until all nodes have removed
// the task from their routes, and so it outlasts that time. Pure.

import { resolvedPolicyOf, runsBothVersions } from "../../facts/services/rollouts.ts";
import { hasFailed } from "../../facts/services/tasks.ts";
import type { PlanBuilder } from "../tasks/plan-builder.ts";
import { type EvaluatedTask, isHealthyOrCompleted, type ServiceSnapshot, type Slot } from "../view/service-snapshot.ts";
import { slotProgress, stoppableCount } from "./batch.ts";
import { isCurrentRollout } from "./task-sets.ts";

/** Cancels as many stops as the rollout's parallelism no longer allows. Returns true if it added a step. */
export function cancelUnsafeStops(builder: PlanBuilder, snapshot: ServiceSnapshot, slots: readonly Slot[]): boolean {
  const { view } = builder;
  const { rollout, version } = snapshot;
  if (rollout === undefined || !isCurrentRollout(snapshot) || runsBothVersions(snapshot.rollout)) return false;
  const stops = slots.flatMap((slot) => {
    const task = slot.terminating.find(awaitsStopForUpdate);
    return task !== undefined && view.isResponding(task) && slot.active.every(isNotStarted) ? { slot, task } : [];
  });
  if (stops.length === 0) return false;
  const absent = slots.flatMap(({ active }) => active).find((task) => !isNotStarted(task) && !view.isResponding(task));
  if (absent === undefined) return false;
  const policy = resolvedPolicyOf(version.spec, rollout, slots.length);
  const excess = -stoppableCount(view, policy, slotProgress(rollout, slots));
  if (excess <= 0) return false;
  const reason = `${view.nodeName(absent.record.nodeId)} does not respond, so too few tasks would remain`;
  for (const { slot, task } of stops.slice(0, excess)) {
    const successorIds = slot.active.map(({ record }) => record.id);
    builder.steps.push({ kind: "cancelStop", taskId: task.record.id, successorIds, reason });
    for (const successor of slot.active)
      if (successor.record.nodeId === undefined) builder.stopGracefully(successor, reason);
  }
  return true;
}

/** Gives the traffic back to each old task whose successor was ready and has failed. Returns true if it added a step. */
export function keepWorkingTasks(builder: PlanBuilder, slots: readonly Slot[]): boolean {
  const stepCountBefore = builder.steps.length;
  for (const { active, terminating } of slots) {
    const task = terminating.find(awaitsStopForUpdate);
    if (task === undefined || task.record.beginsGap || !builder.view.isResponding(task)) continue;
    if (active.length === 0 || !active.every(hasFailedAfterStart)) continue;
    builder.steps.push({
      kind: "cancelStop",
      taskId: task.record.id,
      successorIds: [],
      reason: "its successor failed",
    });
  }
  return builder.steps.length > stepCountBefore;
}

function hasFailedAfterStart(task: EvaluatedTask): boolean {
  return !isNotStarted(task) && !isHealthyOrCompleted(task) && hasFailed(task.status);
}

/** A terminating task is healthy only until its agent is told to stop it. */
function awaitsStopForUpdate({ isHealthy, record }: EvaluatedTask): boolean {
  return isHealthy && record.stopCause === "update";
}

function isNotStarted({ record }: EvaluatedTask): boolean {
  return record.nodeId === undefined || record.isPrepareOnly === true;
}
