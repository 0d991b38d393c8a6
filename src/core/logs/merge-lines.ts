// Merges sorted logs into one sequence that is sorted by time, and applies the limits `tail` and `last`. Lines travel
// in batches, because awaiting each line would take longer than searching it. A node merges the logs of its containers
// with this code, and the coordinator merges the responses of the nodes. Pure.

import { compareText } from "../base/compare.ts";
import type { AttemptLog, LineLimits } from "../protocol/log-calls.ts";
import { toLogTime } from "./line-filter.ts";

/** A log line with its time, in the format of `toLogTime`. */
type TimestampedLine = { readonly at: string };

/** A sorted sequence of lines. The merge opens a source only on reaching `notBefore`, so few are open at once. */
export type LineSource<Line> = {
  readonly notBefore: string;
  readonly open: () => AsyncIterable<readonly Line[]>;
};

/** Reads one log. If `tail` is given, the caller needs only that many of the newest matching lines. */
export type ReadLog<Line> = (log: AttemptLog, tail: number | undefined) => AsyncIterable<readonly Line[]>;

/** Docker can record a container's start some time after its first line, especially on a busy host. */
const START_MARGIN_MS = 60_000;

type OpenSource<Line> = { readonly batches: AsyncIterator<readonly Line[]>; lines: readonly Line[] };

/**
 * Yields the lines of all logs, sorted by time. `tail` keeps the newest lines of each task, and `last` keeps the newest
 * lines of all tasks together.
 */
export async function* mergeLogs<Line extends TimestampedLine>(
  logs: readonly AttemptLog[],
  read: ReadLog<Line>,
  { tail, last }: LineLimits,
): AsyncGenerator<readonly Line[]> {
  const notBefore = (group: readonly AttemptLog[]): string =>
    toLogTime(group.reduce((minMs, log) => Math.min(minMs, log.startedAtMs), Infinity) - START_MARGIN_MS);
  if (tail === undefined && last !== undefined) return yield await newestLines(logs, read, last);
  const sources: readonly LineSource<Line>[] =
    tail === undefined
      ? logs.map((log) => ({ notBefore: notBefore([log]), open: () => read(log, undefined) }))
      : [...Map.groupBy(logs, (log) => log.taskId).values()].map((attempts) => ({
          notBefore: notBefore(attempts),
          async *open() {
            yield await newestLines(attempts, read, tail);
          },
        }));
  yield* limitToLast(mergeByTime(sources), last);
}

/** Reads the newest logs first, and skips archived logs that end before the lines that were found. */
async function newestLines<Line extends TimestampedLine>(
  logs: readonly AttemptLog[],
  read: ReadLog<Line>,
  count: number,
): Promise<readonly Line[]> {
  const endMs = (log: AttemptLog): number => log.lastLineAtMs ?? Number.MAX_SAFE_INTEGER;
  let newest: readonly Line[] = [];
  for (const log of logs.toSorted((a, b) => endMs(b) - endMs(a))) {
    const [oldest] = newest;
    const isFull = oldest !== undefined && newest.length === count;
    if (isFull && log.lastLineAtMs !== undefined && toLogTime(log.lastLineAtMs + 1) <= oldest.at) break;
    newest = lastOf([...(await lastLines(read(log, count), count)), ...newest].sort(byTime), count);
  }
  return newest;
}

/** Passes the batches on. If `last` is set, it yields only that many of the newest lines. */
export async function* limitToLast<Line>(
  batches: AsyncIterable<readonly Line[]>,
  last: number | undefined,
): AsyncGenerator<readonly Line[]> {
  if (last === undefined) yield* batches;
  else yield await lastLines(batches, last);
}

async function lastLines<Line>(batches: AsyncIterable<readonly Line[]>, count: number): Promise<readonly Line[]> {
  let lines: Line[] = [];
  for await (const batch of batches) {
    for (const line of batch) lines.push(line);
    if (lines.length > 2 * count) lines = lastOf(lines, count);
  }
  return lastOf(lines, count);
}

function lastOf<Line>(lines: readonly Line[], count: number): Line[] {
  return lines.slice(Math.max(0, lines.length - count));
}

/** Holds one batch of each open source. It yields the lines up to the time that every source has reached. */
export async function* mergeByTime<Line extends TimestampedLine>(
  sources: readonly LineSource<Line>[],
): AsyncGenerator<readonly Line[]> {
  const unopenedSources = sources.toSorted((a, b) => compareText(b.notBefore, a.notBefore));
  let openSources: OpenSource<Line>[] = [];
  try {
    while (openSources.length > 0 || unopenedSources.length > 0) {
      const [allReadUpTo = ""] = openSources.flatMap(({ lines }) => lines.at(-1)?.at ?? []).sort();
      const next = unopenedSources.at(-1);
      if (next !== undefined && (openSources.length === 0 || next.notBefore <= allReadUpTo)) {
        const sourcesToOpen = takeSourcesStartingAt(unopenedSources, next.notBefore);
        openSources.push(
          ...sourcesToOpen.map((source) => ({ batches: source.open()[Symbol.asyncIterator](), lines: [] })),
        );
      } else yield openSources.flatMap((source) => takeUpTo(source, allReadUpTo)).sort(byTime);
      await Promise.all(openSources.map(refill));
      openSources = openSources.filter(({ lines }) => lines.length > 0);
    }
  } finally {
    await Promise.all(openSources.map(async ({ batches }) => await batches.return?.()));
  }
}

/** Removes the sources that start at this time from the end of the list. They are opened together. */
function takeSourcesStartingAt<Line>(unopenedSources: LineSource<Line>[], at: string): readonly LineSource<Line>[] {
  return unopenedSources.splice(unopenedSources.findLastIndex(({ notBefore }) => notBefore > at) + 1);
}

/** Fetches the next lines if none are left. Afterwards, a source without lines has ended. */
async function refill<Line>(source: OpenSource<Line>): Promise<void> {
  while (source.lines.length === 0) {
    const next = await source.batches.next();
    if (next.done === true) return;
    source.lines = next.value;
  }
}

function takeUpTo<Line extends TimestampedLine>(source: OpenSource<Line>, at: string): readonly Line[] {
  const count = source.lines.findLastIndex((line) => line.at <= at) + 1;
  const taken = source.lines.slice(0, count);
  source.lines = source.lines.slice(count);
  return taken;
}

function byTime(a: TimestampedLine, b: TimestampedLine): number {
  return compareText(a.at, b.at);
}
