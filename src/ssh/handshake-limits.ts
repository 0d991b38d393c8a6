// Limits the number of concurrent SSH handshakes. sshd drops connections if too many handshakes run at once
// (MaxStartups 10:30:100), and newer versions penalise the source address. A coordinator that has lost all connections
// therefore reconnects to a few nodes at a time.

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

/**
 * The limit for all hosts together. Each handshake costs both sides a few milliseconds of CPU time, and all of them
 * share the coordinator's CPU.
 */
const MAX_HANDSHAKES = 16;
/**
 * The limit for each SSH server. With the default `MaxStartups`, sshd starts to drop connections at random when 10
 * handshakes are in progress.
 */
const MAX_HANDSHAKES_PER_HOST = 4;

/** Applies a coordinator's two handshake limits: per SSH server and in total. */
export class HandshakeLimits {
  readonly #total = new Semaphore(MAX_HANDSHAKES);
  readonly #perHost = new Map<string, { readonly semaphore: Semaphore; refCount: number }>();

  /** Runs a handshake with `host` once both limits allow it. */
  async run<Result>(host: string, action: () => Promise<Result>): Promise<Result> {
    const entry = this.#perHost.get(host) ?? { semaphore: new Semaphore(MAX_HANDSHAKES_PER_HOST), refCount: 0 };
    this.#perHost.set(host, entry);
    entry.refCount += 1;
    try {
      return await entry.semaphore.run(() => this.#total.run(action));
    } finally {
      entry.refCount -= 1;
      if (entry.refCount === 0) this.#perHost.delete(host);
    }
  }
}
