// Sends the past lines of the selected logs, sorted by time. Each node filters and sorts its own lines, and the
// coordinator merges them. Older agents cannot filter, so the coordinator filters their lines.

import type { LogLine } from "#contract/services/tasks.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { toLogTime } from "#core/logs/line-filter.ts";
import { limitToLast, mergeByTime, mergeLogs } from "#core/logs/merge-lines.ts";
import { type NodeLog, toNodeLog } from "#core/logs/select-logs.ts";
import type { Node } from "#core/model/records.ts";
import { logKey, type ReadLogsMessage } from "#core/protocol/log-calls.ts";
import type { FoundLogs } from "./find-logs.ts";
import { type LogRequest, toLogLine } from "./log-request.ts";

/** For each task, the time up to which its lines were read. A stream that follows the logs continues there. */
export type ReadPositions = Map<string, string>;

export async function sendPastLines(request: LogRequest, { listings, logs }: FoundLogs): Promise<ReadPositions> {
  const positions: ReadPositions = new Map();
  const sinceMs = request.filter.since === undefined ? 0 : Date.parse(request.filter.since);
  const sources = listings.flatMap((listing) => {
    const { node } = listing;
    const onNode = logs.filter((log) => log.node.id === node.id && (log.lastLineAtMs ?? Infinity) >= sinceMs);
    if (onNode.length === 0) return [];
    if (listing.kind !== "listed")
      return { notBefore: "", open: () => readFromOldAgent(request, node, onNode, positions) };
    const now = toLogTime(listing.nowMs);
    for (const { taskId } of onNode) positions.set(taskId, now);
    return request.query.tail === 0 ? [] : { notBefore: "", open: () => searchOnNode(request, node, onNode, now) };
  });
  for await (const lines of limitToLast(mergeByTime(sources), request.query.last)) {
    if (request.signal.aborted) break;
    await request.send(lines);
  }
  return positions;
}

async function* searchOnNode(
  request: LogRequest,
  node: Node,
  logs: readonly NodeLog[],
  now: string,
): AsyncGenerator<readonly LogLine[]> {
  const { tail, last, follow } = request.query;
  const logsByKey = new Map(logs.map((log) => [logKey(log), log]));
  const search = {
    ...request.filter,
    ...(follow === true && { until: now, isUntilNow: true }),
    ...optionalField("tail", tail),
    ...optionalField("last", last),
    keys: [...logsByKey.keys()],
  };
  const warn = (reason: string): void =>
    request.sendNote({ node: node.name, message: `logs of ${node.name} are incomplete: ${reason}` });
  const batches = request.readFromNode<ReadLogsMessage>(node, (onMessage, signal) =>
    request.deps.backend.readLogs(node.id, search, onMessage, signal),
  );
  try {
    for await (const messages of batches) {
      const lines: LogLine[] = [];
      for (const message of messages) {
        const log = "key" in message ? logsByKey.get(message.key) : undefined;
        if ("warning" in message) warn(message.warning);
        else if (log !== undefined) lines.push(toLogLine(log, message));
      }
      yield lines;
    }
  } catch (error) {
    warn(reasonOf(error));
  }
}

function readFromOldAgent(
  request: LogRequest,
  node: Node,
  logs: readonly NodeLog[],
  positions: ReadPositions,
): AsyncIterable<readonly LogLine[]> {
  const { state } = request.deps.backend.world();
  return mergeLogs(
    logs,
    (log, tail) => readAttempt(request, toNodeLog(state, node, log), tail, positions),
    request.query,
  );
}

async function* readAttempt(
  request: LogRequest,
  log: NodeLog,
  tail: number | undefined,
  positions: ReadPositions,
): AsyncGenerator<readonly LogLine[]> {
  const { since, until, grep } = request.filter;
  const options = {
    follow: false,
    attempt: log.attempt,
    ...optionalField("since", since),
    // The agent applies `tail` before the filter. At least one line is read, to learn where the log ends.
    ...(tail !== undefined && until === undefined && grep === undefined && { tail: Math.max(1, tail) }),
  };
  try {
    for await (const lines of request.readUnfilteredTaskLog(log, options)) {
      const at = lines.at(-1)?.at ?? "";
      if (at > (positions.get(log.taskId) ?? "")) positions.set(log.taskId, at);
      yield await request.applyFilter(lines);
    }
  } catch (error) {
    // The attempt had no container, or it was removed.
    if (error instanceof DavitError && error.code === "not_found") return;
    request.sendNote({ node: log.node.name, message: `${log.task} on ${log.node.name}: no log: ${reasonOf(error)}` });
  }
}
