// Computes the agent's next operations from its assigned tasks, Docker's state and the run records (the stored task
// statuses). Once all operations are done and observed, planning again returns none. Has no side effects.

import { asId, type TaskId } from "#core/base/ids.ts";
import type {
  AgentPlan,
  Operation,
  PlanInput,
  PortTarget,
  ProbeTarget,
  RouteTarget,
  ObservedContainer,
  TaskRun,
} from "./base/types.ts";
import { prepareBridge } from "./plan-prepare.ts";
import { planRemoval, planTask, type TaskPlan } from "./plan-task.ts";
import { StackTurns } from "./stack-turns.ts";

/**
 * Plans every assigned task, and the removal of this cluster's containers whose task is no longer assigned. In the
 * result, `replanAtMs` is when to plan again.
 */
export function planAgent(observed: PlanInput): AgentPlan {
  const turns = new StackTurns(observed);
  const input = { ...observed, turns };
  const rankOf = (taskId: TaskId): number => turns.rankOf(input.tasks.get(taskId));
  const containersByTask = groupByTask(input);
  const operations = new Map<string, Operation>();
  const probes: ProbeTarget[] = [];
  const portTargets: PortTarget[] = [];
  const routeTargets: RouteTarget[] = [];
  const runs: TaskRun[] = [];
  const removedTaskIds: TaskId[] = [];
  const unconvergedTaskIds = new Set<TaskId>();
  let replanAtMs = Infinity;
  // Two tasks can need the same image or volume, so operations are deduplicated by resource.
  const addOperations = (planned: readonly Operation[]): void => {
    for (const operation of planned)
      if (!input.busyResourceKeys.has(operation.resourceKey)) operations.set(operation.resourceKey, operation);
  };
  for (const taskId of taskIds(input, containersByTask).toSorted((a, b) => rankOf(a) - rankOf(b))) {
    const run = input.runs.get(taskId);
    const plan = planTaskOrRemoval(input, taskId, run, containersByTask.get(taskId) ?? []);
    if (plan.run !== undefined && plan.run !== run) runs.push(plan.run);
    if (plan.isRemoved === true) removedTaskIds.push(taskId);
    if (plan.probe !== undefined) probes.push(plan.probe);
    if (plan.portTarget !== undefined) portTargets.push(plan.portTarget);
    if (plan.routeTarget !== undefined) routeTargets.push(plan.routeTarget);
    routeTargets.push(...(plan.frontTargets ?? []));
    if (!plan.isConverged) unconvergedTaskIds.add(taskId);
    addOperations(plan.operations);
    replanAtMs = Math.min(replanAtMs, plan.wakeAtMs ?? Infinity);
  }
  // A bridge that exists is left alone. If it has wrong settings, the next task replaces it.
  const bridge =
    input.network.needsBridge === true && input.bridge?.kind !== "present" ? prepareBridge(input) : undefined;
  if (bridge?.kind === "needsOperations") addOperations(bridge.operations);
  if (bridge?.kind === "waiting") replanAtMs = Math.min(replanAtMs, bridge.wakeAtMs);
  return {
    runs,
    removedTaskIds,
    probes,
    portTargets,
    routeTargets,
    unconvergedTaskIds,
    operations: turns.withoutWaitingStops([...operations.values()]),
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
