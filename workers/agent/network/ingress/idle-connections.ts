// Closes the ingress proxy's keep-alive connections to removed tasks as soon as their last request has finished. A task
// stops only when it has no open connections, so idle connections would delay its shutdown.

import { backoffMs } from "#core/base/backoff.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { SerialQueue } from "#core/base/serial-queue.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { RunningProxy } from "./running-proxy.ts";

const INITIAL_DELAY_MS = 100;
/**
 * Maximum delay between checks. The delay doubles each time, because a request that outlasts the first checks probably
 * takes long.
 */
const MAX_DELAY_MS = 2_000;

export class IdleConnectionCloser {
  readonly #proxy: RunningProxy;
  /** Prevents concurrent changes to the proxy's servers. */
  readonly #queue: SerialQueue;
  readonly #clock: Clock;
  readonly #log: Log;
  #timer: Timer | undefined;

  constructor(proxy: RunningProxy, queue: SerialQueue, { clock, log }: { readonly clock: Clock; readonly log: Log }) {
    this.#proxy = proxy;
    this.#queue = queue;
    this.#clock = clock;
    this.#log = log;
  }

  /** Schedules a check, and repeats it while removed servers still have connections. */
  scheduleClose(attempt: number = 1): void {
    this.#timer?.cancel();
    this.#timer = this.#clock.after(backoffMs(INITIAL_DELAY_MS, attempt, MAX_DELAY_MS), () => {
      this.#queue
        .run(() => this.#closeOrRetry(attempt))
        .catch((error: unknown) => this.#log.warn("cannot close idle connections", { reason: reasonOf(error) }));
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }

  async #closeOrRetry(attempt: number): Promise<void> {
    const workers = await this.#proxy.workers();
    if (workers === undefined || (await this.#proxy.closeIdleConnections(workers))) return;
    this.scheduleClose(attempt + 1);
  }
}
