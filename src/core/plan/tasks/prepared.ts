// Decides when a prepared task starts and when it is no longer needed. A prepared task has a container that is created
// but not started. davit prepares a new task if the old task must stop first. The new task's node pulls the image and
// creates the container while the old task still runs. So a wrong image name does not cause the old task to stop, and
// the service is down only between the stop and the start. If both tasks are on one node, the agent starts the new one
// as soon as the old one has exited. Pure.

import { isPausedByFailure } from "../../facts/services/rollouts.ts";
import { needsStopFirst } from "../../facts/services/stop-first.ts";
import { hasTerminated, awaitsStartOrder } from "../../facts/services/tasks.ts";
import type { TaskTemplate } from "../../model/services/service-spec.ts";
import type { EvaluatedTask, ServiceSnapshot, Slot } from "../view/service-snapshot.ts";
import { reasonToMove } from "./moves.ts";
import type { PlanBuilder } from "./plan-builder.ts";

/** Whether the task's container has been created and waits to be started. */
export function isReadyToStart({ record, status }: EvaluatedTask): boolean {
  return awaitsStartOrder(record) && status?.state === "ready";
}

/**
 * Whether the new task can be prepared while the old task runs. This is impossible if `onLeaseLost` is "stop". Such a
 * task must never run in two places at the same time, so it is not placed while the old task exists.
 */
export function mayBePrepared(template: TaskTemplate | undefined, oldTask: EvaluatedTask): boolean {
  return template?.onLeaseLost === "keep" && mayBeRunning(oldTask) && !hasTerminated(oldTask.status);
}

/** Whether the task may be running, so that its replacement must wait for it to stop. */
export function mayBeRunning({ record, isOnLostNode }: EvaluatedTask): boolean {
  return record.desired === "running" && record.nodeId !== undefined && !isOnLostNode;
}

/** Stops prepared tasks that will never be started. Returns true if there were any. */
export function stopObsoletePreparedTasks(builder: PlanBuilder, snapshot: ServiceSnapshot): boolean {
  const stepCountBefore = builder.steps.length;
  for (const task of snapshot.tasks) {
    if (!task.isActive || !awaitsStartOrder(task.record)) continue;
    const reason = obsoleteReason(builder, snapshot, task);
    if (reason !== undefined) builder.stopGracefully(task, reason);
  }
  return builder.steps.length > stepCountBefore;
}

/** Returns why a prepared task will never start, or undefined if it still can. */
function obsoleteReason({ view }: PlanBuilder, { rollout }: ServiceSnapshot, task: EvaluatedTask): string | undefined {
  const { specVersion, nodeId } = task.record;
  if (!task.isCurrent) return `version ${specVersion} is not wanted any more`;
  if (rollout !== undefined && isPausedByFailure(rollout)) return `the update to version ${specVersion} failed`;
  if (task.isDownDuringEngineOutage) return view.lostReason(task);
  if (task.isOnLostNode) return `${view.nodeName(nodeId)} was lost before it started there`;
  return reasonToMove(view, task);
}

/**
 * Starts a prepared task as soon as no other task of its slot has to stop first. `lostTasks` are the tasks on lost
 * nodes that it must still wait for.
 */
export function startWhenUnblocked(
  builder: PlanBuilder,
  { tasks }: ServiceSnapshot,
  { active, terminating }: Slot,
  task: EvaluatedTask,
  lostTasks: readonly EvaluatedTask[],
): void {
  const { record, template } = task;
  const isRunning = (other: EvaluatedTask): boolean =>
    other !== task &&
    other.record.nodeId !== undefined &&
    !awaitsStartOrder(other.record) &&
    (!other.isOnLostNode || lostTasks.includes(other));
  const isExclusive = template !== undefined && needsStopFirst(template);
  // A task on the same node may still hold its ports and devices.
  const mustStopFirst = (other: EvaluatedTask): boolean => isExclusive || other.record.nodeId === record.nodeId;
  // While two versions run side by side, the replaced task may be in the other version's slot.
  const stoppingTasks = tasks.filter((other) =>
    other.record.id === record.replaces ? other.isTerminating : terminating.includes(other) && mustStopFirst(other),
  );
  const runningTask = active.find(isRunning);
  const predecessor = runningTask ?? stoppingTasks[0];
  if (predecessor === undefined) {
    builder.steps.push({ kind: "start", taskId: record.id });
    return;
  }
  builder.setWaitReason(task, builder.view.stopWaitReason(predecessor.record));
  if (runningTask === undefined) delegateStartToAgent(builder, task, stoppingTasks);
}

/**
 * Lets the agent start the task as soon as its predecessors have exited, if they are all on the same node. This avoids
 * waiting for status reports and new assignments.
 */
function delegateStartToAgent(
  builder: PlanBuilder,
  { record }: EvaluatedTask,
  predecessors: readonly EvaluatedTask[],
): void {
  const { startsAfter = [] } = record;
  const predecessorIds = predecessors.map((other) => other.record.id);
  const areOnSameNode = predecessors.every((other) => other.record.nodeId === record.nodeId);
  if (areOnSameNode && predecessorIds.some((id) => !startsAfter.includes(id)))
    builder.steps.push({ kind: "start", taskId: record.id, after: predecessorIds });
}
