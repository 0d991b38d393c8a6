// Sends the past lines of the selected logs, sorted by time. Each node filters and sorts its own lines, and the
// coordinator merges them.

import type { LogLine } from "#contract/services/tasks.ts";
import { reasonOf } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { toLogTime } from "#core/logs/line-filter.ts";
import { limitToLast, mergeByTime } from "#core/logs/merge-lines.ts";
import type { NodeLog } from "#core/logs/select-logs.ts";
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
    if (onNode.length === 0 || listing.kind !== "listed") return [];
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
