// Merges the logs of several tasks into one event stream, including tasks that start later. An unreachable node is
// reported as a `note` event and does not end the stream.

import { isPresent, taskName } from "../core/facts/tasks.ts";
import { DavitError, reasonOf } from "../core/model/errors.ts";
import type { Task, TaskStatus } from "../core/model/records.ts";
import type { World } from "../core/model/world.ts";
import type { TaskLogLine } from "./backend.ts";
import type { Actor } from "./context.ts";
import { waitForAbort, type EventSink, eventStream } from "./event-stream.ts";
import type { ApiDependencies } from "./dependencies.ts";

/** Buffer limit for slow clients. Nodes read megabytes of logs from disk faster than a client may receive them. */
const MAX_BUFFERED_BYTES = 16 * 1024 * 1024;
/** Maximum number of logs that are read at once. Each uses one channel of an SSH connection. */
const MAX_PARALLEL_LOGS = 200;

export type LogQuery = { readonly follow?: boolean; readonly tail?: number; readonly since?: string };

/**
 * Streams the logs of the selected tasks. For each slot (replica position), it reads the current tasks, or the newest
 * ended task if there is no current task.
 */
export function logStream(
  deps: ApiDependencies,
  actor: Actor,
  query: LogQuery,
  isSelected: (task: Task) => boolean,
): Response {
  return eventStream(
    deps,
    actor,
    (sink) => new LogReader(deps, actor, sink, query, isSelected).run(),
    MAX_BUFFERED_BYTES,
  );
}

class LogReader {
  readonly #deps: ApiDependencies;
  readonly #actor: Actor;
  readonly #sink: EventSink;
  readonly #query: LogQuery;
  readonly #isSelected: (task: Task) => boolean;
  /**
   * For each task, the number of the newest attempt whose log was read or is being read. A task has a new attempt each
   * time it restarts.
   */
  readonly #attempts = new Map<string, number>();
  /** The timestamp of each task's last line. After a new attempt, reading resumes from there. */
  readonly #lastLineAt = new Map<string, string>();
  /** The tasks that had started before this stream. */
  readonly #earlierTaskIds = new Set<string>();
  readonly #activeTaskIds = new Set<string>();

  constructor(
    deps: ApiDependencies,
    actor: Actor,
    sink: EventSink,
    query: LogQuery,
    isSelected: (task: Task) => boolean,
  ) {
    this.#deps = deps;
    this.#actor = actor;
    this.#sink = sink;
    this.#query = query;
    this.#isSelected = isSelected;
  }

  async run(): Promise<void> {
    const world = this.#deps.backend.world();
    const initialTasks = selectTasks(world, this.#isSelected);
    for (const task of [...world.state.task.values()].filter(this.#isSelected)) {
      const status = world.state.taskStatus.get(task.id);
      if (!hasOutput(status)) continue;
      this.#attempts.set(task.id, status.attempt);
      this.#earlierTaskIds.add(task.id);
    }
    if (initialTasks.length === 0) this.#sink.send("note", { message: "no task has run yet" });
    const omittedCount = initialTasks.length - MAX_PARALLEL_LOGS;
    if (omittedCount > 0)
      this.#sink.send("note", { message: `${omittedCount} more tasks are not shown: name one to see its logs` });
    const reads = initialTasks.slice(0, MAX_PARALLEL_LOGS).map((task) => this.#read(task));
    if (this.#query.follow !== true) {
      await Promise.all(reads);
      return;
    }
    const unsubscribe = this.#deps.backend.onChange(() => this.#readNewAttempts());
    await waitForAbort(this.#sink.signal);
    unsubscribe();
  }

  /** Starts reading the logs of tasks and attempts that have started since the last call. */
  #readNewAttempts(): void {
    const { state } = this.#deps.backend.world();
    for (const task of state.task.values()) {
      if (!this.#isSelected(task) || this.#activeTaskIds.has(task.id) || this.#activeTaskIds.size >= MAX_PARALLEL_LOGS)
        continue;
      const status = state.taskStatus.get(task.id);
      if (!hasOutput(status) || status.attempt <= (this.#attempts.get(task.id) ?? 0)) continue;
      void this.#read(task);
    }
  }

  async #read(task: Task): Promise<void> {
    const { backend } = this.#deps;
    const world = backend.world();
    const name = taskName(task, world.state);
    const node = task.nodeId === undefined ? undefined : world.state.node.get(task.nodeId);
    this.#attempts.set(task.id, world.state.taskStatus.get(task.id)?.attempt ?? 1);
    this.#activeTaskIds.add(task.id);
    const onLine = (line: TaskLogLine): void => {
      this.#lastLineAt.set(task.id, line.at);
      this.#sink.send("log", { task: name, node: node?.name ?? "", stream: line.stream, at: line.at, text: line.text });
    };
    const { follow = false, since } = this.#query;
    const resumeAt = this.#lastLineAt.get(task.id);
    // When the stream follows the logs, `tail` applies only to tasks that started before the stream was opened.
    const tail = follow && !this.#earlierTaskIds.has(task.id) ? undefined : this.#query.tail;
    const options =
      resumeAt === undefined
        ? { follow, ...(tail === undefined ? {} : { tail }), ...(since === undefined ? {} : { since }) }
        : { follow, since: resumeAt };
    let release = (): void => undefined;
    try {
      if (node !== undefined) release = this.#deps.nodeStreamLimits.acquire(this.#actor, node);
      await backend.taskLogs(task.id, options, onLine, this.#sink.signal);
    } catch (error) {
      const hasStarted = backend.world().state.taskStatus.get(task.id)?.startedAtMs !== undefined;
      const isMissing = error instanceof DavitError && error.code === "not_found";
      const reason = isMissing && !hasStarted ? "it has not started" : reasonOf(error);
      this.#sink.send("note", {
        message: `${name} on ${node?.name ?? "a node that is gone"}: no log: ${reason}`,
      });
    } finally {
      release();
      this.#activeTaskIds.delete(task.id);
    }
  }
}

/**
 * Whether the task may have written logs. Ended tasks count too, because a container that crashes immediately may never
 * be reported as running.
 */
function hasOutput(status: TaskStatus | undefined): status is TaskStatus {
  return status !== undefined && ["running", "failed", "complete"].includes(status.state);
}

/**
 * Selects the current tasks that are assigned to a node. For a slot without a current task, selects its newest ended
 * task.
 */
function selectTasks(world: World, isSelected: (task: Task) => boolean): readonly Task[] {
  const assignedTasks = [...world.state.task.values()].filter(
    (task) => isSelected(task) && task.nodeId !== undefined && world.state.taskStatus.has(task.id),
  );
  const bySlot = Map.groupBy(assignedTasks, (task) => `${task.serviceId}/${task.slot === 0 ? task.nodeId : task.slot}`);
  return [...bySlot.values()].flatMap((tasks) => {
    const currentTasks = tasks.filter((task) => isPresent(world.state, task));
    return currentTasks.length > 0 ? currentTasks : tasks.toSorted((a, b) => b.createdAtMs - a.createdAtMs).slice(0, 1);
  });
}
