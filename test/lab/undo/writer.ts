// Sends numbered writes at a fixed rate, however long the answers take, and notes which are acknowledged.

import { waitUntil } from "../harness/cluster.ts";

const WRITES_PER_SECOND = 20;

export class Writer {
  readonly acknowledged: number[] = [];
  readonly failures: string[] = [];
  /** The longest time from one acknowledgement to the next. */
  longestGapMs = 0;
  #acknowledgedAtMs = performance.now();
  readonly #pending: Promise<void>[] = [];
  readonly #timer: ReturnType<typeof setInterval>;

  constructor(write: () => readonly [id: number, answer: Promise<unknown>]) {
    this.#timer = setInterval(() => this.#pending.push(this.#note(...write())), 1_000 / WRITES_PER_SECOND);
  }

  async #note(id: number, answer: Promise<unknown>): Promise<void> {
    try {
      await answer;
      this.acknowledged.push(id);
      this.longestGapMs = Math.max(this.longestGapMs, performance.now() - this.#acknowledgedAtMs);
      this.#acknowledgedAtMs = performance.now();
    } catch (error) {
      this.failures.push(String(error));
    }
  }

  async untilMore(count = 10): Promise<void> {
    const wanted = this.acknowledged.length + count;
    await waitUntil("writes are acknowledged", 90_000, () => this.acknowledged.length >= wanted).catch((cause) => {
      throw new Error(`no writes are acknowledged. The last failure: ${this.failures.at(-1)}`, { cause });
    });
  }

  async stop(): Promise<void> {
    clearInterval(this.#timer);
    await Promise.all(this.#pending);
  }
}
