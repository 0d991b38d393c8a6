// Sorts the page's log lines and drops duplicates. Also turns the user's filter into a query. Pure.

import type { LogLine, LogQuery } from "#contract/services/tasks.ts";

/** `since` and `until` are ISO 8601 times. */
export type LogFilter = {
  readonly text: string;
  readonly isRegex: boolean;
  readonly since?: string | undefined;
  readonly until?: string | undefined;
};

/** Returns the query for all stored lines that pass the filter. A search ignores case. */
export function toLogQuery({ text, isRegex, since, until }: LogFilter): LogQuery {
  const grep = isRegex ? text : text.replaceAll(/[.*+?^${}()|[\]\\]/g, "\\$&");
  return {
    all: true,
    ...(grep === "" ? {} : { grep, ignoreCase: true }),
    ...(since === undefined ? {} : { since }),
    ...(until === undefined ? {} : { until }),
  };
}

/** Returns the filter as the query of a URL, so that the filter survives a reload and can be shared as a link. */
export function toUrlQuery({ text, isRegex, since = "", until = "" }: LogFilter): string {
  const fields = Object.entries({ search: text, regex: isRegex ? "1" : "", since, until });
  const query = new URLSearchParams(fields.filter(([, value]) => value !== "")).toString();
  return query === "" ? "" : `?${query}`;
}

/** Reads the filter from a URL's fragment. An invalid time is kept, so that the API explains what is wrong with it. */
export function parseUrlFilter(fragment: string): LogFilter {
  const query = new URLSearchParams(/\?.*/.exec(fragment)?.[0]);
  const [since, until] = [query.get("since") ?? undefined, query.get("until") ?? undefined];
  return { text: query.get("search") ?? "", isRegex: query.get("regex") === "1", since, until };
}

/** Identifies a line. Its time has nanoseconds, so a repeated text is still a different line. */
export function lineKey({ taskId, task, attempt, stream, at, text }: LogLine): string {
  return `${at} ${taskId ?? task} ${attempt ?? ""} ${stream} ${text}`;
}

/** Adds the lines that are not in the list yet, and sorts all by time. A reopened stream repeats known lines. */
export function mergeLines(known: readonly LogLine[], received: readonly LogLine[]): readonly LogLine[] {
  const knownTimes = new Set(known.map(({ at }) => at));
  const repeatedTimes = new Set(received.map(({ at }) => at).filter((at) => knownTimes.has(at)));
  const knownLineKeys = new Set(known.filter(({ at }) => repeatedTimes.has(at)).map(lineKey));
  const newLines = received.filter((line) => !repeatedTimes.has(line.at) || !knownLineKeys.has(lineKey(line)));
  if (newLines.length === 0) return known;
  return [...known, ...newLines].sort((a, b) => (a.at < b.at ? -1 : Number(a.at > b.at)));
}

/** Names the container that wrote a line. */
export function sourceOf({ task, node, attempt = 1 }: LogLine): string {
  return `${task} ${node}${attempt > 1 ? ` (attempt ${attempt})` : ""}`;
}
