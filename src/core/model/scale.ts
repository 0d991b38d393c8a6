// Calculates the number of replicas of a service that can sleep (scale to zero) when idle. Pure.

import type { Service } from "./records.ts";

export const MIN_IDLE_MS = 10_000;
/** The maximum number of ports that can wake a service. Every agent keeps a listener for each such port. */
export const MAX_WAKE_PORTS = 20;

/**
 * Returns the configured number of replicas, or the reduced number while the service sleeps, or 0 while it is stopped.
 * Returns undefined if the service is not replicated.
 */
export function desiredReplicas(service: Pick<Service, "mode" | "idleReplicas" | "stopped">): number | undefined {
  const { mode, idleReplicas, stopped } = service;
  if (mode.kind !== "replicated") return undefined;
  return stopped === true ? 0 : Math.min(idleReplicas ?? mode.replicas, mode.replicas);
}

/** Returns the service without its `idleReplicas` field, so that it has its configured number of replicas again. */
export function withoutIdleReplicas<Kind extends Pick<Service, "idleReplicas">>({
  idleReplicas: _asleep,
  ...rest
}: Kind): Omit<Kind, "idleReplicas"> {
  return rest;
}
