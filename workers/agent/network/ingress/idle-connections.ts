// Closes the proxy's keep-alive connections to removed tasks as soon as their last request has finished. A task waits
// for its open connections before it stops, so they would delay it.

import { reasonOf } from "../../../../src/core/model/errors.ts";
import type { OneByOne } from "../../../../src/core/model/one-by-one.ts";
import type { Clock, Timer } from "../../../../src/ports/clock.ts";
import type { Log } from "../../../../src/ports/log.ts";
import type { RunningProxy } from "./running-proxy.ts";

const FIRST_LOOK_MS = 100;
/**
 * The delay doubles after each check, up to this limit. A request that outlasts the first checks is likely to be a long
 * one.
 */
const LONGEST_PAUSE_MS = 2_000;

export class IdleConnections {
  readonly #proxy: RunningProxy;
  /** Prevents concurrent changes to the proxy's servers. */
  readonly #turns: OneByOne;
  readonly #clock: Clock;
  readonly #log: Log;
  #timer: Timer | undefined;

  constructor(proxy: RunningProxy, turns: OneByOne, { clock, log }: { readonly clock: Clock; readonly log: Log }) {
    this.#proxy = proxy;
    this.#turns = turns;
    this.#clock = clock;
    this.#log = log;
  }

  /** Schedules a check, and repeats it while removed servers still have connections. */
  close(delayMs: number = FIRST_LOOK_MS): void {
    this.#timer?.cancel();
    this.#timer = this.#clock.after(delayMs, () => {
      this.#turns
        .run(() => this.#look(delayMs))
        .catch((error: unknown) => this.#log.warn("cannot close idle connections", { reason: reasonOf(error) }));
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }

  async #look(waitedMs: number): Promise<void> {
    const workers = await this.#proxy.workers();
    if (workers === undefined || (await this.#proxy.sweep(workers))) return;
    this.close(Math.min(2 * waitedMs, LONGEST_PAUSE_MS));
  }
}
