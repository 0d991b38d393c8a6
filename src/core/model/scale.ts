// Calculates the number of replicas of a service that can sleep (scale to zero) when idle. Pure.

import type { Service } from "./records.ts";

export const MIN_IDLE_MS = 10_000;
/** Limited because every agent keeps a listener for each port that wakes a service. */
export const MAX_WAKE_PORTS = 20;

/**
 * Returns the configured number of replicas, or fewer while the service sleeps. Returns undefined if the service is not
 * replicated.
 */
export function desiredReplicas({ mode, asleep }: Pick<Service, "mode" | "asleep">): number | undefined {
  return mode.kind === "replicated" ? Math.min(asleep ?? mode.replicas, mode.replicas) : undefined;
}

/** Returns the service without its `asleep` field. */
export function withoutSleep<Kind extends Pick<Service, "asleep">>({
  asleep: _asleep,
  ...rest
}: Kind): Omit<Kind, "asleep"> {
  return rest;
}
