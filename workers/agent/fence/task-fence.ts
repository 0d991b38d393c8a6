// Implements the agent's side of the watchdog. A task with a lease must stop by a deadline if its node loses contact
// with the coordinator. The watchdog is a separate process that kills such a task when the agent or Docker fails to
// stop it. The agent keeps the deadlines current. The agent also creates a cgroup for each such task before the
// container exists, and removes the cgroup afterwards.

import { reasonOf } from "#core/base/errors.ts";
import type { TaskId } from "#core/base/ids.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { NodeStatus } from "#core/model/records.ts";
import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { AgentDisk } from "../os/disk.ts";
import { formatDeadlines, nextDeadlines, parseDeadlines } from "./deadlines.ts";
import { WATCHDOG_FILES } from "./units.ts";

/** The watchdog on the host, and the cgroups that it watches. */
export interface Watchdog {
  /** Keeps the watchdog running until `stop`. Calls `onChange` when `problem` has a new result. */
  start(onChange: () => void): void;
  /** Stops supervising the watchdog process, but leaves the process running. */
  stop(): void;
  /** Returns why tasks cannot rely on the watchdog now, or undefined if they can. */
  problem(): string | undefined;
  /** True until the agent's first test of the watchdog has ended. */
  readonly isTesting: boolean;
  /** The tasks that have a cgroup. */
  readonly taskIds: ReadonlySet<TaskId>;
  /** Creates the task's cgroup unless it exists, and resets `hasKilled`. */
  createCgroup(taskId: TaskId): Promise<void>;
  /** Returns the task's cgroup in the form that Docker expects as a container's parent cgroup. */
  cgroupParent(taskId: TaskId): Promise<string>;
  removeCgroup(taskId: TaskId): Promise<void>;
  hasKilled(taskId: TaskId): boolean;
}

/** Returns what the node reports about its watchdog. */
export function watchdogStatus(watchdog: Watchdog): NonNullable<NodeStatus["watchdog"]> {
  const problem = watchdog.problem();
  return problem === undefined ? {} : { problem, ...(watchdog.isTesting && { isTesting: true }) };
}

export type TaskFenceContext = {
  readonly watchdog: Watchdog;
  readonly disk: Pick<AgentDisk, "readVolatile" | "writeVolatile">;
  readonly clock: Clock;
  readonly log: Log;
  readonly tasks: () => ReadonlyMap<TaskId, TaskAssignment>;
  readonly confirmedBootMs: () => number;
};

export class TaskFence {
  readonly #context: TaskFenceContext;
  readonly #writes = new SerialQueue();
  /** Separate from `#writes`, because removing a cgroup waits for systemd and must not delay writing the deadlines. */
  readonly #cgroupChanges = new SerialQueue();
  readonly #removing = new Set<TaskId>();
  /** The text of the deadlines' file, once it has been read. */
  #deadlinesText: string | undefined;
  /** The tasks with a lease that should stop, and whose containers have all ended. */
  #stoppedTaskIds: ReadonlySet<string> = new Set();

  constructor(context: TaskFenceContext) {
    this.#context = context;
  }

  /** Call this when the coordinator confirms a heartbeat. */
  renewDeadlines(): void {
    this.#writeDeadlines().catch((error: unknown) =>
      this.#context.log.error("cannot write the deadlines for the watchdog", { reason: reasonOf(error) }),
    );
  }

  /** Call this before a container of a task with a lease is created or started. */
  async registerTask(taskId: TaskId): Promise<void> {
    await this.#writeDeadlines();
    await this.#cgroupChanges.run(() => this.#context.watchdog.createCgroup(taskId));
  }

  /**
   * Takes the deadline from each task that has stopped for good. Its replacement may start now, while Docker can still
   * carry out an old request to start its container. `hasProcess` must reflect a complete list from the engine.
   */
  revokeDeadlinesOfStoppedTasks(hasProcess: (taskId: TaskId) => boolean): void {
    const earlierIds = this.#stoppedTaskIds;
    const stoppedIds = [...this.#context.tasks().values()]
      .filter(({ taskId, leaseMs, desired }) => leaseMs !== undefined && desired !== "running" && !hasProcess(taskId))
      .map(({ taskId }) => taskId);
    this.#stoppedTaskIds = new Set(stoppedIds);
    if (stoppedIds.some((taskId) => !earlierIds.has(taskId))) this.renewDeadlines();
  }

  /** Removes the cgroups that are not needed. `hasContainer` must reflect a complete list from the engine. */
  removeUnusedCgroups(hasContainer: (taskId: TaskId) => boolean): void {
    const { watchdog, tasks, log } = this.#context;
    const isNeeded = (taskId: TaskId): boolean => tasks().get(taskId)?.desired === "running" || hasContainer(taskId);
    for (const taskId of watchdog.taskIds) {
      if (this.#removing.has(taskId) || isNeeded(taskId)) continue;
      this.#removing.add(taskId);
      this.#cgroupChanges
        .run(async () => (isNeeded(taskId) ? undefined : await watchdog.removeCgroup(taskId)))
        .catch((error: unknown) => log.warn("cannot remove a task's cgroup", { taskId, reason: reasonOf(error) }))
        .finally(() => this.#removing.delete(taskId));
    }
  }

  #writeDeadlines(): Promise<void> {
    const { disk, clock, tasks, confirmedBootMs } = this.#context;
    return this.#writes.run(async () => {
      this.#deadlinesText ??= (await disk.readVolatile(WATCHDOG_FILES.deadlines)) ?? "";
      const previous = new Map(
        [...parseDeadlines(this.#deadlinesText)].filter(([id]) => !this.#stoppedTaskIds.has(id)),
      );
      const text = formatDeadlines(nextDeadlines(previous, tasks().values(), confirmedBootMs(), clock.bootMs()));
      if (text === this.#deadlinesText) return;
      await disk.writeVolatile(WATCHDOG_FILES.deadlines, text);
      this.#deadlinesText = text;
    });
  }
}
