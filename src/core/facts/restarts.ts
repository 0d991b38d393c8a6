// Computes the restart backoff, and defines the hint for tasks that always exit successfully and were probably meant to
// run once. The delay doubles, so a broken image costs little. It is capped at one minute, so a repaired dependency is
// noticed soon. Pure.

/** The maximum delay between two attempts. */
export const BACKOFF_MAX_MS = 60_000;

/** Returns the delay after a number of failures: 0, then `firstMs`, then doubling each time. */
export function backoffMs(firstMs: number, failures: number): number {
  if (failures <= 0) return 0;
  return Math.min(firstMs * 2 ** Math.min(failures - 1, 20), Math.max(BACKOFF_MAX_MS, firstMs));
}

/** The agent and commands that wait for tasks show this message. */
export const CLEAN_EXIT_MESSAGE = "it ended by itself with exit code 0";
export const CLEAN_EXIT_RESTART_HINT = `${CLEAN_EXIT_MESSAGE}, and its restart policy starts it again: if it is to run once, write restart: on-failure, or make it a job`;

/** The agent's reason for a container that someone else stopped starts with this text. */
export const EXTERNAL_STOP_MESSAGE = "it was stopped outside davit";
