// Gives each key its own queue of async calls. A queue exists only while it has calls, because keys such as the names
// of previews and their tokens never come back.

type Queue = { run<Result>(call: () => Promise<Result>): Promise<Result> };

export class QueuesByKey {
  readonly #createQueue: () => Queue;
  readonly #entries = new Map<string, { readonly queue: Queue; callCount: number }>();

  constructor(createQueue: () => Queue) {
    this.#createQueue = createQueue;
  }

  async run<Result>(key: string, call: () => Promise<Result>): Promise<Result> {
    const entry = this.#entries.get(key) ?? { queue: this.#createQueue(), callCount: 0 };
    this.#entries.set(key, entry);
    entry.callCount += 1;
    try {
      return await entry.queue.run(call);
    } finally {
      entry.callCount -= 1;
      if (entry.callCount === 0) this.#entries.delete(key);
    }
  }
}
