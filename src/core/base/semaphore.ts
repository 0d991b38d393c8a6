// Limits how many actions run at the same time.

/** Grants at most `limit` permits at a time. Further callers wait in FIFO order. */
export class Semaphore {
  readonly #limit: number;
  readonly #waiting: (() => void)[] = [];
  #inUse = 0;

  constructor(limit: number) {
    this.#limit = limit;
  }

  /** Acquires a permit without waiting. If it returns true, the caller must call `release`. */
  tryAcquire(): boolean {
    if (this.#inUse >= this.#limit) return false;
    this.#inUse += 1;
    return true;
  }

  release(): void {
    const next = this.#waiting.shift();
    if (next === undefined) this.#inUse -= 1;
    else next();
  }

  async run<Result>(action: () => Promise<Result>): Promise<Result> {
    if (!this.tryAcquire()) await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      return await action();
    } finally {
      this.release();
    }
  }
}
