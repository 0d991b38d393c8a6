// The past usage of the cluster, its nodes and its services, in a fixed space for each: every minute of the last two hours, and means of five minutes
// for a day. Time comes in from outside.

import type { Figures, UsageHistoryView, UsageView } from "../../contract/usage.ts";
import { FIGURE_NAMES, rounded, totalOf } from "./figures.ts";

export const MINUTE_MS = 60_000;
/** The key of the sum over all nodes. Those of nodes and services are their IDs. */
export const WHOLE_CLUSTER = "cluster";
/** With 9,792 bytes for each, all of them stay under 10 MB. Further services have no history. */
export const MAX_SERIES = 1_000;

/** A part of a figure's values: `steps` of them from `offset` on, the newest last. */
type Tier = { readonly minutes: number; readonly steps: number; readonly offset: number };
const FINE: Tier = { minutes: 1, steps: 120, offset: 0 };
const COARSE: Tier = { minutes: 5, steps: 288, offset: FINE.steps };
const FIGURE_LENGTH = FINE.steps + COARSE.steps;
export const SERIES_LENGTH = FIGURE_LENGTH * FIGURE_NAMES.length;

export type History = {
  /** The newest minute of all series, counted from 1970. */
  minute: number;
  /** NaN where nothing was measured. */
  readonly series: Map<string, Float32Array>;
};

export function emptyHistory(): History {
  return { minute: 0, series: new Map() };
}

/** Stores the usage of one minute. `exists`: whether a node or service is still there; the past of others is dropped. */
export function record(history: History, minute: number, usage: UsageView, exists: (id: string) => boolean): void {
  const { series } = history;
  for (const [key, values] of series) {
    if (key === WHOLE_CLUSTER || exists(key)) move(values, history.minute, minute);
    else series.delete(key);
  }
  history.minute = minute;
  // requests from the services, the rest from the nodes
  const total = usage.nodes.length === 0 ? {} : { ...totalOf(usage.services), ...totalOf(usage.nodes) };
  for (const figures of [{ id: WHOLE_CLUSTER, ...total }, ...usage.nodes, ...usage.services]) {
    if (!series.has(figures.id) && series.size < MAX_SERIES) series.set(figures.id, emptySeries());
    const values = series.get(figures.id);
    if (values !== undefined) put(values, minute, figures);
  }
}

/** The last `seconds` up to and including `minute`, in the smallest steps that reach back so far. */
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

/** Makes another minute the newest. After a clock was set back, what now lies in the future is dropped. */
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
