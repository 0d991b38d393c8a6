// Runs many small jobs, such as one for each node, in short time slices. Heartbeats and API requests are handled in
// between. With few nodes, all jobs run at once.

import type { Clock } from "#ports/clock.ts";

/** Maximum length of one time slice. Working for longer would noticeably delay requests. */
export const TIME_SLICE_MS = 10;

/** Calls `run` for each item, and then `onDone` with the time that this took, not counting the breaks. */
export function runInSlices<Item>(
  clock: Clock,
  items: Iterator<Item>,
  run: (item: Item) => void,
  onDone: (spentMs: number) => void,
): void {
  let spentMs = 0;
  const runSlice = (): void => {
    const startedMs = clock.bootMs();
    for (let next = items.next(); next.done !== true; next = items.next()) {
      run(next.value);
      const elapsedMs = clock.bootMs() - startedMs;
      if (elapsedMs < TIME_SLICE_MS) continue;
      spentMs += elapsedMs;
      clock.after(1, runSlice);
      return;
    }
    onDone(spentMs + clock.bootMs() - startedMs);
  };
  runSlice();
}
