// Defines the two requests that read past log lines from a node. The coordinator first lists the logs that the node
// has, chooses among them, and then reads those. A log belongs to one attempt of a task (one run of its
// container). The log is in the container or, after the container was removed, in the node's archive. Pure.

/** Describes the log of one attempt. The node knows all of this even if the coordinator has deleted the task. */
export type AttemptLog = {
  readonly service: string;
  readonly serviceId: string;
  readonly stack?: string;
  readonly taskId: string;
  /** The number of the replica, or 0 for a task of a global service. */
  readonly slot: number;
  /** The number of the job run. */
  readonly run?: number;
  readonly version: number;
  readonly attempt: number;
  /** When the container started. Its first lines can be slightly older. */
  readonly startedAtMs: number;
  /** No line is later. Known only for archived logs, and if the container has started again. */
  readonly lastLineAtMs?: number;
};

/** Identifies a log on its node. */
export function logKey({ taskId, attempt }: Pick<AttemptLog, "taskId" | "attempt">): string {
  return `${taskId}.${attempt}`;
}

/** `services` are full names. An absent field selects everything. */
export type ListLogsRequest = { readonly stack?: string; readonly services?: readonly string[] };

export type ListLogsResponse = {
  /** The node's time. A stream that follows the logs reads past lines up to this time, and new lines from there. */
  readonly nowMs: number;
  readonly logs: readonly AttemptLog[];
};

/** `since` and `until` are exclusive, and have the format of `toLogTime`. */
export type LineFilter = {
  readonly since?: string;
  readonly until?: string;
  readonly grep?: string;
  readonly ignoreCase?: boolean;
};

/** Limits the filtered lines. First each task keeps its newest `tail` lines, then the newest `last` of all remain. */
export type LineLimits = { readonly tail?: number; readonly last?: number };

export type ReadLogsRequest = LineFilter &
  LineLimits & {
    readonly keys: readonly string[];
    /**
     * Set if `until` is the `nowMs` of `ListLogsResponse`. The caller gets later lines by following the log, so the
     * node may count them towards `tail`.
     */
    readonly isUntilNow?: boolean;
  };

/** A line of the log with the key `key`. */
export type KeyedLogLine = {
  readonly key: string;
  readonly stream: "stdout" | "stderr";
  readonly at: string;
  readonly text: string;
};

/** The response consists of log lines, sorted by time, and warnings about lines that could not be read. */
export type ReadLogsMessage = KeyedLogLine | { readonly warning: string };
