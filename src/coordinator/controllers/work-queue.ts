// Runs a controller's jobs in the background, one at a time per key. A failed job cannot start again until its backoff
// has expired. The queue does not store waiting jobs. Instead, `onReady` wakes the controller, which reads the state
// again and submits the jobs that are still needed.

import { backoffMs } from "#core/base/backoff.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { Clock, Timer } from "#ports/clock.ts";

const FIRST_BACKOFF_MS = 1_000;
/** Maximum retry delay. It is capped because a failure can last for days. */
const MAX_BACKOFF_MS = 60_000;
/** How long the failure history of a key is kept without a retry. After this time the job is probably obsolete. */
const FAILURE_RETENTION_MS = 600_000;

/** A job returns this value to request a retry. The job has already saved or logged its failure. */
export type Retry = { readonly reason: string };
/** Resolves with undefined on success. */
export type Job = () => Promise<Retry | undefined>;

export type JobFailure = {
  readonly atMs: number;
  readonly reason: string;
  /** Consecutive failures of this step. */
  readonly consecutiveFailures: number;
  /** True if the job returned a `Retry`, so it has saved or logged the failure itself. False if the job threw. */
  readonly hasRequestedRetry: boolean;
};

export type WorkQueueInput = {
  readonly clock: Pick<Clock, "after" | "nowMs">;
  /** Called when a job has finished, and when a backoff has expired. */
  readonly onReady: () => void;
  /** Called when a job throws, unless its previous attempt threw the same error. */
  readonly onError: (key: string, reason: string) => void;
};

type Entry = {
  state: "idle" | "running" | "backoff";
  timer?: Timer;
  /** Keyed by step, so that the success of an early step does not reset the backoff of a later one. */
  readonly failures: Map<string, JobFailure>;
};

export class WorkQueue {
  readonly #input: WorkQueueInput;
  readonly #entries = new Map<string, Entry>();
  #isStopped = false;

  constructor(input: WorkQueueInput) {
    this.#input = input;
  }

  /**
   * Starts the job, unless a job with this key is running or in backoff. If the work for one key has several steps,
   * pass the name of the `step`: each step has its own failure count.
   */
  run(key: string, job: Job, step = ""): void {
    const entry: Entry = this.#entries.get(key) ?? { state: "idle", failures: new Map() };
    if (this.#isStopped || entry.state !== "idle") return;
    entry.timer?.cancel();
    entry.state = "running";
    this.#entries.set(key, entry);
    void this.#execute(key, entry, job, step);
  }

  isRunning(key: string): boolean {
    return this.#entries.get(key)?.state === "running";
  }

  get isBusy(): boolean {
    return [...this.#entries.values()].some(({ state }) => state === "running");
  }

  /** The failures of jobs that wait for their retry, or are being retried. */
  get failures(): readonly JobFailure[] {
    return [...this.#entries.values()].flatMap(({ state, failures }) =>
      state === "idle" ? [] : [...failures.values()],
    );
  }

  /** Lets running jobs finish, but starts no new ones. */
  stop(): void {
    this.#isStopped = true;
    for (const { timer } of this.#entries.values()) timer?.cancel();
  }

  async #execute(key: string, entry: Entry, job: Job, step: string): Promise<void> {
    const { clock, onReady, onError } = this.#input;
    const failure = await attempt(job);
    entry.state = "idle";
    if (this.#isStopped) return;
    if (failure === undefined) {
      entry.failures.delete(step);
      this.#markIdle(key, entry);
    } else {
      const previousFailure = entry.failures.get(step);
      const consecutiveFailures = (previousFailure?.consecutiveFailures ?? 0) + 1;
      if (!failure.hasRequestedRetry && failure.reason !== previousFailure?.reason) onError(key, failure.reason);
      entry.failures.set(step, { ...failure, consecutiveFailures, atMs: clock.nowMs() });
      entry.state = "backoff";
      entry.timer = clock.after(backoffMs(FIRST_BACKOFF_MS, consecutiveFailures, MAX_BACKOFF_MS), () => {
        this.#markIdle(key, entry);
        onReady();
      });
    }
    // Use a timer. Otherwise a job that changes nothing could run in a tight loop and starve the event loop.
    clock.after(1, onReady);
  }

  /** Allows the next job of this key. */
  #markIdle(key: string, entry: Entry): void {
    entry.state = "idle";
    if (entry.failures.size === 0) this.#entries.delete(key);
    else entry.timer = this.#input.clock.after(FAILURE_RETENTION_MS, () => this.#entries.delete(key));
  }
}

async function attempt(job: Job): Promise<Pick<JobFailure, "reason" | "hasRequestedRetry"> | undefined> {
  try {
    const retry = await job();
    return retry === undefined ? undefined : { reason: retry.reason, hasRequestedRetry: true };
  } catch (error) {
    return { reason: reasonOf(error), hasRequestedRetry: false };
  }
}
