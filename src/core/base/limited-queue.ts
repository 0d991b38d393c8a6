// Runs a limited number of async calls at once. The others start in the order in which they were added.

export class LimitedQueue {
  readonly #waiting: (() => void)[] = [];
  #freeCount: number;

  constructor(limit: number) {
    this.#freeCount = limit;
  }

  async run<Result>(call: () => Promise<Result>): Promise<Result> {
    if (this.#freeCount > 0) this.#freeCount -= 1;
    else await new Promise<void>((resolve) => void this.#waiting.push(resolve));
    try {
      return await call();
    } finally {
      const startNext = this.#waiting.shift();
      if (startNext === undefined) this.#freeCount += 1;
      else startNext();
    }
  }
}
