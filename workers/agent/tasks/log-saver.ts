// Delays the removal of a container until its log is saved. Saving runs in the background, so it delays no other
// operation of the task. If saving fails or takes too long, the container is removed anyway.

import { reasonOf } from "#core/base/errors.ts";
import type { NodeAssignment } from "#core/model/assignments.ts";
import type { Clock } from "#ports/clock.ts";
import { EngineError } from "#ports/container-engine.ts";
import type { Log } from "#ports/log.ts";
import type { LoggedTask } from "../logs/attempt-logs.ts";
import type { ObservedContainer } from "../plan/base/types.ts";

/** The longest time that a removal waits. Saving a log of Docker's default maximum, 30 MB, takes a few seconds. */
export const SAVE_TIMEOUT_MS = 15_000;
/** Saving is retried if Docker does not respond. Otherwise the removal would delete the log once Docker is back. */
const MAX_TRIES = 3;
const RETRY_DELAY_MS = 2_000;

/** The part of the log archive that the reconciler uses. */
export interface LogStore {
  configure(node: NodeAssignment): void;
  save(container: ObservedContainer, task: LoggedTask, signal: AbortSignal): Promise<void>;
}

type SaveState = { readonly phase: "saving" | "failed" | "done"; readonly tries: number };

export type LogSaverOptions = {
  readonly store: LogStore;
  readonly clock: Clock;
  readonly log: Log;
  /** Called when `mayRemove` should be asked again. */
  readonly onChange: () => void;
};

export class LogSaver {
  readonly #options: LogSaverOptions;
  readonly #states = new Map<string, SaveState>();

  constructor(options: LogSaverOptions) {
    this.#options = options;
  }

  /** Passes the node's log retention limits to the store, and forgets containers that no longer exist. */
  update(node: NodeAssignment | undefined, exists: (containerId: string) => boolean): void {
    if (node !== undefined) this.#options.store.configure(node);
    for (const id of this.#states.keys()) if (!exists(id)) this.#states.delete(id);
  }

  /** Returns false while the container's log is not saved yet, and starts saving it. */
  mayRemove(container: ObservedContainer, task: LoggedTask): boolean {
    const state = this.#states.get(container.id);
    if (container.state === "created" || state?.phase === "done") return true;
    if (state?.phase !== "saving") void this.#save(container, task, (state?.tries ?? 0) + 1);
    return false;
  }

  async #save(container: ObservedContainer, task: LoggedTask, tries: number): Promise<void> {
    const { store, clock, log, onChange } = this.#options;
    this.#states.set(container.id, { phase: "saving", tries });
    const abort = new AbortController();
    const timeout = Promise.withResolvers<never>();
    const timer = clock.after(SAVE_TIMEOUT_MS, () => {
      timeout.reject(new Error(`it took more than ${SAVE_TIMEOUT_MS / 1_000} s`));
      abort.abort();
    });
    let shouldRetry = false;
    try {
      await Promise.race([timeout.promise, store.save(container, task, abort.signal)]);
    } catch (error) {
      shouldRetry = error instanceof EngineError && error.kind === "unreachable" && tries < MAX_TRIES;
      log.warn("cannot save the whole log of a container", { container: container.name, reason: reasonOf(error) });
    }
    timer.cancel();
    if (shouldRetry) await clock.sleep(RETRY_DELAY_MS);
    this.#states.set(container.id, { phase: shouldRetry ? "failed" : "done", tries });
    onChange();
  }
}
