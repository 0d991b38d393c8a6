// Searches logs in containers and in the archive (the saved logs of removed containers), and writes the matching lines
// sorted by time. The search runs in a child process of the agent. A log that cannot be read causes a warning, and the
// search continues with the other logs.

import { join } from "node:path";
import { reasonOf } from "#core/base/errors.ts";
import { compilePattern, isInTimeRange, type LinePattern } from "#core/logs/line-filter.ts";
import { mergeLogs } from "#core/logs/merge-lines.ts";
import { type AttemptLog, type KeyedLogLine, logKey, type ReadLogsMessage } from "#core/protocol/log-calls.ts";
import { type ContainerEngine, EngineError } from "#ports/container-engine.ts";
import { type ArchivedLog, listArchive } from "./archive-files.ts";
import { readArchiveFile } from "./archive-format.ts";
import { readLinesInPeriod } from "./container-lines.ts";
import type { LogLine } from "./log-lines.ts";
import type { SearchJob } from "./start-helper.ts";

/** The number of lines in one write. */
const WRITE_BATCH_LINES = 1_000;

export type SearchContext = {
  readonly engine: Pick<ContainerEngine, "logs">;
  readonly directory: string;
  readonly write: (text: string) => Promise<void>;
};

export async function searchLogs(context: SearchContext, job: SearchJob): Promise<void> {
  const { request, containers } = job;
  const archivedKeys = new Set(request.keys).difference(new Set(containers.map(({ log }) => logKey(log))));
  const archived = (await listArchive(context.directory)).filter((log) => archivedKeys.has(logKey(log)));
  const search = new Search(context, job);
  const logs = [...archived, ...containers.map(({ log }) => log)];
  for await (const lines of mergeLogs(logs, (log, tail) => search.read(log, tail), request))
    for (let start = 0; start < lines.length; start += WRITE_BATCH_LINES)
      await context.write(toJsonLines(lines.slice(start, start + WRITE_BATCH_LINES)));
}

function toJsonLines(messages: readonly ReadLogsMessage[]): string {
  return messages.map((message) => `${JSON.stringify(message)}\n`).join("");
}

class Search {
  readonly #context: SearchContext;
  readonly #job: SearchJob;
  readonly #pattern: LinePattern | undefined;

  constructor(context: SearchContext, job: SearchJob) {
    this.#context = context;
    this.#job = job;
    const { grep, ignoreCase } = job.request;
    this.#pattern = grep === undefined ? undefined : compilePattern(grep, ignoreCase);
  }

  /** Yields the lines of one log that pass the filter. */
  async *read(log: AttemptLog | ArchivedLog, tail: number | undefined): AsyncGenerator<readonly KeyedLogLine[]> {
    const { request, containers } = this.#job;
    const key = logKey(log);
    const part = containers.find((container) => container.log === log);
    try {
      for await (const lines of part === undefined ? this.#readArchived(log) : this.#readContainer(part, tail)) {
        // An empty line tells the agent that the search makes progress.
        await this.#context.write("\n");
        yield lines.filter(({ at }) => isInTimeRange(at, request)).map((line) => ({ key, ...line }));
      }
    } catch (error) {
      const warning = `cannot read the log of ${log.service}, attempt ${log.attempt}: ${reasonOf(error)}`;
      await this.#context.write(toJsonLines([{ warning }]));
    }
  }

  async *#readArchived(log: AttemptLog | ArchivedLog): AsyncGenerator<readonly LogLine[]> {
    const { directory } = this.#context;
    const archived =
      "file" in log ? log : (await listArchive(directory)).find((entry) => logKey(entry) === logKey(log));
    if (archived !== undefined) yield* readArchiveFile(join(directory, archived.file), this.#pattern);
  }

  async *#readContainer(
    { log, source, ...period }: SearchJob["containers"][number],
    tail: number | undefined,
  ): AsyncGenerator<readonly LogLine[]> {
    const { since, isUntilNow, until } = this.#job.request;
    const pattern = this.#pattern;
    // Docker applies `tail` before our filters run. So pass `tail` only if no filter can drop the newest lines.
    const canUseTail = tail !== undefined && pattern === undefined && (until === undefined || isUntilNow === true);
    const options = { ...(canUseTail && { tail }), ...(since !== undefined && { sinceMs: Date.parse(since) }) };
    try {
      const { signal } = new AbortController();
      for await (const lines of readLinesInPeriod(this.#context.engine, source, period, options, signal))
        yield pattern === undefined ? lines : lines.filter(({ text }) => pattern.test(text));
    } catch (error) {
      // The container was removed after the search had started.
      if (!(error instanceof EngineError) || !["not_found", "conflict"].includes(error.kind)) throw error;
      yield* this.#readArchived(log);
    }
  }
}
