// Holds the state of one log request: its filter and its connection to the client. It can also read a task's log from
// a node and filter it on the coordinator.

import type { LogLine, LogNote, LogQuery } from "#contract/services/tasks.ts";
import { asId } from "#core/base/ids.ts";
import { isInTimeRange, toLogTime } from "#core/logs/line-filter.ts";
import type { NodeLog } from "#core/logs/select-logs.ts";
import type { Node } from "#core/model/records.ts";
import type { LineFilter } from "#core/protocol/log-calls.ts";
import type { LineMatcher, TaskLogLine, TaskLogOptions } from "../../backend/backend.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import type { EventSink } from "../../server/event-stream.ts";
import { type OnItem, toBatches } from "./batches.ts";

export class LogRequest {
  readonly deps: ApiDependencies;
  readonly query: LogQuery;
  readonly filter: LineFilter;
  readonly signal: AbortSignal;
  readonly #actor: Actor;
  readonly #sink: EventSink;
  #matcher: LineMatcher | undefined;

  constructor(deps: ApiDependencies, actor: Actor, query: LogQuery, sink: EventSink) {
    const { since, until, grep, ignoreCase = false } = query;
    this.deps = deps;
    this.query = query;
    this.filter = {
      ...(since !== undefined && { since: toLogTime(since) }),
      ...(until !== undefined && { until: toLogTime(until) }),
      ...(grep !== undefined && { grep, ignoreCase }),
    };
    this.signal = sink.signal;
    this.#actor = actor;
    this.#sink = sink;
  }

  /** Sends lines no faster than the client receives them. */
  async send(lines: readonly LogLine[]): Promise<void> {
    for (const line of lines) {
      this.#sink.send("log", line);
      if (this.#sink.isCongested()) await this.#sink.waitForClient();
    }
  }

  sendNote(note: LogNote): void {
    this.#sink.send("note", note);
  }

  /** Reads a stream from a node in batches. The stream counts towards the caller's limit on that node. */
  async *readFromNode<Item>(
    node: Node,
    read: (onItem: OnItem<Item>, signal: AbortSignal) => Promise<void>,
  ): AsyncGenerator<readonly Item[]> {
    const release = this.deps.nodeStreamLimits.acquire(this.#actor, node);
    try {
      yield* toBatches(read, this.signal);
    } finally {
      release();
    }
  }

  /** Reads a task's log from the endpoint that can follow it. That endpoint cannot filter. */
  async *readUnfilteredTaskLog(log: NodeLog, options: TaskLogOptions): AsyncGenerator<readonly LogLine[]> {
    const batches = this.readFromNode<TaskLogLine>(log.node, (onLine, signal) =>
      this.deps.backend.taskLogs(asId<"task">(log.taskId), options, onLine, signal),
    );
    let at = toLogTime(log.startedAtMs);
    for await (const batch of batches) {
      const { notes = [], lines = [] } = Object.groupBy(batch, ({ isNote }) => (isNote === true ? "notes" : "lines"));
      const node = log.node.name;
      for (const { text } of notes) this.sendNote({ node, message: `${log.task} on ${node}: ${text}` });
      yield lines.map((line) => {
        if (!Number.isNaN(Date.parse(line.at))) at = toLogTime(line.at);
        return toLogLine({ ...log, attempt: line.attempt ?? log.attempt }, { ...line, at });
      });
    }
  }

  /** Applies the filter on the coordinator. */
  async applyFilter(lines: readonly LogLine[]): Promise<readonly LogLine[]> {
    const { grep, ignoreCase = false } = this.filter;
    const inRange = lines.filter(({ at }) => isInTimeRange(at, this.filter));
    if (grep === undefined || inRange.length === 0) return inRange;
    this.#matcher ??= this.deps.backend.startLineMatcher({ grep, ignoreCase }, this.signal);
    const matches = await this.#matcher(inRange.map(({ text }) => text));
    return inRange.filter((_, index) => matches[index]);
  }
}

export function toLogLine(log: NodeLog, { stream, at, text }: TaskLogLine): LogLine {
  const { task, node, service, taskId, attempt, version } = log;
  return { task, node: node.name, stream, at, text, service, taskId, attempt, version };
}
