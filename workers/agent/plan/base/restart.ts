// Applies a task's restart policy: decides whether an ended attempt (one run of its container) is retried, and when.
// The backoff doubles up to a cap, and resets after a long-running attempt. After two or more consecutive failures, a
// retry is delayed even if the configured delay is 0. This slows a crash loop. Has no side effects.

import { backoffMs } from "#core/base/backoff.ts";
import type { RestartPolicy } from "#core/model/services/service-spec.ts";
import type { TaskRun } from "./types.ts";

/** The minimum delay after two or more consecutive failures, regardless of the policy. */
export const RETRY_DELAY_MIN_MS = 500;
/** An attempt that ran at least this long resets the backoff. */
export const STABLE_RUN_MS = 60_000;
/** The number of retry timestamps that are kept. No realistic policy allows more attempts within its window. */
export const MAX_RETRY_TIMESTAMPS = 100;

export type EndedAttempt = {
  readonly policy: RestartPolicy;
  /** True for a job, and for a program that is done. */
  readonly runsOnce: boolean;
  readonly succeeded: boolean;
  /** True if the host or Docker ended the attempt. It does not count as a failure and is retried without delay. */
  readonly interrupted: boolean;
  /** Docker did not answer before the container ran. */
  readonly isUnanswered?: boolean;
  readonly nowMs: number;
};

/** An attempt at the same moment would take Docker's last failure for its own, without asking again. */
const UNANSWERED_DELAY_MS = 1_000;

export type RetryDecision =
  | { readonly retryAtMs: number; readonly quickExitsInARow: number }
  | { readonly isLastAttempt: true; readonly reason: string };

/** Decides whether and when an ended attempt is retried. */
export function decideRetry(run: TaskRun, attempt: EndedAttempt): RetryDecision {
  const { policy, nowMs } = attempt;
  if (attempt.succeeded && (attempt.runsOnce || policy.condition === "on-failure"))
    return { isLastAttempt: true, reason: "" };
  if (attempt.interrupted && !(attempt.runsOnce && policy.condition === "none"))
    return { retryAtMs: nowMs + (attempt.isUnanswered ? UNANSWERED_DELAY_MS : 0), quickExitsInARow: 0 };
  if (policy.condition === "none")
    return { isLastAttempt: true, reason: attempt.succeeded ? "" : "it gets no further attempt" };
  // A time in the future is from before the clock was set back, as at the boot of a device without a battery.
  const isInWindow = (atMs: number): boolean => Math.abs(nowMs - atMs) < policy.windowMs;
  const recentRetries = policy.windowMs === 0 ? run.retriedAtMs : run.retriedAtMs.filter(isInWindow);
  if (policy.maxAttempts > 0 && recentRetries.length >= Math.min(policy.maxAttempts, MAX_RETRY_TIMESTAMPS)) {
    return { isLastAttempt: true, reason: `no attempts left: it was restarted ${policy.maxAttempts} times` };
  }
  const wasStable = run.status.startedAtMs !== undefined && nowMs - run.status.startedAtMs >= STABLE_RUN_MS;
  const quickExitsInARow = wasStable ? 1 : run.quickExits + 1;
  return { retryAtMs: nowMs + retryDelayMs(policy.delayMs, quickExitsInARow), quickExitsInARow };
}

/** Returns the delay before the next attempt, after `quickExitsInARow` consecutive short attempts (1 or more). */
export function retryDelayMs(firstDelayMs: number, quickExitsInARow: number): number {
  return backoffMs(Math.max(firstDelayMs, quickExitsInARow > 1 ? RETRY_DELAY_MIN_MS : 0), quickExitsInARow);
}
