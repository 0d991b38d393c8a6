// Lists and searches logs as an agent does, for tests that only say which lines each task has. The node has the
// containers of each task's current and previous attempt.

import type { TaskLogLine } from "#api/backend/backend.ts";
import { asId, type NodeId, type TaskId } from "#core/base/ids.ts";
import { isInTimeRange, toLogTime } from "#core/logs/line-filter.ts";
import { mergeLogs } from "#core/logs/merge-lines.ts";
import { currentLogOf } from "#core/logs/select-logs.ts";
import { type AttemptLog, type KeyedLogLine, logKey } from "#core/protocol/log-calls.ts";
import type { NodeLogs } from "#test/fakes/node-logs.ts";
import type { WorldModel } from "#test/fakes/world-model.ts";

/** The log lines that a task's node returns, and an optional error that ends the stream. */
export type LogsOf = (
  id: TaskId,
  query: URLSearchParams,
) => { readonly lines: readonly TaskLogLine[]; readonly fails?: string };

export function taskLogsOn(model: WorldModel, nodeId: NodeId, logsOf: LogsOf): Pick<NodeLogs, "list" | "read"> {
  const { state } = model;
  const logs: readonly AttemptLog[] = [...state.task.values()]
    .filter((task) => task.nodeId === nodeId && state.taskStatus.has(task.id))
    .flatMap((task) => currentLogOf(state, task) ?? [])
    .flatMap((log) => (log.attempt > 1 ? [{ ...log, attempt: log.attempt - 1 }, log] : [log]));
  return {
    list: async ({ stack, services }) => ({
      nowMs: model.nowMs,
      logs: logs.filter((log) => log.stack === (stack ?? log.stack) && (services?.includes(log.service) ?? true)),
    }),
    read: async (request, onMessage) => {
      const pattern = new RegExp(request.grep ?? "", request.ignoreCase === true ? "i" : "");
      async function* read(log: AttemptLog): AsyncGenerator<readonly KeyedLogLine[]> {
        const { lines, fails } = logsOf(asId(log.taskId), new URLSearchParams({ attempt: String(log.attempt) }));
        const timeOf = (at: string): string => toLogTime(Number.isNaN(Date.parse(at)) ? log.startedAtMs : at);
        yield lines
          .map(({ stream, at, text }) => ({ key: logKey(log), stream, at: timeOf(at), text }))
          .filter(({ at, text }) => isInTimeRange(at, request) && pattern.test(text));
        if (fails !== undefined) await onMessage({ warning: fails });
      }
      const wanted = logs.filter((log) => request.keys.includes(logKey(log)));
      for await (const lines of mergeLogs(wanted, read, request)) for (const line of lines) await onMessage(line);
    },
  };
}
