// Tracks which versions of the assignments and routes this node has received and applied, and reports them. The
// coordinator relies on this, for example to stop a task only after all nodes have removed it from their routes.

import type { TaskId } from "../../src/core/model/ids.ts";
import { comparePositions, type WorkPosition } from "../../src/core/model/work.ts";
import type { Applied } from "../../src/core/protocol/frames.ts";
import type { HeldRoutes } from "./held/held-routes.ts";
import type { HeldWork } from "./held/held-work.ts";
import type { RunStore } from "./held/run-store.ts";

type AppliedWorkInput = {
  readonly held: HeldWork;
  readonly routes: HeldRoutes;
  readonly runs: RunStore;
  /** Returns the newest routes version that has been applied. */
  readonly appliedRoutes: () => WorkPosition | undefined;
  readonly tell: (frame: Applied) => void;
  /** Called when a task that had to be removed is gone and has no status left to report. */
  readonly onGone: (taskId: TaskId) => void;
};

export class AppliedWork {
  readonly #input: AppliedWorkInput;
  /** The keys of changed sections whose tasks have not settled since the change. */
  readonly #pending: Set<string>;
  #applied: WorkPosition | undefined;

  constructor(input: AppliedWorkInput) {
    this.#input = input;
    this.#pending = new Set(Object.keys(input.held.hashes));
  }

  /** Marks these sections of the assignments as changed. */
  changed(sections: readonly string[]): void {
    for (const key of sections) this.#pending.add(key);
  }

  /** Call this after each planning pass. A section counts as applied once its task has settled after the change. */
  planned(unsettled: ReadonlySet<TaskId>): void {
    const { held, runs, onGone } = this.#input;
    for (const key of this.#pending) {
      const id = key.slice("task/".length) as TaskId;
      if (unsettled.has(id)) continue;
      this.#pending.delete(key);
      if (held.tasks.get(id)?.desired === "remove" && !runs.all.has(id)) onGone(id);
    }
    const { position } = held;
    if (this.#pending.size > 0 || position === undefined) return;
    if (this.#applied !== undefined && comparePositions(this.#applied, position) === 0) return;
    this.#applied = position;
    this.tell();
  }

  /** Reports the versions to the coordinator. Does nothing until the first assignments have arrived. */
  tell(): void {
    const { held, routes, appliedRoutes, tell } = this.#input;
    if (held.position === undefined) return;
    const applied = appliedRoutes();
    const told =
      routes.position === undefined
        ? {}
        : { routes: { received: routes.position, ...(applied === undefined ? {} : { applied }) } };
    tell({ type: "applied", received: held.position, applied: this.#applied ?? { epoch: 0, generation: 0 }, ...told });
  }
}
