// Computes the resource usage of nodes, tasks and services between two readings of each node. Pure.

import type { UsageMetrics, UsageView } from "#contract/monitoring/usage.ts";
import { byName } from "../base/compare.ts";
import { taskName } from "../facts/services/tasks.ts";
import { isAsleepWithStack } from "../facts/stacks/sleeping-stacks.ts";
import type { Counters, UsageReading } from "../model/nodes/usage-counters.ts";
import type { Node } from "../model/records.ts";
import { desiredReplicas } from "../model/scale.ts";
import { type State, versionKey, type World } from "../model/world.ts";
import { metricsBetween, sumMetrics } from "./metrics.ts";
import { assignedTasksInReading } from "./reading.ts";

type ReadingPair = { readonly node: Node; readonly before: UsageReading; readonly after: UsageReading };
/** Two readings of a node, or the reason why there are none. */
export type NodeSample = ReadingPair | { readonly node: Node; readonly reason: string };

const INITIAL_COUNTERS: Counters = { cpuSeconds: 0, receivedBytes: 0, sentBytes: 0 };
const ZERO_USAGE: UsageMetrics = { cpuCores: 0, memoryBytes: 0, receivedBytesPerSecond: 0, sentBytesPerSecond: 0 };

/**
 * Whether rates can be computed from two readings: they are from the same boot, in order, and at most `maxIntervalMs` apart.
 */
export function canComputeRates(before: UsageReading, after: UsageReading, maxIntervalMs: number): boolean {
  return (
    before.bootId === after.bootId && after.bootMs > before.bootMs && after.bootMs - before.bootMs <= maxIntervalMs
  );
}

/** Builds the usage view. Each list is sorted by name. */
export function usageView(world: World, samples: readonly NodeSample[], at: string): UsageView {
  const { state } = world;
  const asleep = [...state.task.values()].filter((task) => isAsleepWithStack(world, task));
  const asleepIds = new Set<string>(asleep.flatMap(({ id, serviceId }) => [id, serviceId]));
  const withSleep = <Row extends { readonly id: string }>(row: Row): Row =>
    asleepIds.has(row.id) ? { ...row, stackAsleep: true } : row;
  const sorted = samples.toSorted((a, b) => byName(a.node, b.node));
  const pairs = sorted.filter((sample) => "after" in sample);
  const tasks = pairs.flatMap((pair) => taskUsage(state, pair)).sort(byName);
  return {
    at,
    nodes: pairs.map((pair) => nodeUsage(state, pair)),
    services: serviceUsage(state, pairs, tasks).toSorted(byName).map(withSleep),
    tasks: tasks.map(withSleep),
    missing: sorted.flatMap((sample) => ("after" in sample ? [] : [{ node: sample.node.name, reason: sample.reason }])),
  };
}

function nodeUsage(state: State, { node: { id, name }, before, after }: ReadingPair): UsageView["nodes"][number] {
  const { cpus = 0, memoryBytes = 0 } = state.nodeStatus.get(id)?.resources ?? {};
  const metrics = metricsBetween(before.node, after.node, after.bootMs - before.bootMs);
  return { id, name, ...metrics, cpus, memoryTotalBytes: memoryBytes };
}

function taskUsage(state: State, { node, before, after }: ReadingPair): UsageView["tasks"] {
  const intervalMs = after.bootMs - before.bootMs;
  return assignedTasksInReading(state, node.id, after).map(({ task, counters }) => {
    const { id, serviceId } = task;
    const earlierCounters = before.tasks[id]?.containerId === counters.containerId ? before.tasks[id] : undefined;
    // A container that started between the two readings is compared with zero.
    const metrics = metricsBetween(
      counters.ageMs <= intervalMs ? INITIAL_COUNTERS : earlierCounters,
      counters,
      intervalMs,
    );
    return { id, name: taskName(task, state), serviceId, nodeId: node.id, ...metrics };
  });
}

/**
 * A service without running tasks has zero usage. If it has running tasks but none was measured, its usage is unknown.
 */
function serviceUsage(state: State, pairs: readonly ReadingPair[], tasks: UsageView["tasks"]): UsageView["services"] {
  const usageByService = Map.groupBy(tasks, ({ serviceId }) => serviceId);
  const runningServiceIds = new Set<string>();
  for (const { id, serviceId } of state.task.values())
    if (state.taskStatus.get(id)?.state === "running") runningServiceIds.add(serviceId);
  return [...state.service.values()].map((service) => {
    const { id, name, stack, version } = service;
    const isAutoscaled = state.serviceVersion.get(versionKey(id, version))?.spec.autoscale !== undefined;
    const replicas = isAutoscaled ? [{ replicas: desiredReplicas(service) ?? 0 }] : [];
    const taskMetrics = usageByService.get(id) ?? (runningServiceIds.has(id) ? [] : [ZERO_USAGE]);
    const requestMetrics = pairs.map(({ before, after }) =>
      metricsBetween(before.services[id], after.services[id] ?? {}, after.bootMs - before.bootMs),
    );
    return {
      id,
      name,
      ...(stack === undefined ? {} : { stack }),
      ...sumMetrics([...taskMetrics, ...requestMetrics, ...replicas]),
    };
  });
}
