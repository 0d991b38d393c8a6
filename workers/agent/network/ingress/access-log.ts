// Reads a service's access log from the ingress proxy's entries in the host's journal: first the latest lines, then new
// ones. The journal's own retention limits apply. Lines of other services are never returned.

import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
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

/** Limits the search, so that a service without requests does not cause a scan of the whole journal. */
const MAX_SCANNED = 200_000;

/** The proxy's log format: client, service, host, request, status, bytes, time to first byte, total time, server. */
const LINE = /^(\S+) (\S+) "((?:[^"\\]|\\.)*)" "([^"]*)" (\d+) (\d+) (-?\d+) (-?\d+) (\S+)$/;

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
  const match = typeof message === "string" ? LINE.exec(message) : null;
  if (match === null || match[2] !== service) return undefined;
  const [, client, , host, request, status, bytes, firstByte, took, server] = match;
  const times = `${shown(firstByte)}/${shown(took)} ms`;
  const from = /^[\d.]+:\d+$/.test(server ?? "") ? server : "no container";
  return {
    at: new Date(Number(micros) / 1_000).toISOString(),
    text: `${client} ${host} "${request}" ${status} ${bytes} B ${times} ${from}`,
    cursor: typeof cursor === "string" ? cursor : undefined,
  };
}

/** The proxy logs -1 for a phase that the request did not reach. */
function shown(ms: string | undefined): string {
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
  const last: AccessLine[] = [];
  let cursor: string | undefined;
  let scanned = 0;
  const since = query.sinceMs === undefined ? [] : [`--since=@${(query.sinceMs / 1_000).toFixed(3)}`];
  for await (const line of journal(["--reverse", ...since], signal)) {
    scanned += 1;
    if (scanned > MAX_SCANNED) break;
    const parsed = parseAccessLine(line, query.service);
    if (parsed === undefined) continue;
    cursor ??= parsed.cursor;
    if (last.length >= query.tail) break;
    last.push({ at: parsed.at, text: parsed.text });
  }
  for (const line of last.toReversed()) await onLine(line);
  if (!query.follow || signal.aborted) return;
  const from = cursor === undefined ? "--lines=0" : `--after-cursor=${cursor}`;
  for await (const line of journal(["--follow", from], signal)) {
    const parsed = parseAccessLine(line, query.service);
    if (parsed !== undefined) await onLine({ at: parsed.at, text: parsed.text });
  }
}

/** Yields the lines of the proxy's journal. journalctl is killed when the consumer stops early or `signal` aborts. */
async function* journal(argv: readonly string[], signal: AbortSignal): AsyncGenerator<string> {
  const program = spawn("journalctl", ["-u", INGRESS_UNIT, "-o", "json", "--no-pager", "--quiet", ...argv], {
    stdio: ["ignore", "pipe", "ignore"],
  });
  const end = (): void => void program.kill();
  signal.addEventListener("abort", end);
  const failed = new Promise<never>((_resolve, reject) => program.once("error", reject));
  failed.catch(() => undefined);
  try {
    const lines = createInterface({ input: program.stdout })[Symbol.asyncIterator]();
    for (;;) {
      const { done, value } = await Promise.race([lines.next(), failed]);
      if (done === true) return;
      yield value;
    }
  } finally {
    signal.removeEventListener("abort", end);
    end();
  }
}
