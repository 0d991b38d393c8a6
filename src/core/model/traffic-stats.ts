// Adds up the traffic statistics that each node's ingress proxy collects for a service. Counters keep growing across
// proxy reloads and agent restarts. They start at zero when the service gets its first route. Pure.

import type { TrafficStats } from "../../contract/ingress.ts";

export type { TrafficStats } from "../../contract/ingress.ts";

/** The counters that only increase while the service has routes on the node. */
export type TrafficCounts = Omit<TrafficStats, "open" | "firstByteMs" | "tookMs">;

/** One node's traffic statistics, by service. */
export type NodeTrafficStats = readonly { readonly serviceId: string; readonly figures: TrafficStats }[];

export const NO_TRAFFIC: TrafficStats = {
  answers: { "1": 0, "2": 0, "3": 0, "4": 0, "5": 0 },
  requests: 0,
  bytesIn: 0,
  bytesOut: 0,
  rejected: 0,
  retries: 0,
  unreached: 0,
  broken: 0,
  open: 0,
  firstByteMs: 0,
  tookMs: 0,
};

/** Adds two sets of counters. */
export function addCounts(a: TrafficCounts, b: TrafficCounts): TrafficCounts {
  return combineCounts(a, b, (one, other) => one + other);
}

/**
 * Returns the increase since `before`. If the counters are lower than before, they were reset, and their whole value is
 * the increase.
 */
export function countsSince(now: TrafficCounts, before: TrafficCounts): TrafficCounts {
  const wasReset = now.requests < before.requests || now.bytesIn < before.bytesIn || now.bytesOut < before.bytesOut;
  return wasReset ? now : combineCounts(now, before, (one, other) => Math.max(0, one - other));
}

/** Combines the statistics of several nodes or backends: sums the counters and weights the mean times by requests. */
export function sumTrafficStats(all: readonly TrafficStats[]): TrafficStats {
  const totalRequests = all.reduce((sum, { requests }) => sum + requests, 0);
  const mean = (select: (stats: TrafficStats) => number): number =>
    totalRequests === 0
      ? 0
      : Math.round(all.reduce((sum, stats) => sum + select(stats) * stats.requests, 0) / totalRequests);
  return {
    ...all.reduce<TrafficCounts>(addCounts, NO_TRAFFIC),
    open: all.reduce((sum, { open }) => sum + open, 0),
    firstByteMs: mean(({ firstByteMs }) => firstByteMs),
    tookMs: mean(({ tookMs }) => tookMs),
  };
}

function combineCounts(a: TrafficCounts, b: TrafficCounts, combine: (a: number, b: number) => number): TrafficCounts {
  return {
    answers: {
      "1": combine(a.answers["1"], b.answers["1"]),
      "2": combine(a.answers["2"], b.answers["2"]),
      "3": combine(a.answers["3"], b.answers["3"]),
      "4": combine(a.answers["4"], b.answers["4"]),
      "5": combine(a.answers["5"], b.answers["5"]),
    },
    requests: combine(a.requests, b.requests),
    bytesIn: combine(a.bytesIn, b.bytesIn),
    bytesOut: combine(a.bytesOut, b.bytesOut),
    rejected: combine(a.rejected, b.rejected),
    retries: combine(a.retries, b.retries),
    unreached: combine(a.unreached, b.unreached),
    broken: combine(a.broken, b.broken),
  };
}
