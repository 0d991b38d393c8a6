// Computes usage metrics as rates from two counter readings, and sums metrics. An unknown value stays absent and never
// becomes zero. Pure.

import type { Figures } from "../../contract/usage.ts";
import type { Counters } from "../model/usage-counters.ts";

const COUNTER_OF = {
  cpuCores: "cpuSeconds",
  memoryBytes: "memoryBytes",
  receivedBytesPerSecond: "receivedBytes",
  sentBytesPerSecond: "sentBytes",
  requestsPerSecond: "requests",
  errorsPerSecond: "errors",
} as const satisfies Record<keyof Figures, keyof Counters>;

export const FIGURE_NAMES = Object.keys(COUNTER_OF) as readonly (keyof Figures)[];

/**
 * Computes the metrics between two readings. A counter that decreased was reset at an unknown time, so it has no rate.
 */
export function figuresBetween(before: Counters | undefined, after: Counters, spanMs: number): Figures {
  return figuresBy((name) => {
    const [from, to] = [before?.[COUNTER_OF[name]], after[COUNTER_OF[name]]];
    if (name === "memoryBytes") return to;
    return from === undefined || to === undefined || to < from ? undefined : ((to - from) * 1_000) / spanMs;
  });
}

export function totalOf(all: readonly Figures[]): Figures {
  return figuresBy((name) => {
    const known = all.flatMap((figures) => figures[name] ?? []);
    return known.length === 0 ? undefined : known.reduce((sum, value) => sum + value);
  });
}

/** Rounds byte values to integers and other values to four decimals. More digits would only make responses longer. */
export function rounded(name: keyof Figures, value: number): number {
  return name.includes("Bytes") ? Math.round(value) : Math.round(value * 10_000) / 10_000;
}

function figuresBy(valueOf: (name: keyof Figures) => number | undefined): Figures {
  const figures: { -readonly [Name in keyof Figures]: number } = {};
  for (const name of FIGURE_NAMES) {
    const value = valueOf(name);
    if (value !== undefined) figures[name] = rounded(name, value);
  }
  return figures;
}
