// Reads a container's past log lines in batches, with timestamps in the format of the log archive.

import { toLogTime } from "#core/logs/line-filter.ts";
import type { ContainerEngine } from "#ports/container-engine.ts";
import { type LogPeriod, periodComparer } from "./attempt-logs.ts";
import { openLogFiles, readLogFiles } from "./json-log-files.ts";
import { type LogLine, LogLineSplitter } from "./log-lines.ts";

/** `finalLine` is a line from davit that follows the container's output, such as the reason for a kill. */
export type ContainerLogSource = {
  readonly containerId: string;
  readonly tty: boolean;
  readonly logPath?: string;
  readonly finalLine?: LogLine;
};

/** A batch is yielded when the engine has sent this many bytes for it. */
const BATCH_BYTES = 64 * 1024;

type ReadOptions = { readonly tail?: number; readonly sinceMs?: number };

/**
 * Reads Docker's log files directly if possible, because that is faster than Docker's API. The result can then include
 * lines from before `sinceMs`.
 */
export async function* readContainerLines(
  engine: Pick<ContainerEngine, "logs">,
  source: ContainerLogSource,
  options: ReadOptions,
  signal: AbortSignal,
): AsyncGenerator<readonly LogLine[]> {
  const { logPath, finalLine } = source;
  // With `tail`, use Docker's API instead of the files, because Docker finds the last lines without a full read.
  const files = logPath === undefined || options.tail !== undefined ? [] : await openLogFiles(logPath);
  yield* files.length > 0 ? readLogFiles(files) : readFromEngine(engine, source, options, signal);
  if (finalLine !== undefined) yield [{ ...finalLine, at: toLogTime(finalLine.at) }];
}

/** Like `readContainerLines`, for one attempt. Only the container's last attempt can use `tail`. */
export async function* readLinesInPeriod(
  engine: Pick<ContainerEngine, "logs">,
  source: ContainerLogSource,
  period: LogPeriod,
  { tail, ...options }: ReadOptions,
  signal: AbortSignal,
): AsyncGenerator<readonly LogLine[]> {
  const compare = periodComparer(period);
  const limit = tail !== undefined && period.untilMs === undefined && { tail };
  for await (const lines of readContainerLines(engine, source, { ...options, ...limit }, signal))
    yield lines.filter((line) => compare(line) === 0);
}

async function* readFromEngine(
  engine: Pick<ContainerEngine, "logs">,
  { containerId, tty }: ContainerLogSource,
  options: ReadOptions,
  signal: AbortSignal,
): AsyncGenerator<readonly LogLine[]> {
  const splitter = new LogLineSplitter();
  let previousAt = toLogTime(0);
  // The engine's own error messages have no time.
  const withTime = (line: LogLine): LogLine => {
    if (!Number.isNaN(Date.parse(line.at))) previousAt = toLogTime(line.at);
    return line.at === previousAt ? line : { ...line, at: previousAt };
  };
  let batch: LogLine[] = [];
  let batchBytes = 0;
  for await (const chunk of engine.logs(containerId, { ...options, follow: false, timestamps: true, tty }, signal)) {
    for (const line of splitter.push(chunk)) batch.push(withTime(line));
    batchBytes += chunk.bytes.length;
    if (batchBytes < BATCH_BYTES) continue;
    yield batch;
    batch = [];
    batchBytes = 0;
  }
  yield [...batch, ...splitter.end().map(withTime)];
}
