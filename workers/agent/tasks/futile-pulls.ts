// Spaces out the pulls of an image that would fail again: one for another architecture, or one that does not fit on the
// disk. Registries count such pulls, and Docker Hub allows a host only 100 in six hours without a login.

import { backoffMs } from "#core/base/backoff.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { Clock } from "#ports/clock.ts";
import { EngineError } from "#ports/container-engine.ts";
import { NO_SPACE_PATTERN } from "../plan/outcome.ts";

const FIRST_DELAY_MS = 30_000;
const MAX_DELAY_MS = 1_800_000;
/** Rotated logs free less than this. */
const MIN_FREED_BYTES = 32 * 1024 ** 2;

type Failure = {
  readonly error: unknown;
  readonly count: number;
  readonly retryAtMs: number;
  /** With this much free space, the pull is tried again at once. */
  readonly retryAtFreeBytes: number;
};

export class FutilePulls {
  readonly #clock: Pick<Clock, "bootMs">;
  readonly #readFreeBytes: () => number;
  readonly #failures = new Map<string, Failure>();

  constructor(clock: Pick<Clock, "bootMs">, readFreeBytes: () => number) {
    this.#clock = clock;
    this.#readFreeBytes = readFreeBytes;
  }

  /** Runs `pull`, or rejects with its last error. A new task always pulls, because its owner may have removed the cause. */
  async run(image: string, isRetry: boolean, pull: () => Promise<void>): Promise<void> {
    const nowMs = this.#clock.bootMs();
    for (const [name, { retryAtMs }] of this.#failures)
      if (nowMs > retryAtMs + MAX_DELAY_MS) this.#failures.delete(name);
    const last = this.#failures.get(image);
    const freeBytes = this.#readFreeBytes();
    if (isRetry && last !== undefined && nowMs < last.retryAtMs && freeBytes < last.retryAtFreeBytes) throw last.error;
    this.#failures.delete(image);
    try {
      await pull();
    } catch (error) {
      const isFull = NO_SPACE_PATTERN.test(reasonOf(error));
      const count = (last?.count ?? 0) + 1;
      if (isFull || (error instanceof EngineError && error.kind === "wrong_platform"))
        this.#failures.set(image, {
          error,
          count,
          retryAtMs: this.#clock.bootMs() + backoffMs(FIRST_DELAY_MS, count, MAX_DELAY_MS),
          retryAtFreeBytes: isFull ? freeBytes + MIN_FREED_BYTES : Infinity,
        });
      throw error;
    }
  }
}
