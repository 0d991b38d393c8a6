// Adds up the traffic statistics that each node's ingress proxy collects for a service. Counters keep growing across
// proxy reloads and agent restarts. They start at zero when the service gets its first route. Pure.

import type { IngressFigures } from "../../contract/ingress.ts";

export type { IngressFigures } from "../../contract/ingress.ts";

/** The counters that only increase while the service has routes on the node. */
export type IngressCounts = Omit<IngressFigures, "open" | "firstByteMs" | "tookMs">;

/** One node's traffic statistics, by service. */
export type NodeIngressFigures = readonly { readonly serviceId: string; readonly figures: IngressFigures }[];

export const NO_FIGURES: IngressFigures = {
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
export function addCounts(a: IngressCounts, b: IngressCounts): IngressCounts {
  return eachOf(a, b, (one, other) => one + other);
}

/**
 * Returns the increase since `before`. If the counters are lower than before, they were reset, and their whole value is
 * the increase.
 */
export function countsSince(now: IngressCounts, before: IngressCounts): IngressCounts {
  const isAnew = now.requests < before.requests || now.bytesIn < before.bytesIn || now.bytesOut < before.bytesOut;
  return isAnew ? now : eachOf(now, before, (one, other) => Math.max(0, one - other));
}

/** Combines the statistics of several nodes or backends: sums the counters and weights the mean times by requests. */
export function sumFigures(all: readonly IngressFigures[]): IngressFigures {
  const asked = all.reduce((sum, { requests }) => sum + requests, 0);
  const mean = (of: (figures: IngressFigures) => number): number =>
    asked === 0 ? 0 : Math.round(all.reduce((sum, each) => sum + of(each) * each.requests, 0) / asked);
  return {
    ...all.reduce<IngressCounts>(addCounts, NO_FIGURES),
    open: all.reduce((sum, { open }) => sum + open, 0),
    firstByteMs: mean(({ firstByteMs }) => firstByteMs),
    tookMs: mean(({ tookMs }) => tookMs),
  };
}

function eachOf(a: IngressCounts, b: IngressCounts, join: (a: number, b: number) => number): IngressCounts {
  return {
    answers: {
      "1": join(a.answers["1"], b.answers["1"]),
      "2": join(a.answers["2"], b.answers["2"]),
      "3": join(a.answers["3"], b.answers["3"]),
      "4": join(a.answers["4"], b.answers["4"]),
      "5": join(a.answers["5"], b.answers["5"]),
    },
    requests: join(a.requests, b.requests),
    bytesIn: join(a.bytesIn, b.bytesIn),
    bytesOut: join(a.bytesOut, b.bytesOut),
    rejected: join(a.rejected, b.rejected),
    retries: join(a.retries, b.retries),
    unreached: join(a.unreached, b.unreached),
    broken: join(a.broken, b.broken),
  };
}
