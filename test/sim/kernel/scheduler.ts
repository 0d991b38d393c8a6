// Runs events in virtual time, from a heap ordered by time and then by creation. After each event, JSC's
// `drainMicrotasks` runs all pending promise callbacks without a turn of the real event loop. Real timers and threads
// therefore cannot interfere, and the order of events is deterministic.

import { drainMicrotasks } from "bun:jsc";
import type { Timer } from "#ports/clock.ts";

/**
 * The lifetime of a process, or of a machine with its processes. Its events are dropped after it ends, and postponed
 * while it is paused.
 */
export class Lifetime {
  readonly name: string;
  readonly #parent: Lifetime | undefined;
  #isEnded = false;
  #pausedUntilMs = 0;

  constructor(name: string, parent?: Lifetime) {
    this.name = name;
    this.#parent = parent;
  }

  get isAlive(): boolean {
    return !this.#isEnded && (this.#parent?.isAlive ?? true);
  }

  get pausedUntilMs(): number {
    return Math.max(this.#pausedUntilMs, this.#parent?.pausedUntilMs ?? 0);
  }

  end(): void {
    this.#isEnded = true;
  }

  pauseUntil(atMs: number): void {
    this.#pausedUntilMs = Math.max(this.#pausedUntilMs, atMs);
  }

  /** Ends a pause immediately. */
  unpause(): void {
    this.#pausedUntilMs = 0;
  }
}

/** This many events within LIVELOCK_WINDOW_MS indicate a busy loop. */
const MAX_EVENTS = 100_000;
const LIVELOCK_WINDOW_MS = 100;

type Event = {
  atMs: number;
  readonly order: number;
  readonly lifetime: Lifetime | undefined;
  run: (() => void) | undefined;
  /** The event became due while its process was paused. */
  isPostponed: boolean;
};

export class Scheduler {
  readonly #heap: Event[] = [];
  #sinceMs = 0;
  #events = 0;
  #order = 0;
  /** The simulation time in milliseconds since the start. */
  nowMs = 0;
  /** The number of events run so far. */
  count = 0;
  /** Called after each event and its promise callbacks. */
  afterEach: () => void = () => {};

  /** The number of events that are yet to run. */
  get pendingCount(): number {
    return this.#heap.filter(({ run, lifetime }) => run !== undefined && lifetime?.isAlive !== false).length;
  }

  /** Schedules a callback. `life` is the process or machine that owns it, or undefined for the simulation itself. */
  after(delayMs: number, lifetime: Lifetime | undefined, run: () => void): Timer {
    const event: Event = {
      atMs: this.nowMs + Math.max(0, delayMs),
      order: this.#order++,
      lifetime,
      run,
      isPostponed: false,
    };
    this.#push(event);
    return { cancel: () => void (event.run = undefined) };
  }

  /**
   * Runs `work` after a delay and returns a promise for its result or error. The promise never settles if `life` ends
   * first.
   */
  later<Result>(delayMs: number, lifetime: Lifetime | undefined, work: () => Result): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.after(delayMs, lifetime, () => {
        try {
          resolve(work());
        } catch (error) {
          reject(error);
        }
      });
    });
  }

  /** Call after a pause ends early. Postponed events then run now, in their original order and before later events. */
  releasePostponed(): void {
    for (const event of this.#heap)
      if (event.isPostponed && (event.lifetime?.pausedUntilMs ?? 0) <= this.nowMs) event.atMs = this.nowMs;
    // a sorted list is a heap
    this.#heap.sort((a, b) => a.atMs - b.atMs || a.order - b.order);
  }

  /** Runs events up to that time. Returns false as soon as `stop` returns true. */
  runUntil(atMs: number, stop: () => boolean = () => false): boolean {
    drainMicrotasks();
    for (let next = this.#heap[0]; next !== undefined && next.atMs <= atMs; next = this.#heap[0]) {
      this.#pop();
      this.#run(next);
      if (stop()) return false;
    }
    this.nowMs = Math.max(this.nowMs, atMs);
    return true;
  }

  #run(event: Event): void {
    const { lifetime: life, run } = event;
    if (run === undefined || life?.isAlive === false) return;
    const pausedUntilMs = life?.pausedUntilMs ?? 0;
    if (pausedUntilMs > event.atMs) {
      event.atMs = pausedUntilMs;
      event.isPostponed = true;
      this.#push(event);
      return;
    }
    this.#events = event.atMs - this.#sinceMs < LIVELOCK_WINDOW_MS ? this.#events + 1 : 0;
    if (this.#events === 0) this.#sinceMs = event.atMs;
    if (this.#events > MAX_EVENTS)
      throw new Error(`${MAX_EVENTS} events within ${LIVELOCK_WINDOW_MS} ms: something spins`);
    this.nowMs = event.atMs;
    this.count += 1;
    run();
    drainMicrotasks();
    this.afterEach();
  }

  #push(event: Event): void {
    const heap = this.#heap;
    let at = heap.length;
    heap.push(event);
    while (at > 0) {
      const up = (at - 1) >> 1;
      const parent = heap[up];
      if (parent === undefined || isBefore(parent, event)) break;
      heap[at] = parent;
      at = up;
    }
    heap[at] = event;
  }

  #pop(): void {
    const heap = this.#heap;
    const last = heap.pop();
    if (last === undefined || heap.length === 0) return;
    let at = 0;
    for (;;) {
      const left = heap[2 * at + 1];
      const right = heap[2 * at + 2];
      const isRight = left !== undefined && right !== undefined && isBefore(right, left);
      const child = isRight ? right : left;
      if (child === undefined || isBefore(last, child)) break;
      heap[at] = child;
      at = isRight ? 2 * at + 2 : 2 * at + 1;
    }
    heap[at] = last;
  }
}

function isBefore(a: Event, b: Event): boolean {
  return a.atMs < b.atMs || (a.atMs === b.atMs && a.order < b.order);
}
