// Explains where a service's tasks can run. It applies the planner's filters and scores to every node, for a waiting
// task or, if none is waiting, for one additional task. Pure.

import { taskName } from "../facts/tasks.ts";
import type { NodeId } from "../model/ids.ts";
import { invariant } from "../model/invariant.ts";
import type { Service, Task } from "../model/records.ts";
import { versionKey, type World } from "../model/world.ts";
import { ClusterUsage } from "../place/cluster-usage.ts";
import { explain, type Explanation } from "../place/place.ts";
import { placementRequest } from "../place/placement-request.ts";

export type ServiceExplanation = {
  /** The waiting task that was checked, or undefined if an additional task was checked instead. */
  readonly about: Task | undefined;
  /** The reasons why tasks are waiting, most frequent first, with the names of the tasks. */
  readonly waiting: readonly { readonly reason: string; readonly tasks: readonly string[] }[];
  /** Eligible nodes by rank, then the others by name. */
  readonly nodes: readonly (Explanation & { readonly tasks: number })[];
};

/** Checks every node. A task that is bound to one node is checked only on that node. */
export function explainService(world: World, nowMs: number, service: Service): ServiceExplanation {
  const { state } = world;
  const tasks = [...state.task.values()].filter((task) => task.serviceId === service.id && task.desired === "running");
  const waiting = tasks.filter((task) => task.waiting !== undefined && task.withdrawal === undefined);
  const about = waiting.filter((task) => task.nodeId === undefined).sort(bySlot)[0];
  const counts = Map.groupBy(tasks, (task) => task.nodeId);
  return {
    about,
    waiting: reasonsOf(world, waiting),
    nodes: explanations(world, nowMs, service, about).map((explanation) => ({
      ...explanation,
      tasks: counts.get(explanation.node.id)?.length ?? 0,
    })),
  };
}

function bySlot(a: Task, b: Task): number {
  return a.slot - b.slot || a.createdAtMs - b.createdAtMs || (a.id < b.id ? -1 : 1);
}

function reasonsOf({ state }: World, waiting: readonly Task[]): ServiceExplanation["waiting"] {
  const byReason = Map.groupBy(waiting.toSorted(bySlot), (task) => task.waiting ?? "");
  return [...byReason]
    .map(([reason, those]) => ({ reason, tasks: those.map((task) => taskName(task, state)) }))
    .sort((a, b) => b.tasks.length - a.tasks.length || (a.reason < b.reason ? -1 : 1));
}

function explanations(world: World, nowMs: number, service: Service, about: Task | undefined): readonly Explanation[] {
  const version = world.state.serviceVersion.get(versionKey(service.id, about?.specVersion ?? service.version));
  invariant(version !== undefined, `service ${service.name} has no version ${service.version}`);
  const cluster = new ClusterUsage(world.state, world.routesGeneration > 0);
  const ask = (onlyNode: NodeId | undefined): readonly Explanation[] => {
    const task = { force: service.force, slot: about?.slot, onlyNode };
    return explain(world, cluster, nowMs, placementRequest(service, version, task, new Set()));
  };
  const isEverywhere = service.mode.kind === "global" || service.mode.kind === "global-job";
  if (!isEverywhere) return ask(about?.onlyNode);
  // A global service has one slot per node, so each node is checked for its own slot.
  return [...world.state.node.values()]
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .flatMap((node) => ask(node.id).filter((told) => told.node.id === node.id));
}
