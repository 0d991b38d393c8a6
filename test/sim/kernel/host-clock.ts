// Simulates the clocks of a machine. They run slightly fast or slow, the wall clock can be stepped, and the boot clock
// restarts at each boot.

import type { Clock, Timer } from "#ports/clock.ts";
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
  /** Tells the boots of two machines apart. */
  bootPrefix = "boot";
  #undetectedStepsMs = 0;
  /** The simulation times between which the boot clock last stood still. */
  #standstill = { fromMs: -Infinity, untilMs: -Infinity, lengthMs: 0 };

  constructor(scheduler: Scheduler, rate: number, uptimeMs: number) {
    this.#scheduler = scheduler;
    this.rate = rate;
    this.#bootedMs = scheduler.nowMs - uptimeMs;
  }

  reboot(): void {
    this.#bootedMs = this.#scheduler.nowMs - 1;
    this.#boots += 1;
    this.#standstill = { fromMs: -Infinity, untilMs: -Infinity, lengthMs: 0 };
  }

  /** Stops the boot clock for a while, as a hypervisor does. With 0, it ends a standstill. */
  standStill(forMs: number): void {
    const { nowMs } = this.#scheduler;
    if (forMs === 0 && nowMs >= this.#standstill.untilMs) return;
    this.#bootedMs += this.#stoodStillMs();
    // Like a pause of a process, a short standstill does not end a longer one.
    const lengthMs = forMs === 0 ? 0 : Math.max(forMs, this.#standstill.untilMs - nowMs);
    this.#standstill = { fromMs: nowMs, untilMs: nowMs + lengthMs, lengthMs };
  }

  /** Whether the boot clock stands still, or did so during the last `ms`. */
  hasStoodStillWithin(ms: number): boolean {
    return this.#scheduler.nowMs < this.#standstill.untilMs + ms;
  }

  #stoodStillMs(): number {
    return Math.min(this.#scheduler.nowMs - this.#standstill.fromMs, this.#standstill.lengthMs);
  }

  stepWall(byMs: number): void {
    this.#wallOffsetMs += byMs;
  }

  /** Resets the wall clock to the correct time. */
  resetWall(): void {
    this.#wallOffsetMs = 0;
  }

  bootMs(): number {
    return Math.floor((this.#scheduler.nowMs - this.#bootedMs - this.#stoodStillMs()) * this.rate);
  }

  nowMs(): number {
    return Math.floor(WALL_START_MS + this.#scheduler.nowMs * this.rate + this.#wallOffsetMs);
  }

  bootId(): string {
    return `${this.bootPrefix} ${this.#boots}`;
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
