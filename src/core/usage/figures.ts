// Turns two readings of counters into rates, and adds figures up. What is unknown stays absent, and never becomes zero. Pure.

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

/** A counter that fell was reset at an unknown time, so it has no rate. */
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

/** Whole bytes, and four decimals of the others: more digits would only make answers longer. */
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
