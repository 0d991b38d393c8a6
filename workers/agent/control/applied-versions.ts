// Tracks which versions of the task assignments and routes (network configuration) this node has received and applied,
// and reports those versions. The coordinator relies on the reports. For example, it stops a task only after all nodes
// have removed the task from their routes.

import { deepEqual } from "#core/base/canonical.ts";
import type { TaskId } from "#core/base/ids.ts";
import { type DocumentVersion, compareDocumentVersions } from "#core/model/nodes/document-version.ts";
import type { AppliedFrame } from "#core/protocol/frames.ts";
import type { NetworkController } from "#ports/node-network.ts";
import type { AssignmentStore } from "../state/assignment-store.ts";
import type { RoutesStore } from "../state/routes-store.ts";
import type { RunStore } from "../state/run-store.ts";

type AppliedVersionsInput = {
  readonly assignments: AssignmentStore;
  readonly routes: RoutesStore;
  readonly runs: RunStore;
  /** Returns the newest routes version that has been applied. */
  readonly appliedRoutes: () => DocumentVersion | undefined;
  /** Returns why the last finished pass left the node without an ingress. */
  readonly ingressFailure: () => string | undefined;
  readonly ingress: NetworkController | undefined;
  readonly sendFrame: (frame: AppliedFrame) => void;
  /** Called when a task has been removed as requested and has no status left to report. */
  readonly onTaskRemoved: (taskId: TaskId) => void;
};

export class AppliedVersions {
  readonly #input: AppliedVersionsInput;
  /** The keys ("task/ID") of the assignment sections that have changed but are not applied yet. */
  readonly #pendingSections: Set<string>;
  #appliedVersion: DocumentVersion | undefined;
  #lastFrame: AppliedFrame | undefined;

  constructor(input: AppliedVersionsInput) {
    this.#input = input;
    this.#pendingSections = new Set(Object.keys(input.assignments.hashes));
  }

  /** Marks these sections of the assignments as changed. */
  markChanged(sections: readonly string[]): void {
    for (const key of sections) this.#pendingSections.add(key);
  }

  /**
   * Call this each time the agent has planned the next steps for its tasks. Each task has its own section in the
   * assignments. A changed section counts as applied once the task matches the assignment, or has reported why it does
   * not match. `unconvergedTaskIds` lists the tasks that have done neither.
   */
  onPlanned(unconvergedTaskIds: ReadonlySet<TaskId>): void {
    const { assignments, runs, onTaskRemoved } = this.#input;
    for (const key of this.#pendingSections) {
      const id = key.slice("task/".length) as TaskId;
      if (unconvergedTaskIds.has(id)) continue;
      this.#pendingSections.delete(key);
      if (assignments.tasks.get(id)?.desired === "remove" && !runs.all.has(id)) onTaskRemoved(id);
    }
    const { version } = assignments;
    if (this.#pendingSections.size > 0 || version === undefined) return;
    if (this.#appliedVersion !== undefined && compareDocumentVersions(this.#appliedVersion, version) === 0) return;
    this.#appliedVersion = version;
    this.report();
  }

  /** Reports the versions to the coordinator. Does nothing until the first assignments have arrived. */
  report(when: "always" | "ifChanged" = "always"): void {
    const { assignments, routes, appliedRoutes, sendFrame } = this.#input;
    if (assignments.version === undefined) return;
    const applied = appliedRoutes();
    const { servicesAwaitingReload = [], servicesWithRejectedRoutes = [] } = this.#input.ingress ?? {};
    const routesField =
      routes.version === undefined
        ? {}
        : { routes: { received: routes.version, ...(applied === undefined ? {} : { applied }) } };
    const frame: AppliedFrame = {
      type: "applied",
      received: assignments.version,
      applied: this.#appliedVersion ?? { epoch: 0, generation: 0 },
      ...routesField,
      ...(servicesAwaitingReload.length === 0 ? {} : { servicesAwaitingReload }),
      ...(servicesWithRejectedRoutes.length === 0 ? {} : { servicesWithRejectedRoutes }),
      ...(this.#input.ingressFailure() === undefined ? {} : { hasIngressFailed: true }),
    };
    if (when === "always" || !deepEqual(frame, this.#lastFrame)) sendFrame(frame);
    this.#lastFrame = frame;
  }
}
