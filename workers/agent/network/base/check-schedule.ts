// Decides when a network controller checks again that its settings on the host are intact. Such a check starts about
// ten programs, which is the largest cost of an idle agent. So checks are rare unless there is a sign of a change.

import { deepEqual } from "#core/base/canonical.ts";

/** The time between checks if there is no sign of a change. A change that the kernel reports is found sooner. */
const QUIET_INTERVAL_MS = 300_000;

export class CheckSchedule {
  readonly #minIntervalMs: number;
  #last: { readonly atMs: number; readonly signs: unknown } | undefined;

  constructor(minIntervalMs: number) {
    this.#minIntervalMs = minIntervalMs;
  }

  /**
   * `signs` is plain data that changes when the result of the check may have changed, such as a count of the kernel's
   * notifications. It is undefined if changes cannot be observed.
   */
  isDue(nowMs: number, signs: unknown): boolean {
    if (this.#last === undefined) return true;
    const isQuiet = signs !== undefined && deepEqual(signs, this.#last.signs);
    return isQuiet ? nowMs - this.#last.atMs >= QUIET_INTERVAL_MS : !this.isRecent(nowMs);
  }

  /** Whether the last check is so recent that no check is due, even after a sign of a change. */
  isRecent(nowMs: number): boolean {
    return this.#last !== undefined && nowMs - this.#last.atMs < this.#minIntervalMs;
  }

  /** Records a check. `signs` must have been read before the check began. */
  record(nowMs: number, signs: unknown): void {
    this.#last = { atMs: nowMs, signs };
  }

  /** Makes the next check due at once. */
  reset(): void {
    this.#last = undefined;
  }
}
