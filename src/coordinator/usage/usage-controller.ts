// Measures resource usage once a minute for the history, and on demand for API requests. API requests get their own
// readings, so they do not affect the history. Nothing here uses the commit queue.

import type { UsageBackend } from "#api/backend/usage-backend.ts";
import { toIsoTime } from "#api/views/base/view-helpers.ts";
import type { UsageView } from "#contract/monitoring/usage.ts";
import { reasonOf } from "#core/base/errors.ts";
import { isEdgeNode, pollIntervalMsOf } from "#core/facts/nodes/sites.ts";
import type { Node } from "#core/model/records.ts";
import { emptyHistory, historyView, MINUTE_MS, recordUsage } from "#core/usage/history.ts";
import { type ErrorsByRoute, trackRouteErrors } from "#core/usage/route-errors.ts";
import type { Clock } from "#ports/clock.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { HistoryFile } from "./history-file.ts";
import { createSampler, readNodeCounters, type SamplerInput } from "./sampler.ts";

/** The longest period over which the current usage is averaged. */
const CURRENT_USAGE_SPAN_MS = 12_000;
/**
 * How long a measurement is cached. The cache limits the number of queries to nodes, even if many API requests arrive.
 */
const CACHE_TTL_MS = 1_500;
/** Time between saves. A crash loses at most this much of the history. Each save writes the whole file. */
const SAVE_INTERVAL_MINUTES = 5;

export type UsageControllerInput = Pick<SamplerInput, "fetchCounters"> & {
  readonly file: HistoryFile;
  readonly coordinator?: { noteUsage(usage: UsageView): void };
};

export class UsageController extends Controller implements UsageBackend {
  readonly currentUsage: UsageBackend["currentUsage"];
  readonly rawCounters: UsageBackend["rawCounters"];
  readonly #file: HistoryFile;
  readonly #coordinator: UsageControllerInput["coordinator"];
  readonly #sampleForHistory: UsageBackend["currentUsage"];
  #history = emptyHistory();
  #routeErrors: ErrorsByRoute = new Map();
  #isSaved = true;
  /** Serialises reads and writes of the file. Never rejects. */
  #fileQueue: Promise<void>;

  constructor(context: ControllerContext, { fetchCounters, file, coordinator }: UsageControllerInput) {
    super(context, { name: "usage", firstRunAfterMs: untilNextMinuteMs(context.clock), retryMs: MINUTE_MS });
    const { queue, clock, log, worldOf } = this.context;
    const input: SamplerInput = { clock, fetchCounters, world: () => worldOf(queue.state) };
    this.#file = file;
    this.#coordinator = coordinator;
    this.currentUsage = cached(clock, createSampler(input, CURRENT_USAGE_SPAN_MS));
    this.rawCounters = cached(clock, () =>
      Promise.all(
        [...queue.state.node.values()].map(async (node) => ({ node, reading: await readNodeCounters(input, node) })),
      ),
    );
    // Between two readings of an edge node, the history repeats its last values.
    const reuseMs = (node: Node): number => (isEdgeNode(node) ? pollIntervalMsOf(node, MINUTE_MS) - MINUTE_MS / 2 : 0);
    this.#sampleForHistory = createSampler(input, 2 * MINUTE_MS, reuseMs, (samples) => {
      this.#routeErrors = trackRouteErrors(this.#routeErrors, input.world(), samples, clock.nowMs());
    });
    this.#fileQueue = file.read().then(
      (history) => void (this.#history = history),
      (error: unknown) =>
        log.warn("cannot read the usage history; starting with an empty history", { reason: reasonOf(error) }),
    );
  }

  protected override async reconcile(): Promise<NextRunMs> {
    await this.recordMinute();
    return untilNextMinuteMs(this.context.clock);
  }

  /** Saves the history. */
  override flush(): Promise<void> {
    return this.#save();
  }

  async history(key: string, seconds: number): ReturnType<UsageBackend["history"]> {
    await this.#fileQueue;
    // Leave out the minute that is still being measured, so that it does not show as a gap.
    const minute = this.#lastCompleteMinute() - (this.isReconciling ? 1 : 0);
    const { startMs, ...view } = historyView(this.#history, key, minute, seconds);
    return { start: toIsoTime(startMs), ...view };
  }

  routeErrors(): ErrorsByRoute {
    return this.#routeErrors;
  }

  /** Measures the minute that has just ended. */
  async recordMinute(): Promise<void> {
    const minute = this.#lastCompleteMinute();
    const [usage] = await Promise.all([this.#sampleForHistory(), this.#fileQueue]);
    if (this.isStopped) return;
    this.#coordinator?.noteUsage(usage);
    const { node, service } = this.context.queue.state;
    recordUsage(this.#history, minute, usage, (id) => node.has(id) || service.has(id));
    this.#isSaved = false;
    if (minute % SAVE_INTERVAL_MINUTES === 0) void this.#save();
  }

  #lastCompleteMinute(): number {
    return Math.floor(this.context.clock.nowMs() / MINUTE_MS) - 1;
  }

  #save(): Promise<void> {
    const { log } = this.context;
    this.#fileQueue = this.#fileQueue.then(async () => {
      if (this.#isSaved) return;
      try {
        await this.#file.write(this.#history);
        this.#isSaved = true;
      } catch (error) {
        log.warn("cannot save the usage history; a restart would leave a gap", { reason: reasonOf(error) });
      }
    });
    return this.#fileQueue;
  }
}

/**
 * Returns the time until the next full minute. Adds a margin, because timers and the wall clock differ by milliseconds.
 */
function untilNextMinuteMs(clock: Clock): number {
  return MINUTE_MS - (clock.nowMs() % MINUTE_MS) + 50;
}

/** Caches a measurement: callers share it while it runs and for a short time afterwards. */
function cached<Result>(clock: Clock, measure: () => Promise<Result>): () => Promise<Result> {
  let result: Promise<Result> | undefined;
  let expiresAtMs = 0;
  return () => {
    if (result !== undefined && clock.bootMs() < expiresAtMs) return result;
    expiresAtMs = Infinity;
    result = measure().finally(() => void (expiresAtMs = clock.bootMs() + CACHE_TTL_MS));
    return result;
  };
}
