// Saves the log of a container that is about to be removed. The agent itself saves the last lines to a file. For most
// containers, that is the whole log. If the log is longer, a helper process replaces the file with the whole log. So
// the last lines are kept even if the helper runs out of time or space.

import { once } from "node:events";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { text as readText } from "node:stream/consumers";
import type { SerialQueue } from "#core/base/serial-queue.ts";
import type { ContainerEngine } from "#ports/container-engine.ts";
import { archiveFileName } from "./archive-files.ts";
import { temporaryPathOf } from "./archive-format.ts";
import type { LogPart } from "./attempt-logs.ts";
import { type ContainerLogSource, readContainerLines } from "./container-lines.ts";
import type { LogLine } from "./log-lines.ts";
import { type HelperOptions, type SaveJob, startLogHelper } from "./start-helper.ts";
import { writeLogFiles } from "./write-log-files.ts";

/** The number of entries that the agent reads itself. Reading many more would increase the agent's memory use. */
const TAIL_ENTRIES = 1_000;
/** Docker stores a longer line as several entries of this size, and `tail` counts entries. */
const ENTRY_BYTES = 16 * 1024;
const INCOMPLETE_NOTICE = "davit: earlier lines were not kept, because the log was too large or too slow to save";

export type SaveContext = HelperOptions & {
  readonly engine: Pick<ContainerEngine, "logs">;
  /** Runs one helper at a time, to limit the load when many containers are removed. */
  readonly helperQueue: SerialQueue;
  readonly maxBytes: number;
  readonly signal: AbortSignal;
};

/** Saves one file for each of the container's attempts that has lines. */
export async function saveLog(
  context: SaveContext,
  parts: readonly LogPart[],
  source: ContainerLogSource,
): Promise<void> {
  const { engine, directory, maxBytes, signal } = context;
  const lines = (await Array.fromAsync(readContainerLines(engine, source, { tail: TAIL_ENTRIES }, signal))).flat();
  const [firstLine] = lines;
  if (firstLine === undefined) return;
  const lastLineAt = lines.reduce((latest, { at }) => (at > latest ? at : latest), firstLine.at);
  const files = parts.map(({ log, ...period }) => ({
    ...period,
    path: join(directory, archiveFileName(log, log.lastLineAtMs ?? Date.parse(lastLineAt))),
  }));
  const isWhole = countEntries(lines) < TAIL_ENTRIES;
  const notice = isWhole ? [] : [{ stream: "stderr", at: firstLine.at, text: INCOMPLETE_NOTICE } as const];
  await writeLogFiles([[...notice, ...lines]].values(), { files, maxBytes });
  if (!isWhole) await context.helperQueue.run(() => saveWholeLog(context, source, files));
}

function countEntries(lines: readonly LogLine[]): number {
  return lines.reduce((count, { text }) => count + 1 + Math.floor((Buffer.byteLength(text) + 1) / ENTRY_BYTES), 0);
}

async function saveWholeLog(context: SaveContext, source: ContainerLogSource, files: SaveJob["files"]): Promise<void> {
  const { maxBytes, signal } = context;
  signal.throwIfAborted();
  const helper = startLogHelper(context, { kind: "save", source, files, maxBytes }, signal);
  const [errorOutput] = await Promise.all([readText(helper.stderr), once(helper, "close")]);
  if (helper.exitCode === 0) return;
  for (const { path } of files) await rm(temporaryPathOf(path, helper.pid ?? 0), { force: true });
  throw new Error(`only its last lines were saved: ${errorOutput.trim() || "the helper process was killed"}`);
}
