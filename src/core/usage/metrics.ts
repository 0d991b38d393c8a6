// Computes usage metrics as rates from two counter readings, and sums metrics. An unknown value stays absent and never
// becomes zero. Pure.

import type { UsageMetrics } from "#contract/monitoring/usage.ts";
import type { Counters } from "../model/nodes/usage-counters.ts";

const COUNTER_BY_METRIC = {
  cpuCores: "cpuSeconds",
  memoryBytes: "memoryBytes",
  receivedBytesPerSecond: "receivedBytes",
  sentBytesPerSecond: "sentBytes",
  requestsPerSecond: "requests",
  errorsPerSecond: "errors",
} as const satisfies Record<Exclude<keyof UsageMetrics, "replicas">, keyof Counters>;

/** The history file has the metrics in this order, so a new one goes to the end. */
export const METRIC_NAMES = [...Object.keys(COUNTER_BY_METRIC), "replicas"] as readonly (keyof UsageMetrics)[];

/**
 * Computes the metrics between two readings. A counter that decreased was reset at an unknown time, so it has no rate.
 */
export function metricsBetween(before: Counters | undefined, after: Counters, intervalMs: number): UsageMetrics {
  return buildMetrics((name) => {
    if (name === "replicas") return undefined;
    const [from, to] = [before?.[COUNTER_BY_METRIC[name]], after[COUNTER_BY_METRIC[name]]];
    if (name === "memoryBytes") return to;
    return from === undefined || to === undefined || to < from ? undefined : ((to - from) * 1_000) / intervalMs;
  });
}

export function sumMetrics(items: readonly UsageMetrics[]): UsageMetrics {
  return buildMetrics((name) => {
    const knownValues = items.flatMap((metrics) => metrics[name] ?? []);
    return knownValues.length === 0 ? undefined : knownValues.reduce((sum, value) => sum + value);
  });
}

/** Rounds byte values to integers and other values to four decimals. More digits would only make responses longer. */
export function roundMetric(name: keyof UsageMetrics, value: number): number {
  return name.includes("Bytes") ? Math.round(value) : Math.round(value * 10_000) / 10_000;
}

function buildMetrics(valueOf: (name: keyof UsageMetrics) => number | undefined): UsageMetrics {
  const metrics: { -readonly [Name in keyof UsageMetrics]: number } = {};
  for (const name of METRIC_NAMES) {
    const value = valueOf(name);
    if (value !== undefined) metrics[name] = roundMetric(name, value);
  }
  return metrics;
}
