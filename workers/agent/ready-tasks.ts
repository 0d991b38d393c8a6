// Tracks which tasks on this node are ready. The set is sent to peers, so that they stop routing to a task without
// waiting for the coordinator.

import type { HeldWork } from "./held/held-work.ts";
import type { RunStore } from "./held/run-store.ts";
import type { TaskRun } from "./plan/types.ts";

const NONE: ReadonlySet<string> = new Set();

export class ReadyTasks {
  readonly #held: HeldWork;
  readonly #runs: RunStore;
  #ids: ReadonlySet<string> | undefined;
  #isEnding = false;

  constructor(held: HeldWork, runs: RunStore) {
    this.#held = held;
    this.#runs = runs;
  }

  /** Undefined until the first `refresh` with assignments. */
  get ids(): ReadonlySet<string> | undefined {
    return this.#isEnding ? NONE : this.#ids;
  }

  /**
   * Recomputes the set and returns whether it changed. Does nothing without assignments, because the agent may have
   * lost its state files.
   */
  look(): boolean {
    if (this.#held.node === undefined) return false;
    const isReady = ({ status }: TaskRun): boolean => status.state === "running" && status.healthy === true;
    const ready = new Set([...this.#runs.all.values()].filter(isReady).map(({ status }) => status.id as string));
    if (this.#ids?.symmetricDifference(ready).size === 0) return false;
    this.#ids = ready;
    return true;
  }

  /** Marks all tasks as not ready, for a host shutdown. Returns whether any task was ready. */
  end(): boolean {
    this.#isEnding = true;
    return (this.#ids?.size ?? 0) > 0;
  }
}
