// Reads a service's access log from the ingress proxy's entries in the host's journal: first the latest lines, then new
// ones. The journal's own retention limits apply. Lines of other services are never returned.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { UNANSWERED_STATUS } from "./config/render-second-pass.ts";
import { INGRESS_UNIT } from "./proxy-unit.ts";

/** One request. */
export type AccessLine = {
  /** Time of the request, in ISO 8601. */
  readonly at: string;
  readonly text: string;
};

export type AccessQuery = {
  /** The service's full name. */
  readonly service: string;
  /** The maximum number of past lines. */
  readonly tail: number;
  /** Returns only lines after this time, in Unix milliseconds. */
  readonly sinceMs?: number;
  readonly follow: boolean;
};

/**
 * Maximum number of journal lines to search. Without a limit, a service without requests would cause a scan of the
 * whole journal.
 */
const MAX_SCANNED_LINES = 200_000;

/** The proxy's log format: client, service, host, request, status, bytes, time to first byte, total time, server. */
const LINE_PATTERN = /^(\S+) (\S+) "((?:[^"\\]|\\.)*)" "([^"]*)" (\d+) (\d+) (-?\d+) (-?\d+) (\S+)$/;

/**
 * Parses a JSON journal entry. Returns undefined unless it is a request to this service. `cursor` is the entry's
 * position in the journal.
 */
export function parseAccessLine(
  json: string,
  service: string,
): (AccessLine & { readonly cursor: string | undefined }) | undefined {
  let entry: Readonly<Record<string, unknown>>;
  try {
    entry = JSON.parse(json) as Readonly<Record<string, unknown>>;
  } catch {
    return undefined;
  }
  const { MESSAGE: message, __REALTIME_TIMESTAMP: micros, __CURSOR: cursor } = entry;
  const match = typeof message === "string" ? LINE_PATTERN.exec(message) : null;
  if (match === null || match[2] !== service) return undefined;
  const [, client, , host, request, loggedStatus, bytes, firstByte, totalTime, server] = match;
  const status = Number(loggedStatus) === UNANSWERED_STATUS && firstByte === "-1" ? "502" : loggedStatus;
  const times = `${formatMs(firstByte)}/${formatMs(totalTime)} ms`;
  const upstream = /^[\d.]+:\d+$/.test(server ?? "") ? server : "no container";
  return {
    at: new Date(Number(micros) / 1_000).toISOString(),
    text: `${client} ${host} "${request}" ${status} ${bytes} B ${times} ${upstream}`,
    cursor: typeof cursor === "string" ? cursor : undefined,
  };
}

/** The proxy logs -1 for a phase that the request did not reach. */
function formatMs(ms: string | undefined): string {
  return ms === undefined || ms.startsWith("-") ? "-" : ms;
}

/**
 * Passes the latest lines to `onLine`, oldest first, and then new lines if `follow` is set. Resolves after the last
 * line, or soon after `signal` aborts.
 */
export async function readAccessLog(
  query: AccessQuery,
  onLine: (line: AccessLine) => Promise<void>,
  signal: AbortSignal,
): Promise<void> {
  const recentLines: AccessLine[] = [];
  let cursor: string | undefined;
  let scanned = 0;
  const since = query.sinceMs === undefined ? [] : [`--since=@${(query.sinceMs / 1_000).toFixed(3)}`];
  for await (const line of readJournal(["--reverse", ...since], signal)) {
    scanned += 1;
    if (scanned > MAX_SCANNED_LINES) break;
    const parsed = parseAccessLine(line, query.service);
    if (parsed === undefined) continue;
    cursor ??= parsed.cursor;
    if (recentLines.length >= query.tail) break;
    recentLines.push({ at: parsed.at, text: parsed.text });
  }
  for (const line of recentLines.toReversed()) await onLine(line);
  if (!query.follow || signal.aborted) return;
  const startOption = cursor === undefined ? "--lines=0" : `--after-cursor=${cursor}`;
  for await (const line of readJournal(["--follow", startOption], signal)) {
    const parsed = parseAccessLine(line, query.service);
    if (parsed !== undefined) await onLine({ at: parsed.at, text: parsed.text });
  }
}

/** Yields the lines of the proxy's journal. journalctl is killed when the consumer stops early or `signal` aborts. */
async function* readJournal(argv: readonly string[], signal: AbortSignal): AsyncGenerator<string> {
  const child = spawn("journalctl", ["-u", INGRESS_UNIT, "-o", "json", "--no-pager", "--quiet", ...argv], {
    stdio: ["ignore", "pipe", "ignore"],
  });
  const kill = (): void => void child.kill();
  signal.addEventListener("abort", kill);
  try {
    const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    // Only the start can fail. Racing each line against a failure would keep all lines in memory.
    await once(child, "spawn");
    yield* lines;
  } finally {
    signal.removeEventListener("abort", kill);
    kill();
  }
}
