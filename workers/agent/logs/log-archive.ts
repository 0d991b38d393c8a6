// Keeps the logs of removed containers on the node's disk, within the cluster's limits. The code that compresses logs
// is loaded when the first log is saved, so that an idle agent stays small.

import { reasonOf } from "#core/base/errors.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import type { NodeAssignment } from "#core/model/assignments.ts";
import { DEFAULT_LOG_RETENTION, isRetentionEnabled, type LogRetention } from "#core/model/nodes/log-retention.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import type { ContainerEngine } from "#ports/container-engine.ts";
import type { Log } from "#ports/log.ts";
import type { ObservedContainer } from "../plan/base/types.ts";
import { type LoggedTask, logPartsOf } from "./attempt-logs.ts";
import { containerLogSource } from "./container-source.ts";
import { pruneArchive, spaceForLogs } from "./prune.ts";
import type { HelperOptions } from "./start-helper.ts";

/** Time between checks for logs that have become too old, or a disk that has filled up. */
const PRUNE_INTERVAL_MS = 60_000;

export type LogArchiveOptions = HelperOptions & {
  readonly engine: ContainerEngine;
  readonly clock: Clock;
  readonly log: Log;
  readonly readFreeBytes: () => number;
};

export class LogArchive {
  readonly options: LogArchiveOptions;
  /** Each running log search is identified by its HTTP response object. */
  readonly activeSearches = new Set<object>();
  readonly #helperQueue = new SerialQueue();
  readonly #pruneQueue = new SerialQueue();
  /** Undefined until the node has assignments. Nothing is deleted before the limits are known. */
  #retention: LogRetention | undefined;
  #usedBytes = 0;
  #queuedPrune: Promise<void> | undefined;
  #pruneTimer: Timer | undefined;

  constructor(options: LogArchiveOptions) {
    this.options = options;
  }

  /** Applies the cluster's limits, and deletes logs at once if the limits have changed. */
  configure({ logRetention = DEFAULT_LOG_RETENTION }: NodeAssignment): void {
    const { maxAgeMs, maxBytes } = logRetention;
    if (this.#retention?.maxAgeMs === maxAgeMs && this.#retention.maxBytes === maxBytes) return;
    this.#retention = logRetention;
    void this.prune();
  }

  /** Saves the log of a stopped container. Skips containers of `davit run`, whose output went to the user. */
  async save(container: ObservedContainer, { assignment, run }: LoggedTask, signal: AbortSignal): Promise<void> {
    const retention = this.#retention;
    if (retention === undefined || !isRetentionEnabled(retention) || "davit.one-off" in container.labels) return;
    const { engine, readFreeBytes } = this.options;
    const { saveLog } = await import("./save-log.ts");
    const maxBytes = spaceForLogs(retention, readFreeBytes(), this.#usedBytes);
    const context = { ...this.options, helperQueue: this.#helperQueue, maxBytes, signal };
    try {
      await saveLog(context, logPartsOf(container, run), await containerLogSource(engine, container, assignment));
    } finally {
      void this.prune();
    }
  }

  /** Deletes the logs that exceed the limits. Never rejects. Calls during a run cause only one more run. */
  prune(): Promise<void> {
    const { directory, readFreeBytes, clock, log } = this.options;
    this.#queuedPrune ??= this.#pruneQueue.run(async () => {
      this.#queuedPrune = undefined;
      if (this.#retention === undefined) return;
      try {
        this.#usedBytes = await pruneArchive(directory, this.#retention, readFreeBytes, clock.nowMs());
      } catch (error) {
        log.warn("cannot delete old logs", { reason: reasonOf(error) });
      }
      this.#pruneTimer?.cancel();
      this.#pruneTimer = clock.after(PRUNE_INTERVAL_MS, () => void this.prune());
    });
    return this.#queuedPrune;
  }
}
