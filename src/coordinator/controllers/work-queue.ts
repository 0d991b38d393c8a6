// Runs a controller's jobs in the background, one at a time per key. A failed job cannot start again until its backoff
// has expired. The queue does not store waiting jobs. Instead, `onReady` wakes the controller, which reads the state
// again and submits the jobs that are still needed. A job's options say when it is cancelled, which slots it
// needs, and when it is given up.

import { backoffMs } from "#core/base/backoff.ts";
import { DavitError, type ErrorCode, type ErrorKind, reasonOf } from "#core/base/errors.ts";
import type { BackupProgress } from "#core/model/volumes/volume-backup.ts";
import type { Clock, Timer } from "#ports/clock.ts";

const FIRST_BACKOFF_MS = 1_000;
/** Maximum retry delay. It is capped because a failure can last for days. */
const MAX_BACKOFF_MS = 60_000;
/** How long the failure history of a key is kept without a retry. After this time the job is probably obsolete. */
const FAILURE_RETENTION_MS = 600_000;

/** A job returns this value to request a retry. The job has already saved or logged its failure. */
export type Retry = { readonly reason: string };
/** Resolves with undefined on success. */
export type Job = (control: JobControl) => Promise<Retry | undefined>;

export type JobControl = {
  /** Aborts when the job is cancelled, or the queue stops. */
  readonly signal: AbortSignal;
  readonly onProgress: (progress: BackupProgress) => void;
};

/** When a job is given up. By default it is tried again for as long as its controller submits it. */
export type RetryPolicy = {
  /** The codes and kinds of the errors that a retry cannot fix. */
  readonly permanentErrors?: readonly (ErrorCode | ErrorKind)[];
  /** For one step. The count is not stored, so a restart gives new attempts. */
  readonly maxAttempts?: number;
  /** If set, the reason for a cancellation is a failure like any other. Otherwise a cancelled job just ends. */
  readonly failsIfCancelled?: true;
};

export type FailedAttempt = {
  readonly error: unknown;
  readonly reason: string;
  readonly isPermanent: boolean;
  /** Whether the policy allows no further attempt. */
  readonly isLast: boolean;
};

/** One count that a job adds to. `noun` names what is counted, for messages. */
export type Slot = { readonly key: string; readonly max: number; readonly noun: string; readonly nodeName: string };

/** Counts the slots in use, for the queues of several controllers. */
export type SlotCounter = {
  findFull(slots: readonly Slot[]): Slot | undefined;
  during<Result>(slots: readonly Slot[], operation: () => Promise<Result>): Promise<Result>;
};

export type JobOptions = {
  /** If the work for one key has several steps, each has its own failure count. */
  readonly step?: string;
  /** The job starts only if all have room, unless it `isUrgent`. It holds them until it ends. */
  readonly slots?: readonly Slot[];
  readonly isUrgent?: boolean;
  /** The job is cancelled when this becomes false. */
  readonly isWanted?: () => boolean;
  readonly policy?: RetryPolicy;
  /** Saves or logs what the job has thrown. After the last attempt, it must end the work, since no backoff follows. */
  readonly onFailure?: (attempt: FailedAttempt) => Promise<unknown>;
};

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
  readonly slots?: SlotCounter | undefined;
  /** Called when a job has finished, and when a backoff has expired. */
  readonly onReady: () => void;
  /** Called when a job throws, unless its previous attempt threw the same error. */
  readonly onError: (key: string, reason: string) => void;
};

type RunningJob = JobOptions & { readonly abort: AbortController; progress?: BackupProgress };

type Entry = {
  state: "idle" | "running" | "backoff";
  timer?: Timer;
  /** Keyed by step, so that the success of an early step does not reset the backoff of a later one. */
  readonly failures: Map<string, JobFailure>;
};

export class WorkQueue {
  readonly #input: WorkQueueInput;
  readonly #entries = new Map<string, Entry>();
  readonly #running = new Map<string, RunningJob>();
  #isStopped = false;

  constructor(input: WorkQueueInput) {
    this.#input = input;
  }

  /** Starts the job, unless a job with this key is running or in backoff. Returns the slot that it waits for, if any. */
  run(key: string, job: Job, options: JobOptions = {}): Slot | undefined {
    const entry: Entry = this.#entries.get(key) ?? { state: "idle", failures: new Map() };
    if (this.#isStopped || entry.state === "running") return undefined;
    const full = options.isUrgent === true ? undefined : this.#input.slots?.findFull(options.slots ?? []);
    if (full !== undefined || entry.state === "backoff") return full;
    entry.timer?.cancel();
    entry.state = "running";
    this.#entries.set(key, entry);
    void this.#execute(key, entry, job, { ...options, abort: new AbortController() });
    return undefined;
  }

  /** Aborts the signal of the running job. It keeps its key and its slots until it has ended. */
  cancel(key: string, reason = "it was cancelled"): void {
    this.#running.get(key)?.abort.abort(new Error(reason));
  }

  cancelUnwanted(): void {
    for (const [key, { isWanted }] of this.#running) if (isWanted?.() === false) this.cancel(key);
  }

  isRunning(key: string): boolean {
    return this.#running.has(key);
  }

  get isBusy(): boolean {
    return this.#running.size > 0;
  }

  progressOf(key: string): BackupProgress | undefined {
    return this.#running.get(key)?.progress;
  }

  /** The progress of all running jobs together. */
  get doneBytes(): number {
    return this.#running.values().reduce((sum, { progress }) => sum + (progress?.doneBytes ?? 0), 0);
  }

  /** The failures of jobs that wait for their retry, or are being retried. */
  get failures(): readonly JobFailure[] {
    return [...this.#entries.values()].flatMap(({ state, failures }) =>
      state === "idle" ? [] : [...failures.values()],
    );
  }

  /** Cancels the running jobs, and starts no new ones. What they throw from now on is no failure. */
  stop(): void {
    this.#isStopped = true;
    for (const { timer } of this.#entries.values()) timer?.cancel();
    for (const key of this.#running.keys()) this.cancel(key, "the coordinator is stopping");
  }

  async #execute(key: string, entry: Entry, job: Job, running: RunningJob): Promise<void> {
    const { clock, onReady, onError } = this.#input;
    const { step = "", slots } = running;
    const previousFailure = entry.failures.get(step);
    const consecutiveFailures = (previousFailure?.consecutiveFailures ?? 0) + 1;
    const attempt = (): Promise<Retry | undefined> => this.#attempt(job, running, consecutiveFailures);
    this.#running.set(key, running);
    const failure = await failureOf((slots && this.#input.slots?.during(slots, attempt)) ?? attempt());
    this.#running.delete(key);
    entry.state = "idle";
    if (this.#isStopped) return;
    if (failure === undefined) {
      entry.failures.delete(step);
      this.#markIdle(key, entry);
    } else {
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

  async #attempt(job: Job, running: RunningJob, attemptNumber: number): Promise<Retry | undefined> {
    const { abort, policy = {}, isWanted, onFailure } = running;
    const { permanentErrors = [], maxAttempts = Infinity, failsIfCancelled = false } = policy;
    try {
      return await job({ signal: abort.signal, onProgress: (progress) => void (running.progress = progress) });
    } catch (thrown) {
      if (this.#isStopped || (abort.signal.aborted && !failsIfCancelled)) return undefined;
      if (onFailure === undefined) throw thrown;
      const error: unknown = abort.signal.reason ?? thrown;
      const isPermanent =
        error instanceof DavitError && permanentErrors.some((name) => name === error.code || name === error.kind);
      const [reason, isLast] = [reasonOf(error), isPermanent || attemptNumber >= maxAttempts];
      await onFailure({ error, reason, isPermanent, isLast });
      return isLast || isWanted?.() === false ? undefined : { reason };
    }
  }

  /** Allows the next job of this key. */
  #markIdle(key: string, entry: Entry): void {
    entry.state = "idle";
    if (entry.failures.size === 0) this.#entries.delete(key);
    else entry.timer = this.#input.clock.after(FAILURE_RETENTION_MS, () => this.#entries.delete(key));
  }
}

async function failureOf(
  attempt: ReturnType<Job>,
): Promise<Pick<JobFailure, "reason" | "hasRequestedRetry"> | undefined> {
  try {
    const retry = await attempt;
    return retry === undefined ? undefined : { reason: retry.reason, hasRequestedRetry: true };
  } catch (error) {
    return { reason: reasonOf(error), hasRequestedRetry: false };
  }
}
