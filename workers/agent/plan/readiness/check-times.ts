// Decides when the health check command of a program may run that does not listen yet. An earlier check could find a
// database's temporary server, or disturb the start. So these are the times of Docker Compose. Pure.

import type { HealthSpec } from "#core/model/services/service-spec.ts";

/** Without a limit, a worker with an interval of minutes would let its deployment time out. */
export const MAX_CHECK_WAIT_MS = 60_000;
/** A specification cannot tell davit's default from a `start_interval` of the same length. */
export const DEFAULT_START_INTERVAL_MS = 1_000;
const DOCKER_START_INTERVAL_MS = 5_000;

/** Returns the container's age at its next check. `lastAgeMs` is 0 before the first. */
export function nextCheckAgeMs({ intervalMs, startPeriodMs, startIntervalMs }: HealthSpec, lastAgeMs: number): number {
  const isDefault = startIntervalMs === DEFAULT_START_INTERVAL_MS || startIntervalMs === 0;
  const whileStartingMs = isDefault ? DOCKER_START_INTERVAL_MS : startIntervalMs;
  return lastAgeMs + Math.min(intervalMs, MAX_CHECK_WAIT_MS, lastAgeMs < startPeriodMs ? whileStartingMs : Infinity);
}
