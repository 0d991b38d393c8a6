// Defines the flags of the commands that show logs, and converts them to the API's query.

import type { LogQuery } from "#client/types.ts";
import { parseDurationMs } from "#core/base/duration.ts";
import { DavitError } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { compilePattern, toLogTime } from "#core/logs/line-filter.ts";
import { booleanFlag, ordinalParser, parsedFlag } from "../../base/flags.ts";
import { parseLocalTimeMs } from "../../base/times.ts";

export type LogFlags = {
  readonly follow: boolean;
  readonly tail?: number;
  readonly since?: string;
  readonly until?: string;
  readonly grep?: string;
  readonly ignoreCase?: boolean;
  readonly all?: boolean;
  readonly task?: string;
  readonly attempt?: number;
  readonly timestamps: boolean;
  readonly json: boolean;
  readonly noColor: boolean;
  readonly noLogPrefix: boolean;
};
export type AccessLogFlags = Pick<LogFlags, keyof typeof ACCESS_LOG_FLAGS>;

const textFlag = (placeholder: string, brief: string) =>
  ({ kind: "parsed", parse: String, optional: true, brief, placeholder }) as const;

export const ACCESS_LOG_FLAGS = {
  follow: booleanFlag("follow the output until Ctrl-C"),
  tail: parsedFlag("N", parseLineCount, "show only the last N lines of each task; 'all' shows every line"),
  since: textFlag(
    "TIME",
    "show only lines since this time, such as 10m (ten minutes ago), 03:00, yesterday or 2026-01-31T12:00:00Z",
  ),
  timestamps: booleanFlag("show the time of each line"),
  noColor: booleanFlag("do not colour the names of tasks"),
  noLogPrefix: booleanFlag("do not show the names of tasks"),
  json: booleanFlag("print each line as JSON"),
} as const;
export const ACCESS_LOG_ALIASES = { f: "follow", n: "tail", t: "timestamps" } as const;

/** The flags of all commands that show the logs of containers. */
export const LOG_FLAGS = {
  ...ACCESS_LOG_FLAGS,
  until: textFlag("TIME", "show only lines before this time, written as for --since"),
  grep: textFlag("PATTERN", "show only lines that match this regular expression, such as 'error|fatal'"),
  ignoreCase: { kind: "boolean", brief: "make --grep ignore upper and lower case", optional: true, withNegated: false },
  all: { kind: "boolean", brief: "show all logs that the nodes keep", optional: true, withNegated: false },
  task: textFlag("TASK", "show only this task: its full name, its ID or the start of its ID"),
  attempt: parsedFlag(
    "N",
    ordinalParser("an attempt; the first attempt is 1"),
    "show only this attempt; each restart of a task is a new attempt",
  ),
} as const;
export const LOG_ALIASES = { ...ACCESS_LOG_ALIASES, i: "ignoreCase", a: "all" } as const;

/** Help text shared by all commands that show the logs of containers. */
export const HISTORY_HELP =
  "With --since, --until, --grep, --task, --attempt or --all, it reads all logs that the nodes keep: earlier attempts, replaced versions, earlier runs of jobs, and sleeping or removed services. `davit log-retention` shows how long they are kept.";

/** Whether the flags make the coordinator read all logs that the nodes keep. */
export function readsHistory({ all, since, until, grep, task, attempt }: LogFlags): boolean {
  return all === true || [since, until, grep, task, attempt].some((value) => value !== undefined);
}

/** Throws `invalid_input`. */
export function toLogQuery(flags: LogFlags, nowMs: number): LogQuery {
  const { follow, tail, since, until, grep, ignoreCase, all, task, attempt } = flags;
  // The pattern is compiled only to check that it is valid.
  if (grep !== undefined) compilePattern(grep);
  const sinceTime = since === undefined ? undefined : parseTime(since, nowMs);
  const sinceMs = sinceTime === undefined ? undefined : Date.parse(sinceTime);
  return {
    follow,
    ...(tail !== undefined && tail !== Infinity && { tail }),
    ...optionalField("since", sinceTime),
    ...(until !== undefined && { until: parseTime(until, nowMs, sinceMs) }),
    ...optionalField("grep", grep),
    ...(ignoreCase === true && { ignoreCase }),
    ...(all === true && { all }),
    ...optionalField("task", task),
    ...optionalField("attempt", attempt),
  };
}

function parseLineCount(text: string): number {
  if (text === "all") return Infinity;
  if (!/^\d{1,7}$/.test(text)) throw new DavitError("invalid_input", `'${text}' is not a number of lines`);
  return Number(text);
}

/**
 * Converts a timestamp, a time of day, or a duration such as "10m" for 10 minutes ago, to an ISO timestamp. With
 * `rangeStartMs`, a time of day means its first occurrence after that time.
 */
export function parseTime(text: string, nowMs: number, rangeStartMs?: number): string {
  const agoMs = parseDurationMs(text);
  // Date.parse would read a bare number, such as a duration without its unit, as a month or a year.
  const dateMs = /^\d{1,3}$/.test(text) ? NaN : Date.parse(text);
  const atMs =
    agoMs === undefined ? (parseLocalTimeMs(text, nowMs, rangeStartMs) ?? dateMs) : Math.max(0, nowMs - agoMs);
  if (Number.isNaN(atMs))
    throw new DavitError(
      "invalid_input",
      `'${text}' is not a time: write 10m, 03:00, yesterday or 2026-01-31T12:00:00Z`,
    );
  // Keep the nanoseconds of a time that the user copied from the output of `--timestamps`.
  return /\.\d{9}Z$/.test(text) ? toLogTime(text) : new Date(atMs).toISOString();
}
