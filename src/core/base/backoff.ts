// Computes the delay between attempts. It doubles, so that something that keeps failing causes little load. It has a
// maximum, so that the work resumes soon after the cause is fixed. Pure.

/** The default maximum, which applies to restarts of containers. */
export const BACKOFF_MAX_MS = 60_000;

/** Returns the delay after a number of failures: 0, then `firstMs`, then doubling each time. */
export function backoffMs(firstMs: number, failures: number, maxMs: number = BACKOFF_MAX_MS): number {
  if (failures <= 0) return 0;
  return Math.min(firstMs * 2 ** Math.min(failures - 1, 20), Math.max(maxMs, firstMs));
}
