// Decides when davit may dial an SSH server again. Many hosts have the rule `ufw limit ssh`, which refuses the sixth
// connection from one address in 30 s. It counts a refused one twice, so a client that keeps trying never gets in.
// Such a refusal looks like that of a host whose SSH server is starting. Pure.

export const RATE_WINDOW_MS = 30_000;

/** For the first 15 s, a host is probably booting, and should be back soon after its SSH server. */
const QUICK_DELAYS_MS: readonly number[] = [0, 1_000, 2_000, 2_000, 2_000, 2_000, 2_000, 2_000, 2_000];
/** At this pace, the limit counts two refused connections and the new one, which makes five. */
const SLOW_DELAY_MS = 11_000;
/** A session retries after 7.5 s at the earliest by then. If it were sent away, it would lose a whole retry. */
const MAX_WAIT_MS = 3_500;
/** Fewer than five, because the limit also counts the connections of other programs, such as the user's own ssh. */
const MIN_CONNECTIONS_FOR_LIMIT = 3;

/** The attempts in a row that a host has turned away. */
export type Failures = { readonly count: number; readonly lastAtMs: number };

/** Returns how long a caller waits before it dials, or undefined if it must ask again later. */
export function dialDelayMs({ count, lastAtMs }: Failures, nowMs: number): number | undefined {
  const quickDelayMs = QUICK_DELAYS_MS[count - 1];
  const delayMs = Math.max(0, lastAtMs + (quickDelayMs ?? SLOW_DELAY_MS) - nowMs);
  return delayMs <= (quickDelayMs === undefined ? MAX_WAIT_MS : 0) ? delayMs : undefined;
}

/** When a server has accepted this machine's connections, and when its rate limit has refused one. */
export type DialHistory = { readonly acceptedAtMs: readonly number[]; readonly limitedAtMs?: number | undefined };

/** A time in the future is not recent, because the clock was set back. */
export function isRecent(atMs: number, nowMs: number): boolean {
  return atMs <= nowMs && nowMs - atMs <= RATE_WINDOW_MS;
}

export function afterAcceptance({ acceptedAtMs }: DialHistory, nowMs: number): DialHistory {
  return { acceptedAtMs: [...acceptedAtMs, nowMs].slice(-MIN_CONNECTIONS_FOR_LIMIT) };
}

/** A server that has just accepted several connections is running, so the refusal comes from a rate limit. */
export function afterRefusal(history: DialHistory, nowMs: number): DialHistory {
  const recentCount = history.acceptedAtMs.filter((atMs) => isRecent(atMs, nowMs)).length;
  return recentCount < MIN_CONNECTIONS_FOR_LIMIT ? history : { acceptedAtMs: [], limitedAtMs: nowMs };
}

/** Returns 0 if no limit is known to be in effect. */
export function remainingLimitMs({ limitedAtMs }: DialHistory, nowMs: number): number {
  return limitedAtMs !== undefined && isRecent(limitedAtMs, nowMs) ? limitedAtMs + RATE_WINDOW_MS + 1 - nowMs : 0;
}
