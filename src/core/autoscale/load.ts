// Measures the total load of a service between two readings of the nodes' counters. A task or node that could not be
// measured is left out, and the sample records the reason. So a sample is never higher than the true load. Pure.

import type { NodeId, ServiceId } from "../base/ids.ts";
import { isLost, nodesAroundTasks } from "../facts/nodes/nodes.ts";
import { isHealthy, taskName } from "../facts/services/tasks.ts";
import type { Node, Task } from "../model/records.ts";
import type { AutoscaleSpec } from "../model/services/service-spec.ts";
import type { World } from "../model/world.ts";
import { metricsBetween } from "../usage/metrics.ts";
import type { NodeSample } from "../usage/usage-view.ts";

export const SAMPLE_INTERVAL_MS = 5_000;
/** A task's CPU time is left out for this long after it became ready, because programs work hardest at their start. */
const WARM_UP_MS = 10_000;

/**
 * The reason for a missing measurement if tasks are not ready or are still warming up. Autoscaling does not report this
 * reason as a problem, because failing tasks are reported separately.
 */
export const TASKS_STARTING = "its tasks are starting";

export type LoadSample = {
  /** The coordinator's boot clock. */
  readonly atMs: number;
  readonly cpuCores: number;
  readonly requestsPerSecond: number;
  /** The number of tasks whose CPU time is in `cpuCores`. */
  readonly measuredTaskCount: number;
  /** Why a part of the load is unknown. */
  readonly missing?: string;
};

/** When each attempt of a task was first seen ready, by the coordinator's boot clock. */
export type ReadyTimes = ReadonlyMap<string, number>;

export type LoadInput = {
  readonly world: World;
  readonly serviceId: ServiceId;
  readonly autoscale: AutoscaleSpec;
  readonly tasks: readonly Task[];
  readonly readyTimes: ReadyTimes;
  readonly nodeSamples: ReadonlyMap<NodeId, NodeSample>;
  readonly nowMs: number;
};

/**
 * Returns the nodes whose counters are needed to measure the service's load. Requests are counted where they enter the
 * cluster, which can be any node of the main site or of the tasks' sites.
 */
export function nodesToRead(world: World, autoscale: AutoscaleSpec, tasks: readonly Task[]): readonly Node[] {
  const nodes = nodesAroundTasks(world.state, servingTasks(world, tasks)).filter(({ id }) => !isLost(world, id));
  if (autoscale.requestsPerSecond !== undefined) return nodes;
  const withTasks = new Set(servingTasks(world, tasks).map(({ nodeId }) => nodeId));
  return nodes.filter(({ id }) => withTasks.has(id));
}

export function nextReadyTimes(world: World, tasks: readonly Task[], previous: ReadyTimes, nowMs: number): ReadyTimes {
  const keys = servingTasks(world, tasks).map((task) => attemptKey(world, task));
  return new Map(keys.map((key) => [key, previous.get(key) ?? nowMs]));
}

export function measureLoad(input: LoadInput): LoadSample {
  const { autoscale, nowMs } = input;
  const cpu = autoscale.cpuCores === undefined ? [] : cpuOfTasks(input);
  const requests = autoscale.requestsPerSecond === undefined ? [] : requestsOfNodes(input);
  const reasons = [...requests, ...cpu].filter((rate) => typeof rate === "string");
  const missing = reasons.find((reason) => reason !== TASKS_STARTING) ?? reasons[0];
  return {
    atMs: nowMs,
    cpuCores: sumOfMeasured(cpu),
    requestsPerSecond: sumOfMeasured(requests),
    measuredTaskCount: cpu.filter((rate) => typeof rate === "number").length,
    ...(missing === undefined ? {} : { missing }),
  };
}

/** A rate, or the reason why it is unknown. */
type Rate = number | string;

function cpuOfTasks({ world, tasks, readyTimes, nodeSamples, nowMs }: LoadInput): readonly Rate[] {
  const serving = servingTasks(world, tasks);
  if (serving.length === 0) return [TASKS_STARTING];
  return serving.map((task) => {
    const name = taskName(task, world.state);
    const sample = task.nodeId === undefined ? undefined : nodeSamples.get(task.nodeId);
    if (sample !== undefined && "reason" in sample) return `${sample.node.name} sends no figures: ${sample.reason}`;
    const readyForMs = nowMs - (readyTimes.get(attemptKey(world, task)) ?? nowMs);
    // A sample covers the last SAMPLE_INTERVAL_MS, so the warm-up must have ended one interval ago. Only half an
    // interval is required here, as tolerance for late timers.
    if (sample === undefined || readyForMs < WARM_UP_MS + SAMPLE_INTERVAL_MS / 2) return TASKS_STARTING;
    const [before, after] = [sample.before.tasks[task.id], sample.after.tasks[task.id]];
    const isSameContainer = after !== undefined && before?.containerId === after.containerId;
    const metrics = isSameContainer ? metricsBetween(before, after, sample.after.bootMs - sample.before.bootMs) : {};
    return metrics.cpuCores ?? `${sample.node.name} reports no CPU time for ${name}`;
  });
}

function requestsOfNodes({ world, serviceId, autoscale, tasks, nodeSamples }: LoadInput): readonly Rate[] {
  return nodesToRead(world, autoscale, tasks).map(({ id, name }) => {
    const sample = nodeSamples.get(id);
    if (sample === undefined) return `${name} has not been measured yet`;
    if ("reason" in sample) return `${name} sends no figures: ${sample.reason}`;
    const { before, after } = sample;
    const metrics = metricsBetween(
      before.services[serviceId],
      after.services[serviceId] ?? {},
      after.bootMs - before.bootMs,
    );
    // A node whose ingress does not work has no counters, and no requests either.
    const hasNoIngress = world.state.nodeStatus.get(id)?.conditions?.ingress !== undefined;
    return metrics.requestsPerSecond ?? (hasNoIngress ? 0 : `${name} reports no count of requests`);
  });
}

/** A task with the weight 0, such as the old set after a blue-green update, gets no connections. */
function servingTasks(world: World, tasks: readonly Task[]): readonly Task[] {
  return tasks.filter((task) => isHealthy(world, task) && task.weight > 0);
}

function attemptKey({ state }: World, { id }: Task): string {
  return `${id}/${state.taskStatus.get(id)?.attempt}`;
}

function sumOfMeasured(rates: readonly Rate[]): number {
  return rates.reduce<number>((sum, rate) => sum + (typeof rate === "number" ? rate : 0), 0);
}
