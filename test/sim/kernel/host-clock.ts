// Simulates the clocks of a machine. They run slightly fast or slow, the wall clock can be stepped, and the boot clock
// restarts at each boot.

import type { Clock, Timer } from "../../../src/ports/clock.ts";
import type { Lifetime, Scheduler } from "./scheduler.ts";

/** The wall clock time at the start of a simulation, a day in 2027. */
const WALL_START_MS = 1_800_000_000_000;
/** Added to each delay, so that rounding never makes a timer fire early by its own clock. */
const ROUNDING_MS = 0.01;

export class HostClock {
  readonly #scheduler: Scheduler;
  /** Milliseconds on this clock per millisecond of simulation time. */
  readonly rate: number;
  #bootedMs: number;
  #wallOffsetMs = 0;
  #boots = 0;
  #undetectedStepsMs = 0;

  constructor(scheduler: Scheduler, rate: number, uptimeMs: number) {
    this.#scheduler = scheduler;
    this.rate = rate;
    this.#bootedMs = scheduler.nowMs - uptimeMs;
  }

  reboot(): void {
    this.#bootedMs = this.#scheduler.nowMs - 1;
    this.#boots += 1;
  }

  stepWall(byMs: number): void {
    this.#wallOffsetMs += byMs;
  }

  /** Resets the wall clock to the correct time. */
  resetWall(): void {
    this.#wallOffsetMs = 0;
  }

  bootMs(): number {
    return Math.floor((this.#scheduler.nowMs - this.#bootedMs) * this.rate);
  }

  nowMs(): number {
    return Math.floor(WALL_START_MS + this.#scheduler.nowMs * this.rate + this.#wallOffsetMs);
  }

  bootId(): string {
    return `boot ${this.#boots}`;
  }

  /** Returns the wall clock time without steps, except for those that can no longer be detected. */
  steadyMs(): number {
    return Math.floor(WALL_START_MS + this.#scheduler.nowMs * this.rate + this.#undetectedStepsMs);
  }

  /** Counts a step as elapsed time, because the machine reboots before the step is detected. */
  countStepAsElapsed(byMs: number): void {
    this.#undetectedStepsMs += byMs;
  }

  /** Returns the Clock for one process. Its timers end with the process. */
  portOf(lifetime: Lifetime): Clock {
    const after = (delayMs: number, run: () => void): Timer =>
      this.#scheduler.after(Math.max(0, delayMs) / this.rate + ROUNDING_MS, lifetime, run);
    return {
      nowMs: () => this.nowMs(),
      bootMs: () => this.bootMs(),
      bootId: () => this.bootId(),
      after,
      sleep: (delayMs) => new Promise((resolve) => void after(delayMs, resolve)),
    };
  }
}
