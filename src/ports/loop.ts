// Runs a function in the background after each call to `wake`. The function can return a delay, and then runs again
// after that delay. Runs never overlap. Several calls to `wake` before a run starts cause only one run. Calls during a
// run cause one more run. A failed run is retried.

import type { Clock, Timer } from "./clock.ts";

export type LoopInput = {
  readonly clock: Pick<Clock, "after">;
  /** Resolves with the delay until the next run in milliseconds, or with undefined to wait for the next `wake`. */
  readonly run: () => Promise<number | undefined>;
  readonly onError: (error: unknown) => void;
  /** The delay after a failed run. */
  readonly retryMs: number;
};

export class Loop {
  readonly #input: LoopInput;
  #timer: Timer | undefined;
  #isRunPending = false;
  #isRunning = false;
  #isStopped = false;

  constructor(input: LoopInput) {
    this.#input = input;
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  get isRunning(): boolean {
    return this.#isRunning;
  }

  get isWoken(): boolean {
    return this.#isRunPending;
  }

  wake(): void {
    this.#isRunPending = true;
    if (this.#isRunning || this.#isStopped) return;
    this.#isRunning = true;
    queueMicrotask(() => void this.#runWhilePending());
  }

  /** Schedules the next run, replacing any earlier timer. */
  wakeIn(delayMs: number): void {
    this.#timer?.cancel();
    if (!this.#isStopped) this.#timer = this.#input.clock.after(delayMs, () => this.wake());
  }

  /** Prevents further runs. A run in progress is not interrupted. */
  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  async #runWhilePending(): Promise<void> {
    while (this.#isRunPending && !this.#isStopped) {
      this.#isRunPending = false;
      this.#timer?.cancel();
      const delayMs = await this.#runOnce();
      if (delayMs !== undefined) this.wakeIn(delayMs);
    }
    this.#isRunning = false;
  }

  async #runOnce(): Promise<number | undefined> {
    const { run, onError, retryMs } = this.#input;
    try {
      return await run();
    } catch (error) {
      onError(error);
      return retryMs;
    }
  }
}
