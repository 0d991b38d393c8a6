// Computes the backoff between attempts to reconnect to a node.

import { backoffMs } from "#core/base/backoff.ts";

/**
 * The number of attempts with a short delay. They fit into a node's lease (the 6 s for which a node may be silent), so
 * that a brief outage does not make the lease expire.
 */
const QUICK_ATTEMPTS = 8;
const QUICK_MAX_MS = 1_000;
const SLOW_MAX_MS = 15_000;

/**
 * Returns the delay before attempt number `attempt`. Attempt 0 has no delay, quick attempts wait at most 1 s, and later
 * ones at most 15 s. `jitter` (0 ≤ x < 1) scales the delay to between 50% and 100%, so that nodes do not all reconnect
 * at once.
 */
export function reconnectDelayMs(attempt: number, jitter: number): number {
  const quickMs = backoffMs(125, attempt, QUICK_MAX_MS);
  const slowMs = backoffMs(2 * QUICK_MAX_MS, attempt - QUICK_ATTEMPTS, SLOW_MAX_MS);
  const delayMs = attempt <= QUICK_ATTEMPTS ? quickMs : slowMs;
  return Math.round(delayMs * (0.5 + jitter / 2));
}
