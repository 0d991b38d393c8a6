// Keeps the cached Docker state (EngineView) up to date. It subscribes to Docker's events and does a full refresh on
// each connection, because events may have been missed. It pauses the reconciler while Docker does not respond.

import { reasonOf } from "../../../src/core/model/errors.ts";
import type { Clock } from "../../../src/ports/clock.ts";
import type { ContainerEngine, EngineEvent } from "../../../src/ports/container-engine.ts";
import type { Log } from "../../../src/ports/log.ts";
import type { EngineView } from "./engine-view.ts";

const FIRST_RETRY_MS = 100;
/** Docker takes a second or two to restart. */
const LAST_RETRY_MS = 1_000;
/** The interval between full refreshes, which catch lost events. */
const RELOOK_MS = 60_000;
/**
 * A hung Docker keeps its event stream open, so only a ping detects it. Including the ping's timeout, that takes at
 * most 6 s.
 */
const PING_EVERY_MS = 2_000;

/** A component that may run only while Docker responds. */
export interface EngineWorker {
  /** Called when Docker responds and a full refresh has completed. */
  resume(): void;
  pause(): void;
  /** Called when an attempt to reach Docker has failed. */
  failed(error: unknown): void;
  /** Called when Docker's state has changed. */
  wake(): void;
}

export class EngineWatch {
  readonly #engine: ContainerEngine;
  readonly #view: EngineView;
  readonly #reconciler: EngineWorker;
  readonly #clock: Clock;
  readonly #log: Log;
  #connection = new AbortController();
  #trouble: string | undefined = "not asked yet";
  #looks: Promise<void> = Promise.resolve();

  constructor(engine: ContainerEngine, view: EngineView, reconciler: EngineWorker, clock: Clock, log: Log) {
    this.#engine = engine;
    this.#view = view;
    this.#reconciler = reconciler;
    this.#clock = clock;
    this.#log = log;
  }

  /** The reason why Docker is unavailable, or undefined while it is available. */
  get trouble(): string | undefined {
    return this.#trouble;
  }

  /** Reconnects, because an operation found Docker unreachable. */
  lost(reason: string): void {
    this.#connection.abort(new Error(reason));
  }

  /** Runs until `signal` aborts. */
  async run(signal: AbortSignal): Promise<void> {
    let retryMs = FIRST_RETRY_MS;
    while (!signal.aborted) {
      const connection = new AbortController();
      this.#connection = connection;
      const stop = (): void => connection.abort(new Error("the agent stops"));
      signal.addEventListener("abort", stop);
      try {
        await this.#engine.ping();
        await this.#follow(connection, () => (retryMs = FIRST_RETRY_MS));
      } catch (error) {
        if (!signal.aborted) this.#pause(connection.signal.aborted ? connection.signal.reason : error);
      } finally {
        signal.removeEventListener("abort", stop);
        connection.abort();
      }
      if (signal.aborted) return this.#reconciler.pause();
      await this.#clock.sleep(retryMs);
      retryMs = Math.min(retryMs * 2, LAST_RETRY_MS);
    }
    // Start no more operations, because their results would not be observed.
    this.#reconciler.pause();
  }

  async #follow(connection: AbortController, onUp: () => void): Promise<void> {
    const events = this.#engine.events(
      this.#view.label,
      connection.signal,
      () => void this.#enqueue(connection, () => this.#lookAtAll(connection, onUp)),
      (event) => {
        if (this.#view.hear(event)) this.#reconciler.wake();
        void this.#enqueue(connection, () => this.#receive(event));
      },
    );
    this.#pingLater(connection);
    await events;
  }

  #pingLater(connection: AbortController): void {
    this.#clock.after(PING_EVERY_MS, () => {
      if (connection.signal.aborted) return;
      this.#engine.ping().then(
        () => this.#pingLater(connection),
        (error: unknown) => connection.abort(error),
      );
    });
  }

  /** Runs updates one at a time, in event order. A failed update causes a reconnect. */
  #enqueue(connection: AbortController, look: () => Promise<void>): Promise<void> {
    this.#looks = this.#looks.then(async () => {
      if (connection.signal.aborted) return;
      await look().catch((error: unknown) => connection.abort(error));
    });
    return this.#looks;
  }

  async #lookAtAll(connection: AbortController, onUp: () => void): Promise<void> {
    if (this.#trouble !== undefined) this.#view.forgetFacts();
    await this.#view.refresh();
    if (connection.signal.aborted) return;
    if (this.#trouble !== undefined)
      this.#log.info("container engine answers", { containers: this.#view.containers.length });
    this.#trouble = undefined;
    onUp();
    this.#reconciler.resume();
    this.#clock.after(RELOOK_MS, () => {
      if (!connection.signal.aborted) void this.#enqueue(connection, () => this.#lookAtAll(connection, onUp));
    });
  }

  async #receive(event: EngineEvent): Promise<void> {
    if (await this.#view.receive(event)) this.#reconciler.wake();
  }

  #pause(error: unknown): void {
    const reason = reasonOf(error);
    if (this.#trouble === undefined) this.#log.warn("container engine lost", { reason });
    this.#trouble = reason;
    this.#reconciler.pause();
    this.#reconciler.failed(error);
  }
}
