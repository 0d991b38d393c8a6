// Chooses when to read a disk's or the memory's free space again. An idle host with room is seldom asked. Pure.

/** A program can take about this much in a millisecond. */
const FASTEST_BYTES_PER_MS = 1024 ** 2;
const MIN_INTERVAL_MS = 100;
const MAX_INTERVAL_MS = 10_000;

/** `roomBytes` is what can still be taken before something must be done. */
export function checkIntervalMs(roomBytes: number): number {
  return Math.min(MAX_INTERVAL_MS, Math.max(MIN_INTERVAL_MS, roomBytes / FASTEST_BYTES_PER_MS));
}
