// Computes the backoff between attempts to reconnect to a node.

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
  if (attempt <= 0) return 0;
  const quickMs = Math.min(QUICK_MAX_MS, 125 * 2 ** (attempt - 1));
  const slowMs = Math.min(SLOW_MAX_MS, QUICK_MAX_MS * 2 ** (attempt - QUICK_ATTEMPTS));
  const delayMs = attempt <= QUICK_ATTEMPTS ? quickMs : slowMs;
  return Math.round(delayMs * (0.5 + jitter / 2));
}
