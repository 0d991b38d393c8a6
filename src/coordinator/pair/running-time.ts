// Measures the time during which this process has been running. A member that was paused has missed the other member's
// messages, so the pause must not count as that one's silence.

import type { Clock } from "../../ports/clock.ts";

/** How often a member looks at its timeouts. */
export const TICK_MS = 250;

export class RunningTime {
  readonly #clock: Clock;
  #tickBootMs: number;
  #tickMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#tickBootMs = clock.bootMs();
  }

  /** Never advances faster than the boot clock. */
  get nowMs(): number {
    return this.#tickMs + Math.min(this.#clock.bootMs() - this.#tickBootMs, 2 * TICK_MS);
  }

  /** Call this every TICK_MS. */
  tick(): void {
    this.#tickMs = this.nowMs;
    this.#tickBootMs = this.#clock.bootMs();
  }
}
