// Stores the usage history of the cluster, its nodes and its services in fixed-size series: one value per minute for
// two hours, and five-minute means for a day. The caller passes in the time.

import type { UsageMetrics, UsageHistoryView, UsageView } from "#contract/monitoring/usage.ts";
import { METRIC_NAMES, roundMetric, sumMetrics } from "./metrics.ts";

export const MINUTE_MS = 60_000;
/** The series key for the sum over all nodes. Nodes and services use their IDs as keys. */
export const CLUSTER_SERIES_KEY = "cluster";
/**
 * The maximum number of series. At 11,424 bytes each, the history stays under 12 MB. Further services get no history.
 */
export const MAX_SERIES = 1_000;

/** One resolution of a metric's history: `steps` values starting at `offset`, newest last. */
type Tier = { readonly minutes: number; readonly steps: number; readonly offset: number };
const FINE: Tier = { minutes: 1, steps: 120, offset: 0 };
const COARSE: Tier = { minutes: 5, steps: 288, offset: FINE.steps };
export const METRIC_LENGTH = FINE.steps + COARSE.steps;
export const SERIES_LENGTH = METRIC_LENGTH * METRIC_NAMES.length;

export type History = {
  /** The newest minute of all series, counted from the Unix epoch. */
  newestMinute: number;
  /** The values by series key. NaN means that nothing was measured. */
  readonly series: Map<string, Float32Array>;
};

export function emptyHistory(): History {
  return { newestMinute: 0, series: new Map() };
}

/**
 * Stores the usage of one minute. `exists` reports whether a node or service still exists; the history of removed ones
 * is dropped.
 */
export function recordUsage(history: History, minute: number, usage: UsageView, exists: (id: string) => boolean): void {
  const { series } = history;
  for (const [key, values] of series) {
    if (key === CLUSTER_SERIES_KEY || exists(key)) shiftSeries(values, history.newestMinute, minute);
    else series.delete(key);
  }
  history.newestMinute = minute;
  // Request metrics are summed over the services, all other metrics over the nodes.
  const { replicas: _replicas, ...ofServices } = sumMetrics(usage.services);
  const total = usage.nodes.length === 0 ? {} : { ...ofServices, ...sumMetrics(usage.nodes) };
  for (const metrics of [{ id: CLUSTER_SERIES_KEY, ...total }, ...usage.nodes, ...usage.services]) {
    if (!series.has(metrics.id) && series.size < MAX_SERIES) series.set(metrics.id, emptySeries());
    const values = series.get(metrics.id);
    if (values !== undefined) writeMinute(values, minute, metrics);
  }
}

/**
 * Returns the last `seconds` of a series up to and including `minute`, at the finest resolution that covers that range.
 */
export function historyView(
  history: History,
  key: string,
  minute: number,
  seconds: number,
): Omit<UsageHistoryView, "start"> & { readonly startMs: number } {
  const values = history.series.get(key)?.slice() ?? emptySeries();
  shiftSeries(values, history.newestMinute, minute);
  const tier = seconds <= FINE.steps * 60 ? FINE : COARSE;
  const stepSeconds = tier.minutes * 60;
  const steps = Math.min(Math.ceil(seconds / stepSeconds), tier.steps);
  const columns = METRIC_NAMES.map((name) => [
    name,
    Array.from(tierValuesOf(values, name, tier).subarray(-steps), (value) =>
      Number.isNaN(value) ? null : roundMetric(name, value),
    ),
  ]);
  return {
    startMs: (stepOf(minute, tier) - steps + 1) * stepSeconds * 1_000,
    stepSeconds,
    ...(Object.fromEntries(columns) as Pick<UsageHistoryView, keyof UsageMetrics>),
  };
}

function writeMinute(values: Float32Array, minute: number, metrics: UsageMetrics): void {
  for (const name of METRIC_NAMES) {
    const fine = tierValuesOf(values, name, FINE);
    fine[FINE.steps - 1] = metrics[name] ?? Number.NaN;
    const measuredValues = fine.subarray(-1 - (minute % COARSE.minutes)).filter((value) => !Number.isNaN(value));
    tierValuesOf(values, name, COARSE)[COARSE.steps - 1] =
      measuredValues.reduce((sum, value) => sum + value, 0) / measuredValues.length;
  }
}

/**
 * Shifts a series so that minute `to` is the newest. If the clock was set back, values that now lie in the future are
 * dropped.
 */
function shiftSeries(values: Float32Array, from: number, to: number): void {
  for (const tier of [FINE, COARSE]) {
    const shiftSteps = stepOf(to, tier) - stepOf(from, tier);
    for (const name of METRIC_NAMES) {
      const tierValues = tierValuesOf(values, name, tier);
      if (shiftSteps > 0) tierValues.copyWithin(0, shiftSteps).fill(Number.NaN, -shiftSteps);
      if (shiftSteps < 0) tierValues.copyWithin(-shiftSteps, 0).fill(Number.NaN, 0, -shiftSteps);
    }
  }
}

function tierValuesOf(values: Float32Array, name: keyof UsageMetrics, { offset, steps }: Tier): Float32Array {
  const start = METRIC_NAMES.indexOf(name) * METRIC_LENGTH + offset;
  return values.subarray(start, start + steps);
}

function stepOf(minute: number, { minutes }: Tier): number {
  return Math.floor(minute / minutes);
}

export function emptySeries(): Float32Array {
  return new Float32Array(SERIES_LENGTH).fill(Number.NaN);
}
