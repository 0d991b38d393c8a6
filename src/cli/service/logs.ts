// Defines `davit service logs`, which shows the logs of all tasks of a service, or of one task. If a node is
// unreachable, its name is printed and the other lines are still shown. Container output is passed through with its
// colours and escape sequences, as in `docker logs`; all other text is sanitised.

import { buildCommand } from "@stricli/core";
import { DavitError } from "../../core/model/errors.ts";
import type { LogMessage } from "../../contract/tasks.ts";
import type { DavitClient, LogQuery } from "../../client/types.ts";
import { type CliContext, printInfo } from "../context.ts";
import { durationMs } from "../../core/model/duration.ts";
import { oneService } from "../project/short-names.ts";
import { sanitize, toSafeJson } from "../render/sanitize.ts";
import { paintFor } from "../render/color.ts";

export type LogFlags = {
  readonly follow: boolean;
  readonly tail?: number;
  readonly since?: string;
  readonly timestamps: boolean;
  readonly json: boolean;
  readonly noColor: boolean;
  readonly noLogPrefix: boolean;
};

/** The flags of all commands that show logs. */
export const LOG_FLAGS = {
  follow: { kind: "boolean", brief: "follow the output until Ctrl-C", default: false },
  tail: {
    kind: "parsed",
    parse: parseCount,
    optional: true,
    brief: "show only the last N lines of each task; 'all' shows every line",
    placeholder: "N",
  },
  since: {
    kind: "parsed",
    parse: String,
    optional: true,
    brief: "show only lines since this time, such as 10m (ten minutes ago) or 2026-01-31T12:00:00Z",
    placeholder: "TIME",
  },
  timestamps: { kind: "boolean", brief: "show the time of each line", default: false },
  noColor: { kind: "boolean", brief: "do not colour the names of tasks", default: false },
  noLogPrefix: { kind: "boolean", brief: "do not show the names of tasks", default: false },
  json: { kind: "boolean", brief: "print each line as JSON", default: false },
} as const;
export const LOG_ALIASES = { f: "follow", n: "tail", t: "timestamps" } as const;

export const serviceLogs = buildCommand<LogFlags, [string], CliContext>({
  docs: { brief: "show the logs of a service or a task" },
  parameters: {
    aliases: LOG_ALIASES,
    positional: oneService("SERVICE|TASK", "name, ID or start of the ID"),
    flags: LOG_FLAGS,
  },
  func: showLogs,
});

async function showLogs(this: CliContext, flags: LogFlags, ref: string): Promise<void> {
  await printLogs(this, flags, (client, query, signal) => openLogStream(client, ref, query, signal));
}

type OpenLogStream = (client: DavitClient, query: LogQuery, signal: AbortSignal) => Promise<AsyncIterable<LogMessage>>;

/**
 * The origin of the log lines: a container's output, or the proxy's access log, which contains untrusted request data.
 */
type LogOrigin = "container" | "proxy";

/** Prints log lines until the stream ends or the user presses Ctrl-C. */
export async function printLogs(
  context: CliContext,
  flags: LogFlags,
  openStream: OpenLogStream,
  origin: LogOrigin = "container",
): Promise<void> {
  const client = await context.client();
  const abort = new AbortController();
  const removeInterruptListener = context.onInterrupt(() => abort.abort());
  const query: LogQuery = {
    follow: flags.follow,
    ...(flags.tail === undefined || flags.tail === Infinity ? {} : { tail: flags.tail }),
    ...(flags.since === undefined ? {} : { since: parseSince(flags.since, context.nowMs()) }),
  };
  try {
    for await (const message of await openStream(client, query, abort.signal))
      printLogMessage(context, message, flags, origin);
  } catch (error) {
    if (!abort.signal.aborted) throw error;
  } finally {
    removeInterruptListener();
  }
}

/** Opens the log stream of the service `ref`, or else of the task `ref`. */
async function openLogStream(
  client: DavitClient,
  ref: string,
  query: LogQuery,
  signal: AbortSignal,
): Promise<AsyncIterable<LogMessage>> {
  try {
    await client("GET /v1/services/{ref}", { ref });
    return client.serviceLogs(ref, query, signal);
  } catch (error) {
    if (!(error instanceof DavitError) || error.code !== "not_found") throw error;
    const task = await client("GET /v1/tasks/{ref}", { ref }).catch(() => undefined);
    if (task === undefined) throw error;
    return client.taskLogs(task.id, query, signal);
  }
}

function printLogMessage(context: CliContext, message: LogMessage, flags: LogFlags, origin: LogOrigin): void {
  if (flags.json) return printJsonLine(context, message);
  if (message.kind === "note") return printInfo(context, `davit: ${message.message}`);
  const label = sanitize(`${message.task}@${message.node} |`);
  const prefix = flags.noLogPrefix
    ? ""
    : `${paintFor(context.hasColor[message.stream] && !flags.noColor)("quiet", label)} `;
  const text = origin === "container" ? message.text : sanitize(message.text);
  const line = `${prefix}${flags.timestamps ? `${sanitize(message.at)} ` : ""}${text}\n`;
  context.terminal.write(message.stream, new TextEncoder().encode(line));
}

function printJsonLine(context: CliContext, message: LogMessage): void {
  context.process.stdout.write(`${toSafeJson(message)}\n`);
}

function parseCount(text: string): number {
  if (text === "all") return Infinity;
  if (!/^\d{1,7}$/.test(text)) throw new DavitError("invalid_input", `'${text}' is not a number of lines`);
  return Number(text);
}

/**
 * Converts an ISO timestamp, or a duration such as "10m" for 10 minutes ago, to an ISO timestamp. Throws
 * `invalid_input`.
 */
function parseSince(text: string, nowMs: number): string {
  const agoMs = durationMs(text);
  const atMs = agoMs === undefined ? Date.parse(text) : nowMs - agoMs;
  if (Number.isNaN(atMs))
    throw new DavitError("invalid_input", `'${text}' is not a time: write 2026-01-31T12:00:00Z, or 10m`);
  return new Date(atMs).toISOString();
}
