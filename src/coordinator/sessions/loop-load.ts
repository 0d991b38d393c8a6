// Tells whether the coordinator's own work keeps it from reading its connections in time. One long step shows as a
// timer that fires late. Many short steps can let a timer fire on time by chance, so one turn of the event loop is
// timed too.

import type { Clock } from "#ports/clock.ts";

/**
 * The longest turn of an event loop that is not overloaded. A new session takes about 15 turns, which must fit several
 * times into a lease.
 */
export const MAX_TURN_MS = 50;

export class LoopLoad {
  readonly #clock: Clock;
  #timerDueAtMs = Number.POSITIVE_INFINITY;
  #turnStartedAtMs: number | undefined;
  #lastTurnMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isBusy(): boolean {
    const waitingSinceMs = this.#turnStartedAtMs ?? this.#timerDueAtMs;
    return Math.max(this.#lastTurnMs, this.#clock.bootMs() - waitingSinceMs) > MAX_TURN_MS;
  }

  /** Begins a new measurement. The caller has a timer that calls this again after `delayMs`. */
  expectTimer(delayMs: number): void {
    this.#timerDueAtMs = this.#clock.bootMs() + delayMs;
    this.#lastTurnMs = 0;
  }

  /** Adds the length of the present turn to the measurement. */
  timeTurn(): void {
    if (this.#turnStartedAtMs !== undefined) return;
    const startedAtMs = this.#clock.bootMs();
    this.#turnStartedAtMs = startedAtMs;
    this.#clock.after(0, () => {
      this.#turnStartedAtMs = undefined;
      this.#lastTurnMs = this.#clock.bootMs() - startedAtMs;
    });
  }
}
