// Saves and reports task status. A final status is reported only after it is on disk, and a failed write is retried.
// A run (`TaskRun`) is the agent's stored record of a task, and contains the task's status.

import { reasonOf } from "#core/base/errors.ts";
import type { TaskId } from "#core/base/ids.ts";
import type { TaskStatus } from "#core/model/records.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { TaskRun } from "../plan/base/types.ts";
import type { RunStore } from "../state/run-store.ts";

export const WRITE_RETRY_MS = 1_000;

export type StatusRecorderContext = {
  readonly runs: RunStore;
  readonly clock: Clock;
  readonly log: Log;
  readonly serviceNameOf: (taskId: TaskId) => string | undefined;
  readonly onStatuses: (changed: readonly TaskStatus[], removed: readonly TaskId[]) => void;
};

export class StatusRecorder {
  readonly #context: StatusRecorderContext;
  /** The tasks whose final status is not on disk yet. */
  readonly #unsavedFinalStatuses = new Set<TaskId>();
  #retryTimer: Timer | undefined;

  constructor(context: StatusRecorderContext) {
    this.#context = context;
  }

  record(changed: readonly TaskRun[], removed: readonly TaskId[]): void {
    if (changed.length === 0 && removed.length === 0) return;
    const { runs, onStatuses } = this.#context;
    for (const run of changed) {
      this.#logReason(run);
      runs.put(run);
      if (!runs.isFinalStatusSaved(run)) this.#unsavedFinalStatuses.add(run.status.id);
    }
    for (const taskId of removed) {
      runs.delete(taskId);
      this.#unsavedFinalStatuses.delete(taskId);
    }
    onStatuses(
      changed.flatMap((run) => runs.reportableStatus(run) ?? []),
      removed,
    );
    this.#write();
  }

  #logReason({ status }: TaskRun): void {
    const { runs, log, serviceNameOf } = this.#context;
    const { id: task, attempt, state, reason } = status;
    if (reason === "" || reason === runs.all.get(task)?.status.reason) return;
    log.info("task", { service: serviceNameOf(task), task, attempt, state, reason });
  }

  #write(): void {
    const { runs, clock, log } = this.#context;
    runs.flush().then(
      () => this.#reportFinalStatuses(),
      (error: unknown) => {
        this.#reportFinalStatuses();
        if (this.#retryTimer !== undefined) return;
        log.error("cannot save task statuses to disk", { reason: reasonOf(error) });
        this.#retryTimer = clock.after(WRITE_RETRY_MS, () => {
          this.#retryTimer = undefined;
          this.#write();
        });
      },
    );
  }

  #reportFinalStatuses(): void {
    if (this.#unsavedFinalStatuses.size === 0) return;
    const { runs, onStatuses } = this.#context;
    const pendingRuns = [...this.#unsavedFinalStatuses].flatMap((taskId) => runs.all.get(taskId) ?? []);
    for (const run of pendingRuns) if (runs.isFinalStatusSaved(run)) this.#unsavedFinalStatuses.delete(run.status.id);
    onStatuses(
      pendingRuns.flatMap((run) => runs.reportableStatus(run) ?? []),
      [],
    );
  }
}
