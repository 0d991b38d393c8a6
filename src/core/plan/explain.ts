// Explains where a service's tasks can run. It applies the planner's filters and scores to every node, for a waiting
// task or, if none is waiting, for one additional task. Pure.

import { compareText } from "../base/compare.ts";
import type { NodeId } from "../base/ids.ts";
import { invariant } from "../base/invariant.ts";
import { taskName } from "../facts/services/tasks.ts";
import type { Service, Task } from "../model/records.ts";
import { versionKey, type World } from "../model/world.ts";
import { ClusterUsage } from "../place/cluster-usage.ts";
import { explainPlacement, type NodeExplanation } from "../place/place.ts";
import { placementRequest } from "../place/placement-request.ts";

export type ServiceExplanation = {
  /** The waiting task that was checked, or undefined if an additional task was checked instead. */
  readonly checkedTask: Task | undefined;
  /** The reasons why tasks are waiting, most frequent first, with the names of the tasks. */
  readonly waiting: readonly { readonly reason: string; readonly tasks: readonly string[] }[];
  /** Eligible nodes by rank, then the others by name. */
  readonly nodes: readonly (NodeExplanation & { readonly taskCount: number })[];
};

/** Checks every node. A task that is bound to one node is checked only on that node. */
export function explainService(world: World, nowMs: number, service: Service): ServiceExplanation {
  const { state } = world;
  const tasks = [...state.task.values()].filter((task) => task.serviceId === service.id && task.desired === "running");
  const waitingTasks = tasks.filter((task) => task.waitReason !== undefined && task.deregistration === undefined);
  const checkedTask = waitingTasks.filter((task) => task.nodeId === undefined).sort(bySlot)[0];
  const tasksByNode = Map.groupBy(tasks, (task) => task.nodeId);
  return {
    checkedTask,
    waiting: groupByReason(world, waitingTasks),
    nodes: explainNodes(world, nowMs, service, checkedTask).map((explanation) => ({
      ...explanation,
      taskCount: tasksByNode.get(explanation.node.id)?.length ?? 0,
    })),
  };
}

function bySlot(a: Task, b: Task): number {
  return a.slot - b.slot || a.createdAtMs - b.createdAtMs || compareText(a.id, b.id);
}

function groupByReason({ state }: World, waitingTasks: readonly Task[]): ServiceExplanation["waiting"] {
  const byReason = Map.groupBy(waitingTasks.toSorted(bySlot), (task) => task.waitReason ?? "");
  return [...byReason]
    .map(([reason, tasks]) => ({ reason, tasks: tasks.map((task) => taskName(task, state)) }))
    .sort((a, b) => b.tasks.length - a.tasks.length || compareText(a.reason, b.reason));
}

function explainNodes(
  world: World,
  nowMs: number,
  service: Service,
  checkedTask: Task | undefined,
): readonly NodeExplanation[] {
  const version = world.state.serviceVersion.get(versionKey(service.id, checkedTask?.specVersion ?? service.version));
  invariant(version !== undefined, `service ${service.name} has no version ${service.version}`);
  const usage = new ClusterUsage(world.state, world.routesGeneration > 0);
  const explainFor = (boundNodeId: NodeId | undefined): readonly NodeExplanation[] => {
    const task = { forceUpdateCount: service.forceUpdateCount, slot: checkedTask?.slot, boundNodeId };
    return explainPlacement(world, usage, nowMs, placementRequest(service, version, task, new Set()));
  };
  const isGlobal = service.mode.kind === "global" || service.mode.kind === "global-job";
  if (!isGlobal) return explainFor(checkedTask?.boundNodeId);
  // A global service has one slot per node, so each node is checked for its own slot.
  return [...world.state.node.values()]
    .sort((a, b) => compareText(a.name, b.name))
    .flatMap((node) => explainFor(node.id).filter((explanation) => explanation.node.id === node.id));
}
