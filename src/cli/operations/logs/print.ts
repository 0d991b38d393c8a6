// Prints a log stream. Container output keeps only its colours and styles on a terminal, and is unchanged in a file or
// a pipe. All other text is sanitised. Notes, such as the name of an unreachable node, go to standard error.

import type { DavitClient, LogQuery } from "#client/types.ts";
import type { LogLine, LogMessage } from "#contract/services/tasks.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { sanitize, sanitizeKeepingStyles, toSafeJson } from "../../base/sanitize.ts";
import { createColorizer } from "../../render/color.ts";
import { type LogFlags, readsHistory, toLogQuery } from "./flags.ts";

export type OpenLogStream = (
  client: DavitClient,
  query: LogQuery,
  signal: AbortSignal,
) => Promise<AsyncIterable<LogMessage>>;

/**
 * The origin of the log lines: a container's output, or the proxy's access log, which contains untrusted request data.
 */
type LogOrigin = "container" | "proxy";

/** A search that has not ended after this time says that it still runs. */
const SLOW_SEARCH_MS = 10_000;

/** Prints log lines until the stream ends or the user presses Ctrl-C. */
export async function printLogs(
  context: CliContext,
  flags: LogFlags,
  openStream: OpenLogStream,
  origin: LogOrigin = "container",
): Promise<void> {
  const query = toLogQuery(flags, context.nowMs());
  const client = await context.client();
  const abort = new AbortController();
  const removeInterruptListener = context.onInterrupt(() => abort.abort());
  const cancelNote = noteSlowSearch(context, query);
  try {
    let hasLines = false;
    for await (const message of await openStream(client, query, abort.signal)) {
      hasLines ||= message.kind === "line";
      printLogMessage(context, message, flags, origin);
    }
    const filter = describeFilter(query, context.nowMs());
    if (!hasLines && filter !== "" && query.tail !== 0 && !query.follow)
      printInfo(context, `davit: no lines ${filter}`);
  } catch (error) {
    if (!abort.signal.aborted) throw error;
  } finally {
    cancelNote();
    removeInterruptListener();
  }
}

/** Returns the function that cancels the note. With `follow`, the command does not end, so its duration means nothing. */
function noteSlowSearch(context: CliContext, { grep, follow }: LogQuery): () => void {
  if (grep === undefined || follow === true) return () => undefined;
  return context.setTimer(SLOW_SEARCH_MS, () =>
    printInfo(context, "davit: the nodes are still searching; --since or a pattern with fewer * and + is faster"),
  );
}

/** Describes the filter with its parsed times, so that users can see whether a wrong time caused the empty result. */
function describeFilter({ grep, since, until }: LogQuery, nowMs: number): string {
  const parts = [
    grep === undefined ? "" : `match '${grep}'`,
    since === undefined ? "" : `since ${since}${Date.parse(since) > nowMs ? ", which is in the future" : ""}`,
    until === undefined ? "" : `before ${until}`,
  ];
  return parts.filter((part) => part !== "").join(" ");
}

function printLogMessage(context: CliContext, message: LogMessage, flags: LogFlags, origin: LogOrigin): void {
  if (flags.json) return context.process.stdout.write(`${toSafeJson(message)}\n`);
  if (message.kind === "note")
    return printInfo(context, `davit: ${message.node === undefined ? "" : "warning: "}${message.message}`);
  const paint = createColorizer(context.hasColor[message.stream] && !flags.noColor);
  const prefix = flags.noLogPrefix ? "" : `${paint("quiet", sanitize(linePrefixOf(message, flags)))} `;
  const text = origin === "container" ? containerTextOf(context, message) : sanitize(message.text);
  const line = `${prefix}${flags.timestamps ? `${sanitize(message.at)} ` : ""}${text}\n`;
  context.terminal.write(message.stream, new TextEncoder().encode(line));
}

function containerTextOf({ terminal }: CliContext, { stream, text }: LogLine): string {
  return terminal.isTty[stream] ? sanitizeKeepingStyles(text) : text;
}

/**
 * Returns a line's prefix. It includes the service's version and the task's attempt number if the command reads the log
 * history, or if the task has restarted.
 */
function linePrefixOf({ task, node, version, attempt }: LogLine, flags: LogFlags): string {
  const isDetailed = attempt !== undefined && (attempt > 1 || readsHistory(flags));
  return `${task}@${node}${isDetailed ? ` (v${version}, attempt ${attempt})` : ""} |`;
}
