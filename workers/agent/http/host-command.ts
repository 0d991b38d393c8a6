// Runs commands from the coordinator on this host as root, to upgrade davit. This grants no new privilege, because a
// coordinator could do the same with a privileged container. Unlike a container, a host command needs no image.

import { DavitError } from "#core/base/errors.ts";
import type { HostCommandHeader } from "#core/protocol/agent-api.ts";
import { type CommandResult, runOnHost } from "../os/run-command.ts";

/** The longest timeout that a command can have. It is long enough to install packages. */
const MAX_TIMEOUT_MS = 20 * 60_000;
/** The limit for the request's first line, which holds the command: a script of a few kilobytes. */
const MAX_HEADER_BYTES = 256 * 1024;
const MAX_OUTPUT_CHARS = 1024 * 1024;

/** The request's first line is `{"argv": […], "timeoutMs": N}`; the rest is the command's standard input. */
export async function runHostCommand(request: AsyncIterable<Uint8Array>): Promise<CommandResult> {
  const body = request[Symbol.asyncIterator]();
  const { line, rest } = await readHeaderLine(body);
  const { argv, timeoutMs } = parseHeader(line);
  return await runOnHost(argv, {
    stdin: remainingBody(rest, body),
    timeoutMs: Math.min(timeoutMs, MAX_TIMEOUT_MS),
    maxOutputChars: MAX_OUTPUT_CHARS,
  });
}

async function* remainingBody(first: Uint8Array, body: AsyncIterator<Uint8Array>): AsyncGenerator<Uint8Array> {
  yield first;
  yield* { [Symbol.asyncIterator]: () => body };
}

async function readHeaderLine(
  body: AsyncIterator<Uint8Array>,
): Promise<{ readonly line: string; readonly rest: Uint8Array }> {
  let head = Buffer.alloc(0);
  while (head.length <= MAX_HEADER_BYTES) {
    const end = head.indexOf(10);
    if (end !== -1) return { line: head.subarray(0, end).toString("utf8"), rest: head.subarray(end + 1) };
    const next = await body.next();
    if (next.done === true) break;
    head = Buffer.concat([head, next.value]);
  }
  throw new DavitError("invalid_input", "cannot run a command on the host: the request has no valid command");
}

function parseHeader(line: string): HostCommandHeader {
  const header = JSON.parse(line) as Partial<Record<keyof HostCommandHeader, unknown>>;
  const { argv, timeoutMs } = header;
  const isArgv = Array.isArray(argv) && argv.length > 0 && argv.every((word) => typeof word === "string");
  if (!isArgv || typeof timeoutMs !== "number" || !(timeoutMs > 0))
    throw new DavitError("invalid_input", "cannot run a command on the host: the request has no valid command");
  return { argv, timeoutMs };
}
