// Chooses when to read a disk's or the memory's free space again. An idle host with room is seldom asked. Pure.

/** The next check comes before a program at this rate has taken the room. One that has begun may be quicker. */
const BYTES_PER_MS = { steady: 256 * 1024, shrinking: 1024 ** 2 } as const;
const MIN_INTERVAL_MS = { steady: 500, shrinking: 100 } as const;
const MAX_INTERVAL_MS = 10_000;

/** `roomBytes` is what can still be taken before something must be done. */
export function checkIntervalMs(roomBytes: number, isShrinking: boolean): number {
  const trend = isShrinking ? "shrinking" : "steady";
  return Math.min(MAX_INTERVAL_MS, Math.max(MIN_INTERVAL_MS[trend], roomBytes / BYTES_PER_MS[trend]));
}
