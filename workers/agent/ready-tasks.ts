// Which tasks of this node are ready. Peers are told, so that they stop leading connections here before the coordinator says so.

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

  /** Undefined before this process has looked. */
  get ids(): ReadonlySet<string> | undefined {
    return this.#isEnding ? NONE : this.#ids;
  }

  /** True when other tasks are ready than at the last look. Without work nothing is known: the agent may have lost its files. */
  look(): boolean {
    if (this.#held.node === undefined) return false;
    const isReady = ({ status }: TaskRun): boolean => status.state === "running" && status.healthy === true;
    const ready = new Set([...this.#runs.all.values()].filter(isReady).map(({ status }) => status.id as string));
    if (this.#ids?.symmetricDifference(ready).size === 0) return false;
    this.#ids = ready;
    return true;
  }

  /** The host goes down: from now on none counts as ready. True when some did. */
  end(): boolean {
    this.#isEnding = true;
    return (this.#ids?.size ?? 0) > 0;
  }
}
