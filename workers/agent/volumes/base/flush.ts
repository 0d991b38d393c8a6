// Prepares a volume for a copy or a backup that finds changed files by their ctime. A write through a memory map
// updates the ctime only if its page was clean. A flush cleans all pages, so the next write to each file shows. But a
// file that is written after the flush has dirty pages again, and its further writes do not show.

import type { Clock } from "#ports/clock.ts";

/** The kernel's clock for file timestamps can lag by one tick. */
export const CLOCK_TICK_MS = 20;

export function flushArgv(path: string): readonly string[] {
  return ["sync", "--file-system", path];
}

/**
 * Call it before the flush. Returns a time that is earlier than the ctime of every file that is written after the
 * flush has begun. The ctime of such a file cannot be trusted, so the next copy or backup must read the file again.
 */
export async function timeBeforeFlush(clock: Pick<Clock, "nowMs" | "sleep">): Promise<number> {
  const nowMs = clock.nowMs() + 1;
  await clock.sleep(CLOCK_TICK_MS);
  return nowMs;
}
