// Starts timers of any length. `setTimeout` takes at most 24.8 days, and runs a longer timer after one millisecond. Users
// choose many delays, such as a service's idle time, so a loop that waits for one would never rest.

import { MAX_TIMEOUT_MS, type Timer } from "../ports/clock.ts";

export function startTimer(delayMs: number, run: () => void): Timer {
  let handle: ReturnType<typeof setTimeout>;
  const wait = (remainingMs: number): void => {
    handle =
      remainingMs > MAX_TIMEOUT_MS
        ? setTimeout(() => wait(remainingMs - MAX_TIMEOUT_MS), MAX_TIMEOUT_MS)
        : setTimeout(run, remainingMs);
  };
  wait(delayMs);
  return { cancel: () => clearTimeout(handle) };
}
