// Measures the time during which this process has been running. While one coordinator of a primary/standby pair is
// suspended, it misses the other's messages, so the suspended time must not count towards its timeouts.

import type { Clock } from "#ports/clock.ts";

/** How often a coordinator of the pair checks its timeouts. */
export const TICK_MS = 250;

export class RunningTime {
  readonly #clock: Clock;
  #bootMsAtLastTick: number;
  #runningMsAtLastTick = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#bootMsAtLastTick = clock.bootMs();
  }

  /** Never advances faster than the boot clock. */
  get nowMs(): number {
    return this.#runningMsAtLastTick + Math.min(this.#clock.bootMs() - this.#bootMsAtLastTick, 2 * TICK_MS);
  }

  /** Call this every TICK_MS. */
  tick(): void {
    this.#runningMsAtLastTick = this.nowMs;
    this.#bootMsAtLastTick = this.#clock.bootMs();
  }
}
