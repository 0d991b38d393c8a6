// Computes the resource usage of nodes, tasks and services between two readings of each node. Pure.

import type { Figures, UsageView } from "../../contract/usage.ts";
import { taskName } from "../facts/tasks.ts";
import type { Node } from "../model/records.ts";
import type { Counters, UsageReading } from "../model/usage-counters.ts";
import type { State } from "../model/world.ts";
import { figuresBetween, totalOf } from "./figures.ts";
import { tasksIn } from "./reading.ts";

type Span = { readonly node: Node; readonly before: UsageReading; readonly after: UsageReading };
/** Two readings of a node, or the reason why there are none. */
export type NodeSample = Span | { readonly node: Node; readonly reason: string };

const AT_START: Counters = { cpuSeconds: 0, receivedBytes: 0, sentBytes: 0 };
const NOTHING: Figures = { cpuCores: 0, memoryBytes: 0, receivedBytesPerSecond: 0, sentBytesPerSecond: 0 };

/**
 * Whether rates can be computed from two readings: they are from the same boot, in order, and at most `maxMs` apart.
 */
export function isSpan(before: UsageReading, after: UsageReading, maxMs: number): boolean {
  return before.bootId === after.bootId && after.bootMs > before.bootMs && after.bootMs - before.bootMs <= maxMs;
}

/** Builds the usage view. Each list is sorted by name. */
export function usageView(state: State, samples: readonly NodeSample[], at: string): UsageView {
  const sorted = samples.toSorted((a, b) => byName(a.node, b.node));
  const spans = sorted.filter((sample) => "after" in sample);
  const tasks = spans.flatMap((span) => taskUsage(state, span)).sort(byName);
  return {
    at,
    nodes: spans.map((span) => nodeUsage(state, span)),
    services: serviceUsage(state, spans, tasks).toSorted(byName),
    tasks,
    missing: sorted.flatMap((sample) => ("after" in sample ? [] : [{ node: sample.node.name, reason: sample.reason }])),
  };
}

function nodeUsage(state: State, { node: { id, name }, before, after }: Span): UsageView["nodes"][number] {
  const { cpus = 0, memoryBytes = 0 } = state.nodeStatus.get(id)?.resources ?? {};
  const figures = figuresBetween(before.node, after.node, after.bootMs - before.bootMs);
  return { id, name, ...figures, cpus, memoryTotalBytes: memoryBytes };
}

function taskUsage(state: State, { node, before, after }: Span): UsageView["tasks"] {
  const spanMs = after.bootMs - before.bootMs;
  return tasksIn(state, node.id, after).map(({ task, counters }) => {
    const { id, serviceId } = task;
    const earlier = before.tasks[id]?.containerId === counters.containerId ? before.tasks[id] : undefined;
    const figures = figuresBetween(counters.ageMs <= spanMs ? AT_START : earlier, counters, spanMs);
    return { id, name: taskName(task, state), serviceId, nodeId: node.id, ...figures };
  });
}

/**
 * A service without running tasks has zero usage. If it has running tasks but none was measured, its usage is unknown.
 */
function serviceUsage(state: State, spans: readonly Span[], tasks: UsageView["tasks"]): UsageView["services"] {
  const measured = Map.groupBy(tasks, ({ serviceId }) => serviceId);
  const running = new Set<string>();
  for (const { id, serviceId } of state.task.values())
    if (state.taskStatus.get(id)?.state === "running") running.add(serviceId);
  return [...state.service.values()].map(({ id, name, stack }) => {
    const resources = measured.get(id) ?? (running.has(id) ? [] : [NOTHING]);
    const requests = spans.map(({ before, after }) =>
      figuresBetween(before.services[id], after.services[id] ?? {}, after.bootMs - before.bootMs),
    );
    return { id, name, ...(stack === undefined ? {} : { stack }), ...totalOf([...resources, ...requests]) };
  });
}

function byName(a: { readonly name: string }, b: { readonly name: string }): number {
  return a.name < b.name ? -1 : 1;
}
