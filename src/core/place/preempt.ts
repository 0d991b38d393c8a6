// Finds lower-priority tasks to stop so that a waiting task fits. Preemption only frees resources; placement rules
// still apply. Each victim has a lower priority than the new task, so preemptions cannot form a cycle. Pure.

import type { NodeId } from "../base/ids.ts";
import { hasReleasedResources } from "../facts/services/tasks.ts";
import { imagePathsOf, tyingDataOf } from "../facts/volumes/local-data.ts";
import type { Task } from "../model/records.ts";
import type { ServiceSpec } from "../model/services/service-spec.ts";
import { versionKey, type World } from "../model/world.ts";
import type { ClusterUsage } from "./cluster-usage.ts";
import { isEligibleIfEmpty, filterFailure } from "./filters.ts";
import type { NodeUsage } from "./node-usage.ts";
import { nodeComparator, scoresOf } from "./ranking.ts";
import type { SchedulingContext } from "./scheduling-context.ts";

export type Preemption = {
  readonly nodeId: NodeId;
  /** The tasks to stop now. Empty if tasks that are already terminating will free enough. */
  readonly victims: readonly Task[];
};

type PreemptionCandidate = Preemption & { readonly usage: NodeUsage; readonly highestPriority: number };

/** Returns the priority of the task's version. */
function priorityOf(world: World, task: Task): number {
  return specOfTask(world, task)?.template.placement.priority ?? 0;
}

function specOfTask(world: World, task: Task): ServiceSpec | undefined {
  return world.state.serviceVersion.get(versionKey(task.serviceId, task.specVersion))?.spec;
}

/**
 * Returns the node where stopping tasks frees enough resources, or undefined if there is none. It prefers the lowest
 * victim priority, then the fewest victims.
 */
export function findPreemption(context: SchedulingContext, usages: Iterable<NodeUsage>): Preemption | undefined {
  const isBetterNode = nodeComparator(scoresOf(context));
  let best: PreemptionCandidate | undefined;
  for (const usage of usages) {
    if (!isEligibleIfEmpty(context, usage)) continue;
    const candidate = candidateOn(context, usage);
    if (candidate !== undefined && (best === undefined || isBetter(candidate, best, isBetterNode))) best = candidate;
  }
  return best;
}

function isBetter(
  a: PreemptionCandidate,
  b: PreemptionCandidate,
  isBetterNode: (a: NodeUsage, b: NodeUsage) => boolean,
): boolean {
  const difference = a.highestPriority - b.highestPriority || a.victims.length - b.victims.length;
  return difference === 0 ? isBetterNode(a.usage, b.usage) : difference < 0;
}

function candidateOn(context: SchedulingContext, usage: NodeUsage): PreemptionCandidate | undefined {
  const { world, cluster } = context;
  const nodeTasks = cluster.tasksOn(usage.node.id);
  const terminatingTasks = nodeTasks.filter((task) => isTerminating(context, task));
  const fitsWithout = (tasks: readonly Task[]): boolean => fits(context, cluster, usage, tasks);
  if (terminatingTasks.length > 0 && fitsWithout(terminatingTasks))
    return { nodeId: usage.node.id, usage, victims: [], highestPriority: -1 };
  const preemptibleTasks = nodeTasks.filter((task) => !terminatingTasks.includes(task) && isPreemptible(context, task));
  if (preemptibleTasks.length === 0 || !fitsWithout([...terminatingTasks, ...preemptibleTasks])) return undefined;
  const victims = minimizeVictims(world, preemptibleTasks, (chosen) => fitsWithout([...terminatingTasks, ...chosen]));
  const highestPriority = Math.max(...victims.map((task) => priorityOf(world, task)));
  return { nodeId: usage.node.id, usage, victims, highestPriority };
}

function fits(
  context: SchedulingContext,
  cluster: ClusterUsage,
  usage: NodeUsage,
  excludedTasks: readonly Task[],
): boolean {
  return cluster.withoutTasks(excludedTasks, () => filterFailure(context, usage) === undefined);
}

function isTerminating({ world, cluster }: SchedulingContext, task: Task): boolean {
  if (hasReleasedResources(world.state, task)) return false;
  return task.desired !== "running" || cluster.isTerminating(task);
}

/**
 * Whether a task may be preempted. Job tasks and tasks with data are never preempted, because their work would be lost,
 * or they could run nowhere else.
 */
function isPreemptible({ world, request }: SchedulingContext, task: Task): boolean {
  const spec = specOfTask(world, task);
  if (spec === undefined || task.run !== undefined) return false;
  if (priorityOf(world, task) >= (request.template.placement.priority ?? 0)) return false;
  return tyingDataOf(spec, imagePathsOf(task, world.state.taskStatus.get(task.id))).length === 0;
}

/**
 * Reduces the candidates to the victims that are needed. It tries to spare higher-priority tasks first, then smaller
 * ones, then older ones.
 */
function minimizeVictims(
  world: World,
  candidates: readonly Task[],
  isEnough: (victims: readonly Task[]) => boolean,
): readonly Task[] {
  const sorted = candidates.toSorted(
    (a, b) =>
      priorityOf(world, b) - priorityOf(world, a) ||
      sizeOf(world, a) - sizeOf(world, b) ||
      a.createdAtMs - b.createdAtMs ||
      (a.id < b.id ? -1 : 1),
  );
  let victims: readonly Task[] = sorted;
  for (const task of sorted) {
    const others = victims.filter((other) => other !== task);
    if (isEnough(others)) victims = others;
  }
  return victims;
}

/** Returns reserved CPUs plus gigabytes of reserved memory. The number serves only to compare tasks. */
function sizeOf(world: World, task: Task): number {
  const { cpus = 0, memoryBytes = 0 } = specOfTask(world, task)?.template.resources.reservations ?? {};
  return cpus + memoryBytes / 1e9;
}
