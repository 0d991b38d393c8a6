// Adds up the traffic statistics that each node's ingress proxy collects for a service. Counters keep growing across
// proxy reloads and agent restarts. They start at zero when the service gets its first route. Pure.

import type { TrafficStats } from "#contract/network/ingress.ts";

export type { TrafficStats } from "#contract/network/ingress.ts";

/** The counters that only increase while the service has routes on the node. */
export type TrafficCounts = Omit<TrafficStats, "open" | "firstByteMs" | "tookMs">;

/** One node's traffic statistics (`figures`), by service. */
export type NodeTrafficStats = readonly { readonly serviceId: string; readonly figures: TrafficStats }[];

/**
 * All-zero statistics. `answers` counts responses by status class ("2" is 2xx), `unreached` counts requests that
 * reached no container, `broken` counts incomplete or invalid responses, `open` is the number of open requests or
 * connections, and `tookMs` is the mean total response time.
 */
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
  return combineCounts(a, b, (left, right) => left + right);
}

/**
 * Returns the increase since `before`. If the counters are lower than before, they were reset, and their whole value is
 * the increase.
 */
export function countsSince(currentCounts: TrafficCounts, before: TrafficCounts): TrafficCounts {
  const wasReset =
    currentCounts.requests < before.requests ||
    currentCounts.bytesIn < before.bytesIn ||
    currentCounts.bytesOut < before.bytesOut;
  return wasReset ? currentCounts : combineCounts(currentCounts, before, (left, right) => Math.max(0, left - right));
}

/** Combines the statistics of several nodes or backends: sums the counters and weights the mean times by requests. */
export function sumTrafficStats(statsList: readonly TrafficStats[]): TrafficStats {
  const totalRequests = statsList.reduce((sum, { requests }) => sum + requests, 0);
  const mean = (select: (stats: TrafficStats) => number): number =>
    totalRequests === 0
      ? 0
      : Math.round(statsList.reduce((sum, stats) => sum + select(stats) * stats.requests, 0) / totalRequests);
  return {
    ...statsList.reduce<TrafficCounts>(addCounts, NO_TRAFFIC),
    open: statsList.reduce((sum, { open }) => sum + open, 0),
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
