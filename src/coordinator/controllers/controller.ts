// Defines the base class for all background work in the coordinator. A subclass implements `reconcile`, which moves the
// actual state towards the desired state. The base class serialises its runs, logs and retries failures, and keeps the
// last result for `davit status`.

import type { ControllerStatus } from "#contract/monitoring/controllers.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { Change } from "#core/model/records.ts";
import type { State, World } from "#core/model/world.ts";
import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import { Loop } from "#ports/loop.ts";
import type { CommitQueue } from "../base/commit-queue.ts";
import { type SlotCounter, WorkQueue } from "./work-queue.ts";

const DEFAULT_RETRY_MS = 5_000;

/** The dependencies that all controllers share. */
export type ControllerContext = {
  readonly queue: Pick<CommitQueue, "state" | "revision" | "commit" | "onCommit">;
  readonly clock: Clock;
  readonly log: Log;
  /** Combines a state with runtime data that is not stored, such as node presence (whether each node is reachable). */
  readonly worldOf: (state: State) => World;
  /** Calls the listener after each commit and each change of node presence. Returns a function that unsubscribes. */
  readonly onChange: (listener: () => void) => () => void;
};

export type ControllerOptions = {
  /** Shown by `davit status --verbose`, and in the log. */
  readonly name: string;
  /**
   * If this is a predicate, the controller wakes after each commit that has a matching change. With `"any change"` it
   * wakes after every commit, and also when node presence changes.
   */
  readonly wakeOn?: "any change" | ((change: Change) => boolean);
  /** Delay before a failed run is retried. */
  readonly retryMs?: number;
  /** By default the first run begins immediately after `start`. */
  readonly firstRunAfterMs?: number;
  /** Needed if jobs have slots. */
  readonly slots?: SlotCounter;
};

/** Milliseconds until the next run, or undefined to wait for a wake-up. */
export type NextRunMs = number | undefined;

/** `reason` is set if the run failed. */
type RunResult = { readonly atMs: number; readonly reason?: string; readonly consecutiveFailures: number };

export abstract class Controller {
  readonly name: string;
  protected readonly context: ControllerContext;
  /** Runs work that is slow or can fail independently, such as calls to nodes. A finished job wakes the controller. */
  protected readonly jobs: WorkQueue;
  readonly #options: ControllerOptions;
  readonly #loop: Loop;
  #isStarted = false;
  #unsubscribe: (() => void) | undefined;
  #lastResult: RunResult | undefined;

  constructor(context: ControllerContext, options: ControllerOptions) {
    const { name, retryMs = DEFAULT_RETRY_MS } = options;
    const { clock } = context;
    const log = context.log.with({ part: name });
    this.name = name;
    this.context = { ...context, log };
    this.#options = options;
    this.#loop = new Loop({ clock, retryMs, run: () => this.#run(), onError: (error) => this.#recordFailure(error) });
    this.jobs = new WorkQueue({
      clock,
      slots: options.slots,
      onReady: () => this.wake(),
      onError: (job, reason) => log.error("background work failed and will be retried", { job, reason }),
    });
  }

  /** Must be idempotent: it runs after each wake-up, whether or not there is work. */
  protected abstract reconcile(): NextRunMs | Promise<NextRunMs>;

  start(): void {
    const { wakeOn, firstRunAfterMs } = this.#options;
    this.#isStarted = true;
    if (wakeOn === "any change") this.#unsubscribe = this.context.onChange(() => this.wake());
    else if (wakeOn !== undefined)
      this.#unsubscribe = this.context.queue.onCommit((changes) => {
        if (changes.some(wakeOn)) this.wake();
      });
    if (firstRunAfterMs === undefined) this.wake();
    else this.#loop.wakeIn(firstRunAfterMs);
  }

  /** Requests a run. Does nothing before `start` and after `stop`. */
  wake(): void {
    if (this.#isStarted) this.#loop.wake();
  }

  /**
   * Saves data that is only in memory. Called before a graceful shutdown, while the nodes and the database are still
   * available.
   */
  async flush(): Promise<void> {}

  /** Starts no new work. Running jobs finish, unless they heed their signal. */
  stop(_reason?: string): void {
    this.#unsubscribe?.();
    this.#loop.stop();
    this.jobs.stop();
  }

  status(): ControllerStatus {
    const lastReconcile = this.#lastResult;
    const jobFailures = [...this.jobs.failures].sort((a, b) => b.atMs - a.atMs);
    const resultToShow = lastReconcile?.reason === undefined ? (jobFailures[0] ?? lastReconcile) : lastReconcile;
    // Count only errors that a job threw.
    const failureCounts = jobFailures
      .filter(({ hasRequestedRetry }) => !hasRequestedRetry)
      .map(({ consecutiveFailures }) => consecutiveFailures);
    const isBusy = this.isReconciling || this.jobs.isBusy;
    return {
      name: this.name,
      state: this.isStopped || !this.#isStarted ? "stopped" : isBusy ? "running" : "idle",
      ...(resultToShow === undefined ? {} : { lastRun: lastRunOf(resultToShow) }),
      failures: Math.max(lastReconcile?.consecutiveFailures ?? 0, ...failureCounts),
    };
  }

  protected get isStopped(): boolean {
    return this.#loop.isStopped;
  }

  protected get isReconciling(): boolean {
    return this.#loop.isRunning;
  }

  /** True if another run is already requested and will start right after the current run. */
  protected get isRunPending(): boolean {
    return this.#loop.isWoken;
  }

  /** Reschedules the next run. */
  protected wakeIn(delayMs: number): void {
    this.#loop.wakeIn(delayMs);
  }

  async #run(): Promise<NextRunMs> {
    if (this.isStopped) return undefined;
    this.jobs.cancelUnwanted();
    const nextRunMs = await this.reconcile();
    this.#lastResult = { atMs: this.context.clock.nowMs(), consecutiveFailures: 0 };
    return nextRunMs;
  }

  #recordFailure(error: unknown): void {
    const { clock, log } = this.context;
    const reason = reasonOf(error);
    // Log a repeating error only once.
    if (reason !== this.#lastResult?.reason) log.error("background work failed and will be retried", { reason });
    this.#lastResult = {
      atMs: clock.nowMs(),
      reason,
      consecutiveFailures: (this.#lastResult?.consecutiveFailures ?? 0) + 1,
    };
  }
}

function lastRunOf({ atMs, reason }: RunResult): NonNullable<ControllerStatus["lastRun"]> {
  return { at: new Date(atMs).toISOString(), ...(reason === undefined ? { ok: true } : { ok: false, error: reason }) };
}
