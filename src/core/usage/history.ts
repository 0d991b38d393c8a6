// Stores the usage history of the cluster, its nodes and its services in fixed-size series: one value per minute for
// two hours, and five-minute means for a day. The caller passes in the time.

import type { Figures, UsageHistoryView, UsageView } from "../../contract/usage.ts";
import { FIGURE_NAMES, rounded, totalOf } from "./figures.ts";

export const MINUTE_MS = 60_000;
/** The series key for the sum over all nodes. Nodes and services use their IDs as keys. */
export const WHOLE_CLUSTER = "cluster";
/** At 9,792 bytes per series, this limit keeps the history under 10 MB. Further services get no history. */
export const MAX_SERIES = 1_000;

/** One resolution of a metric's history: `steps` values starting at `offset`, newest last. */
type Tier = { readonly minutes: number; readonly steps: number; readonly offset: number };
const FINE: Tier = { minutes: 1, steps: 120, offset: 0 };
const COARSE: Tier = { minutes: 5, steps: 288, offset: FINE.steps };
const FIGURE_LENGTH = FINE.steps + COARSE.steps;
export const SERIES_LENGTH = FIGURE_LENGTH * FIGURE_NAMES.length;

export type History = {
  /** The newest minute of all series, counted from the Unix epoch. */
  minute: number;
  /** The values by series key. NaN means that nothing was measured. */
  readonly series: Map<string, Float32Array>;
};

export function emptyHistory(): History {
  return { minute: 0, series: new Map() };
}

/**
 * Stores the usage of one minute. `exists` reports whether a node or service still exists; the history of removed ones
 * is dropped.
 */
export function record(history: History, minute: number, usage: UsageView, exists: (id: string) => boolean): void {
  const { series } = history;
  for (const [key, values] of series) {
    if (key === WHOLE_CLUSTER || exists(key)) move(values, history.minute, minute);
    else series.delete(key);
  }
  history.minute = minute;
  // Request metrics are summed over the services, all other metrics over the nodes.
  const total = usage.nodes.length === 0 ? {} : { ...totalOf(usage.services), ...totalOf(usage.nodes) };
  for (const figures of [{ id: WHOLE_CLUSTER, ...total }, ...usage.nodes, ...usage.services]) {
    if (!series.has(figures.id) && series.size < MAX_SERIES) series.set(figures.id, emptySeries());
    const values = series.get(figures.id);
    if (values !== undefined) put(values, minute, figures);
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
  move(values, history.minute, minute);
  const tier = seconds <= FINE.steps * 60 ? FINE : COARSE;
  const stepSeconds = tier.minutes * 60;
  const steps = Math.min(Math.ceil(seconds / stepSeconds), tier.steps);
  const columns = FIGURE_NAMES.map((name) => [
    name,
    Array.from(partOf(values, name, tier).subarray(-steps), (one) => (Number.isNaN(one) ? null : rounded(name, one))),
  ]);
  return {
    startMs: (stepOf(minute, tier) - steps + 1) * stepSeconds * 1_000,
    stepSeconds,
    ...(Object.fromEntries(columns) as Pick<UsageHistoryView, keyof Figures>),
  };
}

function put(values: Float32Array, minute: number, figures: Figures): void {
  for (const name of FIGURE_NAMES) {
    const fine = partOf(values, name, FINE);
    fine[FINE.steps - 1] = figures[name] ?? Number.NaN;
    const known = fine.subarray(-1 - (minute % COARSE.minutes)).filter((value) => !Number.isNaN(value));
    partOf(values, name, COARSE)[COARSE.steps - 1] = known.reduce((sum, value) => sum + value, 0) / known.length;
  }
}

/**
 * Shifts a series so that minute `to` is the newest. If the clock was set back, values that now lie in the future are
 * dropped.
 */
function move(values: Float32Array, from: number, to: number): void {
  for (const tier of [FINE, COARSE]) {
    const by = stepOf(to, tier) - stepOf(from, tier);
    for (const name of FIGURE_NAMES) {
      const part = partOf(values, name, tier);
      if (by > 0) part.copyWithin(0, by).fill(Number.NaN, -by);
      if (by < 0) part.copyWithin(-by, 0).fill(Number.NaN, 0, -by);
    }
  }
}

function partOf(values: Float32Array, name: keyof Figures, { offset, steps }: Tier): Float32Array {
  const start = FIGURE_NAMES.indexOf(name) * FIGURE_LENGTH + offset;
  return values.subarray(start, start + steps);
}

function stepOf(minute: number, { minutes }: Tier): number {
  return Math.floor(minute / minutes);
}

function emptySeries(): Float32Array {
  return new Float32Array(SERIES_LENGTH).fill(Number.NaN);
}
