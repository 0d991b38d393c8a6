// Tracks which tasks on this node are ready. The set is sent to the other nodes, so that they can stop routing to a
// task without waiting for the coordinator.

import type { TaskRun } from "../plan/base/types.ts";
import type { AssignmentStore } from "../state/assignment-store.ts";
import type { RunStore } from "../state/run-store.ts";

const NO_TASKS: ReadonlySet<string> = new Set();

export class ReadyTasks {
  readonly #assignments: AssignmentStore;
  readonly #runs: RunStore;
  #ids: ReadonlySet<string> | undefined;
  #isShuttingDown = false;

  constructor(assignments: AssignmentStore, runs: RunStore) {
    this.#assignments = assignments;
    this.#runs = runs;
  }

  /** The IDs of the ready tasks. Undefined until the node has its assignments (what to run) and `refresh` has run. */
  get ids(): ReadonlySet<string> | undefined {
    return this.#isShuttingDown ? NO_TASKS : this.#ids;
  }

  /**
   * Recomputes the set and returns whether it changed. Does nothing without assignments, because the agent may have
   * lost its state files.
   */
  refresh(): boolean {
    if (this.#assignments.node === undefined) return false;
    const isReady = ({ status }: TaskRun): boolean => status.state === "running" && status.healthy === true;
    const ready = new Set([...this.#runs.all.values()].filter(isReady).map(({ status }) => status.id as string));
    if (this.#ids?.symmetricDifference(ready).size === 0) return false;
    this.#ids = ready;
    return true;
  }

  /** Marks all tasks as not ready, for a host shutdown. Returns whether any task was ready. */
  markAllNotReady(): boolean {
    this.#isShuttingDown = true;
    return (this.#ids?.size ?? 0) > 0;
  }
}
