// Slows down repeated logins. Each key, such as a client's address, has a few attempts without a wait. After those,
// the wait between attempts doubles, up to a minute. Keys do not affect each other, so one client cannot lock out the
// others.

import { backoffMs } from "#core/base/backoff.ts";

export const FREE_ATTEMPTS = 5;
const FIRST_WAIT_MS = 2_000;
/** The longest wait. It is short because colleagues in one office share an address. */
const MAX_WAIT_MS = 60_000;
/** A key starts afresh after this time without a counted attempt. */
const RESET_AFTER_MS = 15 * 60_000;
/** Bounds the memory. Beyond this number, the key with the oldest attempt is dropped. */
const MAX_KEYS = 10_000;

type Attempts = { readonly count: number; readonly lastAtMs: number };

export class LoginThrottle {
  /** In the order of the last attempt. */
  readonly #attempts = new Map<string, Attempts>();

  /**
   * Counts an attempt and returns 0, or returns how long the caller must still wait. Attempts are counted before their
   * result is known, so that parallel requests gain nothing.
   */
  countAttemptOrGetWaitMs(key: string, nowMs: number): number {
    const last = this.#attempts.get(key);
    // A clock that was set back must not lengthen the wait.
    const elapsedMs = last === undefined || nowMs < last.lastAtMs ? Infinity : nowMs - last.lastAtMs;
    const count = elapsedMs < RESET_AFTER_MS ? (last?.count ?? 0) : 0;
    const waitMs = backoffMs(FIRST_WAIT_MS, count + 1 - FREE_ATTEMPTS, MAX_WAIT_MS);
    if (elapsedMs < waitMs) return waitMs - elapsedMs;
    this.#attempts.delete(key);
    this.#attempts.set(key, { count: count + 1, lastAtMs: nowMs });
    const [oldestKey = key] = this.#attempts.keys();
    if (this.#attempts.size > MAX_KEYS) this.#attempts.delete(oldestKey);
    return 0;
  }

  /**
   * Takes back one attempt, after a valid login. Earlier attempts still count, so a valid login between guesses does
   * not reset the wait.
   */
  uncountAttempt(key: string): void {
    const last = this.#attempts.get(key);
    if (last !== undefined) this.#attempts.set(key, { ...last, count: last.count - 1 });
  }
}
