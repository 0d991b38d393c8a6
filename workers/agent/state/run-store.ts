// Keeps the agent's record of each task in memory and on disk. Writes are batched: a `flush` during a write waits for
// the next write, which contains all changes so far. A status with `exhausted` set is final: the task is not restarted.
// A final status is reported only after it is on disk, because an agent that lost the status would run the task again.

import { reasonOf } from "#core/base/errors.ts";
import type { TaskId } from "#core/base/ids.ts";
import { createNameTranslator } from "#core/base/serialized-names.ts";
import type { TaskStatus } from "#core/model/records.ts";
import type { AgentDisk } from "../os/disk.ts";
import type { TaskRun } from "../plan/base/types.ts";
import { readState } from "./read-state.ts";

const ATTEMPTS_FILE = "attempts.json";
/** These fields have other names in the file than in the code. */
const STORED_NAMES = createNameTranslator<TaskRun>({
  failureReason: "condemned",
  isLeaseExpired: "unleased",
  quickExits: "streak",
});

export class RunStore {
  readonly #disk: AgentDisk;
  readonly #runs: Map<TaskId, TaskRun>;
  /** The records as they are on disk, which a restarted agent would load. */
  #persisted: ReadonlyMap<TaskId, TaskRun>;
  /** The error of the last write, if it failed. */
  #writeError: string | undefined;
  #isDirty = false;
  #writing: Promise<void> | undefined;
  #nextWrite: Promise<void> | undefined;

  private constructor(disk: AgentDisk, runs: Map<TaskId, TaskRun>) {
    this.#disk = disk;
    this.#runs = runs;
    this.#persisted = new Map(runs);
  }

  /**
   * Throws `storage_failed` if the file is damaged. Records from an earlier boot lose their health status, because
   * those tasks have not been checked since.
   */
  static async load(disk: AgentDisk, bootId: string): Promise<RunStore> {
    const runs = (((await readState(disk, ATTEMPTS_FILE)) ?? []) as readonly unknown[]).map(
      STORED_NAMES.fromSerialized,
    );
    const loaded = runs.map((run) => (run.bootId === bootId ? run : withoutHealth(run)));
    return new RunStore(disk, new Map(loaded.map((run) => [run.status.id, run])));
  }

  get all(): ReadonlyMap<TaskId, TaskRun> {
    return this.#runs;
  }

  /**
   * Returns the status that may be reported for a task, or undefined while its final status is being written to disk.
   */
  reportableStatus(run: TaskRun): TaskStatus | undefined {
    const { status } = run;
    if (!status.exhausted || this.isFinalStatusSaved(run)) return status;
    return this.#writeError === undefined ? undefined : asNonFinal(status, this.#writeError);
  }

  /** Whether the task's final status is on disk. True if it has no final status. */
  isFinalStatusSaved({ status }: TaskRun): boolean {
    return !status.exhausted || this.#persisted.get(status.id)?.status.exhausted === true;
  }

  /**
   * The reportable status of every task. While a task's final status is being written, its last status on disk is used.
   */
  get statuses(): readonly TaskStatus[] {
    return [...this.#runs.values()].flatMap(
      (run) => this.reportableStatus(run) ?? this.#persisted.get(run.status.id)?.status ?? [],
    );
  }

  put(run: TaskRun): void {
    this.#runs.set(run.status.id, run);
    this.#isDirty = true;
  }

  delete(taskId: TaskId): void {
    this.#isDirty = this.#runs.delete(taskId) || this.#isDirty;
  }

  /** Resolves when every change made before the call is on disk. */
  flush(): Promise<void> {
    if (this.#writing === undefined) return this.#isDirty ? this.#write() : Promise.resolve();
    this.#nextWrite ??= this.#writing.then(
      () => this.#startNextWrite(),
      () => this.#startNextWrite(),
    );
    return this.#nextWrite;
  }

  #startNextWrite(): Promise<void> {
    this.#nextWrite = undefined;
    return this.#isDirty ? this.#write() : Promise.resolve();
  }

  #write(): Promise<void> {
    this.#isDirty = false;
    const snapshot = new Map(this.#runs);
    const text = JSON.stringify([...snapshot.values()].map(STORED_NAMES.toSerialized));
    const writing = this.#disk.write(ATTEMPTS_FILE, text).then(
      () => {
        this.#writing = undefined;
        this.#persisted = snapshot;
        this.#writeError = undefined;
      },
      (error: unknown) => {
        this.#writing = undefined;
        this.#writeError = reasonOf(error);
        this.#isDirty = true;
        throw error;
      },
    );
    this.#writing = writing;
    return writing;
  }
}

/**
 * Returns the status to report when a final status could not be saved. The returned status says that the container has
 * ended, but leaves open whether the task will be restarted.
 */
function asNonFinal(status: TaskStatus, writeError: string): TaskStatus {
  const endReason = status.state === "complete" ? "it ended" : status.reason || `it is ${status.state}`;
  const reason = `${endReason}; this node cannot save that status and retries every second: ${writeError}`;
  const state = status.state === "complete" ? "running" : status.state;
  return { ...status, state, healthy: false, exhausted: false, reason };
}

function withoutHealth(run: TaskRun): TaskRun {
  const { healthy: _, ...status } = run.status;
  return { ...run, status };
}
