// Implements a clock that advances only when the test calls `advance`. Timers fire in order of their due time, then of
// their creation.

import type { Clock, Timer } from "#ports/clock.ts";

type PendingTimer = { readonly atMs: number; readonly seq: number; readonly run: () => void };

export class FakeClock implements Clock {
  #bootMs: number;
  #wallOffsetMs: number;
  #seq = 0;
  #timers: PendingTimer[] = [];

  constructor(bootMs = 1_000_000, wallMs = 1_800_000_000_000) {
    this.#bootMs = bootMs;
    this.#wallOffsetMs = wallMs - bootMs;
  }

  nowMs(): number {
    return this.#bootMs + this.#wallOffsetMs;
  }

  bootMs(): number {
    return this.#bootMs;
  }

  bootId(): string {
    return "boot";
  }

  after(delayMs: number, run: () => void): Timer {
    const timer = { atMs: this.#bootMs + Math.max(0, delayMs), seq: this.#seq++, run };
    this.#timers.push(timer);
    return { cancel: () => void (this.#timers = this.#timers.filter((other) => other !== timer)) };
  }

  sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => void this.after(delayMs, resolve));
  }

  /** Steps the wall clock. The boot clock is not affected. */
  stepWall(byMs: number): void {
    this.#wallOffsetMs += byMs;
  }

  /** Advances time, fires the timers that become due, and runs pending promise callbacks after each one. */
  async advance(byMs: number): Promise<void> {
    const untilMs = this.#bootMs + byMs;
    await settle();
    for (;;) {
      const due = this.#timers
        .filter((timer) => timer.atMs <= untilMs)
        .sort((a, b) => a.atMs - b.atMs || a.seq - b.seq)[0];
      if (due === undefined) break;
      this.#timers = this.#timers.filter((timer) => timer !== due);
      this.#bootMs = Math.max(this.#bootMs, due.atMs);
      due.run();
      await settle();
    }
    this.#bootMs = untilMs;
  }
}

/** Runs pending promise callbacks. */
export async function settle(): Promise<void> {
  for (let turn = 0; turn < 50; turn++) await Promise.resolve();
}
