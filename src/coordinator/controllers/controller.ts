// The base class of all background work in the coordinator. A controller implements `reconcile`, which compares the state with what it should be.
// This class runs it, one run at a time, catches and logs its errors, retries it, and keeps the last result for `davit status`.

import type { ControllerStatus } from "../../contract/controllers.ts";
import { reasonOf } from "../../core/model/errors.ts";
import type { Change } from "../../core/model/records.ts";
import type { State, World } from "../../core/model/world.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Log } from "../../ports/log.ts";
import { Loop } from "../../ports/loop.ts";
import type { CommitQueue } from "../commit-queue.ts";
import { WorkQueue } from "./work-queue.ts";

const DEFAULT_RETRY_MS = 5_000;

/** The same for all controllers. */
export type ControllerContext = {
  readonly queue: Pick<CommitQueue, "state" | "revision" | "commit" | "onCommit">;
  readonly clock: Clock;
  readonly log: Log;
  /** Adds to a state what is only measured, such as the presence of nodes. */
  readonly worldOf: (state: State) => World;
  /** Calls back after each commit and each change of a node's presence. The result unsubscribes. */
  readonly onChange: (listener: () => void) => () => void;
};

export type ControllerOptions = {
  /** Shown by `davit status --verbose`, and in the log. */
  readonly name: string;
  /** Wakes the controller after each commit with a matching change. "any change" includes the presence of nodes. */
  readonly wakeOn?: "any change" | ((change: Change) => boolean);
  /** The delay after a run that failed. */
  readonly retryMs?: number;
  /** Default: the first run follows `start` at once. */
  readonly firstRunAfterMs?: number;
};

/** Milliseconds until the next run. Undefined: the next run waits for a wake-up. */
export type NextRunMs = number | undefined;

type Result = { readonly atMs: number; readonly reason?: string; readonly count: number };

export abstract class Controller {
  readonly name: string;
  protected readonly context: ControllerContext;
  /** For work that takes long or can fail separately, such as calls to nodes. The end of a job wakes the controller. */
  protected readonly jobs: WorkQueue;
  readonly #options: ControllerOptions;
  readonly #loop: Loop;
  #isStarted = false;
  #unsubscribe: (() => void) | undefined;
  #lastResult: Result | undefined;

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

  /** Asks for a run. Does nothing before `start` and after `stop`. */
  wake(): void {
    if (this.#isStarted) this.#loop.wake();
  }

  /** Saves what is only in memory. Called before an orderly shutdown, while nodes and database are still available. */
  async flush(): Promise<void> {}

  /** Work in progress goes on until it ends. No new work starts. */
  stop(_reason?: string): void {
    this.#unsubscribe?.();
    this.#loop.stop();
    this.jobs.stop();
  }

  status(): ControllerStatus {
    const own = this.#lastResult;
    const jobFailures = [...this.jobs.failures].sort((a, b) => b.atMs - a.atMs);
    const last = own?.reason === undefined ? (jobFailures[0] ?? own) : own;
    const counts = jobFailures.filter(({ isReported }) => !isReported).map(({ count }) => count);
    const isBusy = this.isReconciling || this.jobs.isBusy;
    return {
      name: this.name,
      state: this.isStopped || !this.#isStarted ? "stopped" : isBusy ? "running" : "idle",
      ...(last === undefined ? {} : { lastRun: lastRunOf(last) }),
      failures: Math.max(own?.count ?? 0, ...counts),
    };
  }

  protected get isStopped(): boolean {
    return this.#loop.isStopped;
  }

  protected get isReconciling(): boolean {
    return this.#loop.isRunning;
  }

  /** True if another run follows the current one at once. */
  protected get isWoken(): boolean {
    return this.#loop.isWoken;
  }

  /** Replaces the time of the next run. */
  protected wakeIn(delayMs: number): void {
    this.#loop.wakeIn(delayMs);
  }

  async #run(): Promise<NextRunMs> {
    if (this.isStopped) return undefined;
    const nextRunMs = await this.reconcile();
    this.#lastResult = { atMs: this.context.clock.nowMs(), count: 0 };
    return nextRunMs;
  }

  #recordFailure(error: unknown): void {
    const { clock, log } = this.context;
    const reason = reasonOf(error);
    // an error that repeats is logged once
    if (reason !== this.#lastResult?.reason) log.error("background work failed and will be retried", { reason });
    this.#lastResult = { atMs: clock.nowMs(), reason, count: (this.#lastResult?.count ?? 0) + 1 };
  }
}

function lastRunOf({ atMs, reason }: Result): NonNullable<ControllerStatus["lastRun"]> {
  return { at: new Date(atMs).toISOString(), ...(reason === undefined ? { ok: true } : { ok: false, error: reason }) };
}
