// Keeps the cached Docker state (EngineView) up to date. It subscribes to Docker's events and does a full refresh on
// each connection, because events may have been missed. While Docker does not respond, it pauses the reconciler (the
// loop that starts and stops containers).

import { backoffMs } from "#core/base/backoff.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { Clock } from "#ports/clock.ts";
import type { ContainerEngine, EngineEvent } from "#ports/container-engine.ts";
import type { Log } from "#ports/log.ts";
import type { EngineView } from "./engine-view.ts";

const FIRST_RETRY_MS = 100;
/** Maximum delay between connection attempts. Docker takes a second or two to restart. */
const MAX_RETRY_MS = 1_000;
/** The interval between full refreshes, which catch lost events. */
const FULL_REFRESH_INTERVAL_MS = 60_000;
/**
 * Time between pings. A hung Docker keeps its event stream open, so only a ping detects the hang. Detection takes at
 * most 6 s: this interval plus the ping's timeout.
 */
const PING_INTERVAL_MS = 2_000;

/** A component that may run only while Docker responds. */
export interface EngineListener {
  /** Called when Docker responds and a full refresh has completed. */
  resume(wasUnavailable: boolean): void;
  pause(): void;
  /** Called when an attempt to reach Docker has failed. */
  onFailure(error: unknown): void;
  /** Called when an event arrives, before the cached state has it. */
  onEvent(event: EngineEvent): void;
  /** Called when Docker's state has changed. */
  wake(): void;
}

export class EngineWatch {
  readonly #engine: ContainerEngine;
  readonly #view: EngineView;
  readonly #reconciler: EngineListener;
  readonly #clock: Clock;
  readonly #log: Log;
  #connection = new AbortController();
  #unavailableReason: string | undefined = "not connected yet";
  #updateQueue: Promise<void> = Promise.resolve();

  constructor(engine: ContainerEngine, view: EngineView, reconciler: EngineListener, clock: Clock, log: Log) {
    this.#engine = engine;
    this.#view = view;
    this.#reconciler = reconciler;
    this.#clock = clock;
    this.#log = log;
  }

  /** The reason why Docker is unavailable, or undefined while it is available. */
  get unavailableReason(): string | undefined {
    return this.#unavailableReason;
  }

  /** Reconnects, because an operation found Docker unreachable. */
  reconnect(reason: string): void {
    this.#connection.abort(new Error(reason));
  }

  /** Runs until `signal` aborts. */
  async run(signal: AbortSignal): Promise<void> {
    let failures = 0;
    while (!signal.aborted) {
      const connection = new AbortController();
      this.#connection = connection;
      const stop = (): void => connection.abort(new Error("the agent is stopping"));
      signal.addEventListener("abort", stop);
      try {
        await this.#engine.ping();
        await this.#followEvents(connection, () => (failures = 0));
      } catch (error) {
        if (!signal.aborted) this.#markUnavailable(connection.signal.aborted ? connection.signal.reason : error);
      } finally {
        signal.removeEventListener("abort", stop);
        connection.abort();
      }
      if (signal.aborted) return this.#reconciler.pause();
      await this.#clock.sleep(backoffMs(FIRST_RETRY_MS, ++failures, MAX_RETRY_MS));
    }
    // Start no more operations, because their results would not be observed.
    this.#reconciler.pause();
  }

  async #followEvents(connection: AbortController, onConnected: () => void): Promise<void> {
    const events = this.#engine.events(
      this.#view.clusterLabel,
      connection.signal,
      () => void this.#enqueue(connection, () => this.#refreshAll(connection, onConnected)),
      (event) => {
        this.#reconciler.onEvent(event);
        if (this.#view.applyDieEvent(event)) this.#reconciler.wake();
        void this.#enqueue(connection, () => this.#handleEvent(event));
      },
    );
    this.#schedulePing(connection);
    await events;
  }

  #schedulePing(connection: AbortController): void {
    this.#clock.after(PING_INTERVAL_MS, () => {
      if (connection.signal.aborted) return;
      this.#engine.ping().then(
        () => this.#schedulePing(connection),
        (error: unknown) => connection.abort(error),
      );
    });
  }

  /** Runs updates one at a time, in event order. A failed update causes a reconnect. */
  #enqueue(connection: AbortController, update: () => Promise<void>): Promise<void> {
    this.#updateQueue = this.#updateQueue.then(async () => {
      if (connection.signal.aborted) return;
      await update().catch((error: unknown) => connection.abort(error));
    });
    return this.#updateQueue;
  }

  async #refreshAll(connection: AbortController, onConnected: () => void): Promise<void> {
    const wasUnavailable = this.#unavailableReason !== undefined;
    // Cached inspection results may have become outdated while Docker was unreachable.
    if (wasUnavailable) this.#view.clearInspections();
    await this.#view.refresh(wasUnavailable);
    if (connection.signal.aborted) return;
    if (wasUnavailable)
      this.#log.info("connected to the container engine", { containers: this.#view.containers.length });
    this.#unavailableReason = undefined;
    onConnected();
    this.#reconciler.resume(wasUnavailable);
    this.#clock.after(FULL_REFRESH_INTERVAL_MS, () => {
      if (!connection.signal.aborted) void this.#enqueue(connection, () => this.#refreshAll(connection, onConnected));
    });
  }

  async #handleEvent(event: EngineEvent): Promise<void> {
    if (await this.#view.applyEvent(event)) this.#reconciler.wake();
  }

  #markUnavailable(error: unknown): void {
    const reason = reasonOf(error);
    if (this.#unavailableReason === undefined) this.#log.warn("container engine lost", { reason });
    this.#unavailableReason = reason;
    this.#reconciler.pause();
    this.#reconciler.onFailure(error);
  }
}
