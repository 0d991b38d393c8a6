// Computes the restart backoff. The delay doubles, so that a container that keeps crashing causes little load. It is
// capped at one minute, so that the task recovers soon after the cause is fixed. Also defines the messages for tasks
// that exited successfully. Pure.

/** The maximum delay between two attempts. */
export const BACKOFF_MAX_MS = 60_000;

/** Returns the delay after a number of failures: 0, then `firstMs`, then doubling each time. */
export function backoffMs(firstMs: number, failures: number): number {
  if (failures <= 0) return 0;
  return Math.min(firstMs * 2 ** Math.min(failures - 1, 20), Math.max(BACKOFF_MAX_MS, firstMs));
}

/** The message for a task that exited successfully. Both the agent and the CLI show it. */
export const CLEAN_EXIT_MESSAGE = "it ended by itself with exit code 0";
export const CLEAN_EXIT_RESTART_HINT = `${CLEAN_EXIT_MESSAGE}, and its restart policy starts it again: if it is to run once, write restart: on-failure, or make it a job`;
