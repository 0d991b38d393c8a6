// Sends new lines of the selected tasks as they are written, including those of tasks and attempts that start later.

import { DavitError, reasonOf } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import {
  currentLogOf,
  isCurrentTask,
  belongsToSelectedTask,
  type LogSelection,
  type NodeLog,
  selectedTaskLogs,
} from "#core/logs/select-logs.ts";
import type { TaskStatus } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";
import { waitForAbort } from "../../server/event-stream.ts";
import type { FoundLogs } from "./find-logs.ts";
import type { LogRequest } from "./log-request.ts";
import type { ReadPositions } from "./past-lines.ts";

/** Maximum number of logs that are followed at once. Each uses one channel of an SSH connection. */
const MAX_FOLLOWED_TASKS = 200;
/**
 * With `since` alone, Docker reads a log from its start. To avoid that, the follower also passes this number as `tail`,
 * but only if the client requested few past lines. No line is lost then: a few past lines are sent so quickly that a
 * task cannot write this many new lines in the meantime.
 */
const CATCH_UP_LINES = 10_000;

/** For each task, the number of the newest attempt whose log was read or is being read. */
export type SeenAttempts = Map<string, number>;

/** Returns the attempts of the selected tasks that have started. Call it before the past lines are read. */
export function startedAttempts(state: State, selection: LogSelection): SeenAttempts {
  const logs = selectedTaskLogs(state, selection).filter(({ taskId }) => mayHaveLogs(state.taskStatus.get(taskId)));
  return new Map(logs.map(({ taskId, attempt }) => [taskId, attempt]));
}

export class LogFollower {
  readonly #request: LogRequest;
  readonly #selection: LogSelection;
  readonly #attempts: SeenAttempts;
  readonly #positions: ReadPositions;
  readonly #activeTaskIds = new Set<string>();

  constructor(request: LogRequest, selection: LogSelection, attempts: SeenAttempts, positions: ReadPositions) {
    this.#request = request;
    this.#selection = selection;
    this.#attempts = attempts;
    this.#positions = positions;
  }

  /** Resolves when the client disconnects. */
  async run({ listings, logs }: FoundLogs): Promise<void> {
    const { backend } = this.#request.deps;
    const { state } = backend.world();
    const failedNodeIds = new Set(listings.filter(({ kind }) => kind === "failed").map(({ node }) => node.id));
    const listedTaskIds = new Set(logs.map(({ taskId }) => taskId));
    const currentLogs = selectedTaskLogs(state, this.#selection).filter(
      ({ taskId, node }) => isCurrentTask(state, taskId) && !failedNodeIds.has(node.id),
    );
    const omittedCount = currentLogs.length - MAX_FOLLOWED_TASKS;
    if (omittedCount > 0)
      this.#request.sendNote({ message: `${omittedCount} more tasks are not followed: name one to follow its logs` });
    const { tail, last, grep } = this.#request.query;
    const requestsFewPastLines = (tail ?? last ?? Infinity) < CATCH_UP_LINES && grep === undefined;
    for (const log of currentLogs.slice(0, MAX_FOLLOWED_TASKS))
      void this.#follow(log, requestsFewPastLines && listedTaskIds.has(log.taskId) ? CATCH_UP_LINES : undefined);
    this.#followNewAttempts();
    const unsubscribe = backend.onChange(() => this.#followNewAttempts());
    await waitForAbort(this.#request.signal);
    unsubscribe();
  }

  #followNewAttempts(): void {
    const { state } = this.#request.deps.backend.world();
    for (const task of state.task.values()) {
      if (this.#activeTaskIds.has(task.id) || this.#activeTaskIds.size >= MAX_FOLLOWED_TASKS) continue;
      const status = state.taskStatus.get(task.id);
      if (!mayHaveLogs(status) || status.attempt <= (this.#attempts.get(task.id) ?? 0)) continue;
      const log = currentLogOf(state, task);
      if (log !== undefined && belongsToSelectedTask(state, this.#selection, log)) void this.#follow(log, undefined);
      // Remember tasks that are not selected, so that they are not examined at each change.
      else this.#attempts.set(task.id, status.attempt);
    }
  }

  async #follow(log: NodeLog, tail: number | undefined): Promise<void> {
    const request = this.#request;
    const { taskId, node } = log;
    this.#attempts.set(taskId, log.attempt);
    this.#activeTaskIds.add(taskId);
    const position = this.#positions.get(taskId);
    const since = position ?? request.filter.since;
    try {
      const options = { follow: true, ...optionalField("since", since), ...optionalField("tail", tail) };
      for await (const lines of request.readUnfilteredTaskLog(log, options)) {
        const newLines = lines.filter(({ at }) => at > (position ?? ""));
        const lastLine = newLines.at(-1);
        if (lastLine !== undefined) this.#positions.set(taskId, lastLine.at);
        await request.send(await request.applyFilter(newLines));
      }
    } catch (error) {
      const hasStarted = request.deps.backend.world().state.taskStatus.get(taskId)?.startedAtMs !== undefined;
      const isMissing = error instanceof DavitError && error.code === "not_found";
      const reason = isMissing && !hasStarted ? "it has not started" : reasonOf(error);
      request.sendNote({ node: node.name, message: `${log.task} on ${node.name}: no log: ${reason}` });
    } finally {
      this.#activeTaskIds.delete(taskId);
    }
    // The next attempt may have been reported while this stream was still open.
    if (!request.signal.aborted) this.#followNewAttempts();
  }
}

/**
 * Whether the task may have written logs. Ended tasks count too, because a container that crashes immediately may never
 * be reported as running.
 */
function mayHaveLogs(status: TaskStatus | undefined): status is TaskStatus {
  return status !== undefined && ["running", "failed", "complete"].includes(status.state);
}
