// Computes the agent's next operations from its assigned tasks, Docker's state and the run records (the stored task
// statuses). Once all operations are done and observed, planning again returns none. Has no side effects.

import { asId, type TaskId } from "../../../src/core/model/ids.ts";
import { planRemoval, planTask, type TaskPlan } from "./plan-task.ts";
import type { AgentPlan, Operation, PlanInput, ProbeTarget, ObservedContainer, TaskRun } from "./types.ts";

/**
 * Plans every assigned task, and the removal of this cluster's containers whose task is no longer assigned. In the
 * result, `replanAtMs` is when to plan again.
 */
export function planAgent(input: PlanInput): AgentPlan {
  const containersByTask = groupByTask(input);
  const operations = new Map<string, Operation>();
  const probes: ProbeTarget[] = [];
  const runs: TaskRun[] = [];
  const removedTaskIds: TaskId[] = [];
  const unconvergedTaskIds = new Set<TaskId>();
  let replanAtMs = Infinity;
  for (const taskId of taskIds(input, containersByTask)) {
    const run = input.runs.get(taskId);
    const plan = planTaskOrRemoval(input, taskId, run, containersByTask.get(taskId) ?? []);
    if (plan.run !== undefined && plan.run !== run) runs.push(plan.run);
    if (plan.isRemoved === true) removedTaskIds.push(taskId);
    if (plan.probe !== undefined) probes.push(plan.probe);
    if (!plan.isConverged) unconvergedTaskIds.add(taskId);
    // Two tasks can need the same image or volume, so operations are deduplicated by resource.
    for (const operation of plan.operations)
      if (!input.busyResourceKeys.has(operation.resourceKey)) operations.set(operation.resourceKey, operation);
    replanAtMs = Math.min(replanAtMs, plan.wakeAtMs ?? Infinity);
  }
  return {
    runs,
    removedTaskIds,
    probes,
    unconvergedTaskIds,
    operations: [...operations.values()],
    ...(replanAtMs === Infinity ? {} : { replanAtMs }),
  };
}

function planTaskOrRemoval(
  input: PlanInput,
  taskId: TaskId,
  run: TaskRun | undefined,
  containers: readonly ObservedContainer[],
): TaskPlan {
  const assignment = input.tasks.get(taskId);
  if (assignment !== undefined) return planTask(input, assignment, run, containers);
  return planRemoval(input, taskId, run, containers);
}

/**
 * Returns all task IDs, sorted so that the plan is deterministic. Returns none before the first assignments have
 * arrived, so that nothing is removed.
 */
function taskIds(
  input: PlanInput,
  containersByTask: ReadonlyMap<TaskId, readonly ObservedContainer[]>,
): readonly TaskId[] {
  if (input.node === undefined) return [];
  return [...new Set([...input.tasks.keys(), ...input.runs.keys(), ...containersByTask.keys()])].toSorted();
}

function groupByTask(input: PlanInput): ReadonlyMap<TaskId, readonly ObservedContainer[]> {
  const groups = new Map<TaskId, ObservedContainer[]>();
  for (const container of input.containers) {
    const taskId = container.labels["davit.task"];
    if (taskId === undefined || container.labels["davit.cluster"] !== input.clusterId) continue;
    const group = groups.get(asId<"task">(taskId)) ?? [];
    group.push(container);
    groups.set(asId<"task">(taskId), group);
  }
  return groups;
}
