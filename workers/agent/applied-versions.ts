// Tracks which versions of the assignments and routes this node has received and applied, and reports them. The
// coordinator relies on this, for example to stop a task only after all nodes have removed it from their routes.

import type { TaskId } from "../../src/core/model/ids.ts";
import { compareDocumentVersions, type DocumentVersion } from "../../src/core/model/assignments.ts";
import type { AppliedFrame } from "../../src/core/protocol/frames.ts";
import type { RoutesStore } from "./state/routes-store.ts";
import type { AssignmentStore } from "./state/assignment-store.ts";
import type { RunStore } from "./state/run-store.ts";

type AppliedVersionsInput = {
  readonly assignments: AssignmentStore;
  readonly routes: RoutesStore;
  readonly runs: RunStore;
  /** Returns the newest routes version that has been applied. */
  readonly appliedRoutes: () => DocumentVersion | undefined;
  readonly sendFrame: (frame: AppliedFrame) => void;
  /** Called when a task that had to be removed is gone and has no status left to report. */
  readonly onTaskRemoved: (taskId: TaskId) => void;
};

export class AppliedVersions {
  readonly #input: AppliedVersionsInput;
  /** The keys of changed sections whose tasks have not settled since the change. */
  readonly #pending: Set<string>;
  #applied: DocumentVersion | undefined;

  constructor(input: AppliedVersionsInput) {
    this.#input = input;
    this.#pending = new Set(Object.keys(input.assignments.hashes));
  }

  /** Marks these sections of the assignments as changed. */
  markChanged(sections: readonly string[]): void {
    for (const key of sections) this.#pending.add(key);
  }

  /** Call this after each planning pass. A section counts as applied once its task has settled after the change. */
  onPlanned(unsettled: ReadonlySet<TaskId>): void {
    const { assignments, runs, onTaskRemoved } = this.#input;
    for (const key of this.#pending) {
      const id = key.slice("task/".length) as TaskId;
      if (unsettled.has(id)) continue;
      this.#pending.delete(key);
      if (assignments.tasks.get(id)?.desired === "remove" && !runs.all.has(id)) onTaskRemoved(id);
    }
    const { position: version } = assignments;
    if (this.#pending.size > 0 || version === undefined) return;
    if (this.#applied !== undefined && compareDocumentVersions(this.#applied, version) === 0) return;
    this.#applied = version;
    this.report();
  }

  /** Reports the versions to the coordinator. Does nothing until the first assignments have arrived. */
  report(): void {
    const { assignments, routes, appliedRoutes, sendFrame } = this.#input;
    if (assignments.position === undefined) return;
    const applied = appliedRoutes();
    const routesField =
      routes.position === undefined
        ? {}
        : { routes: { received: routes.position, ...(applied === undefined ? {} : { applied }) } };
    sendFrame({
      type: "applied",
      received: assignments.position,
      applied: this.#applied ?? { epoch: 0, generation: 0 },
      ...routesField,
    });
  }
}
