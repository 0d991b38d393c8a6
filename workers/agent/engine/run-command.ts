// Captures a limited amount of container output: the output of a probe or hook, or the last log lines of a failed
// container. Docker cannot kill an exec, so a timed-out command keeps running until its container stops.

import type { Clock } from "#ports/clock.ts";
import { type ContainerEngine, EngineError, type ExecRequest } from "#ports/container-engine.ts";

export type ContainerCommandResult = {
  /** Undefined if the command timed out. */
  readonly exitCode: number | undefined;
  /** The last MAX_OUTPUT_BYTES of the output, trimmed. */
  readonly output: string;
};

/** Runs a command and waits at most `timeoutMs` for it. Rejects with an EngineError if the command cannot start. */
export async function runCommand(
  engine: ContainerEngine,
  clock: Clock,
  containerId: string,
  request: Omit<ExecRequest, "tty" | "stdin">,
  timeoutMs: number,
): Promise<ContainerCommandResult> {
  let output = "";
  const decoder = new TextDecoder();
  const session = await engine.exec(containerId, { ...request, tty: false, stdin: false }, (_, bytes) => {
    output = (output + decoder.decode(bytes, { stream: true })).slice(-MAX_OUTPUT_BYTES);
  });
  const { promise: timedOut, resolve } = Promise.withResolvers<undefined>();
  const timer = clock.after(timeoutMs, () => resolve(undefined));
  try {
    const exitCode = await Promise.race([session.exited, timedOut]);
    return { exitCode, output: tailOfText(output) };
  } finally {
    timer.cancel();
    session.close();
  }
}

/** Describes a command that failed or timed out: "curl -f localhost: exit code 7: refused". */
export function describeCommandFailure(command: string, result: ContainerCommandResult, timeoutMs: number): string {
  const cause =
    result.exitCode === undefined ? `timed out after ${timeoutMs / 1_000} s` : `exit code ${result.exitCode}`;
  return `${command}: ${cause}${result.output === "" ? "" : `: ${result.output}`}`;
}

const MAX_LOG_LINES = 40;
/** The limit for output in a task status, which is sent over the control stream. It is about one screen of text. */
export const MAX_OUTPUT_BYTES = 4 * 1024;
/** How far back the start of an error is searched. A stack trace of Java can have hundreds of lines. */
const MAX_READ_LINES = 400;
/** Log lines can be very long. */
const MAX_READ_CHARS = 64 * 1024;
/** The first lines of a long error have its message and the place that raised it. */
const ERROR_START = { lines: 5, lineChars: 200 };

/** Returns the end of a container's log, or "" if Docker has no logs for the container. */
export async function readLastLogLines(
  engine: ContainerEngine,
  containerId: string,
  tty: boolean,
  sinceMs?: number,
): Promise<string> {
  let text = "";
  const decoder = new TextDecoder();
  const controller = new AbortController();
  try {
    for await (const chunk of engine.logs(
      containerId,
      { follow: false, tail: MAX_READ_LINES, timestamps: false, tty, ...(sinceMs !== undefined && { sinceMs }) },
      controller.signal,
    )) {
      text = (text + decoder.decode(chunk.bytes, { stream: true })).slice(-MAX_READ_CHARS);
    }
  } catch (error) {
    if (!(error instanceof EngineError)) throw error;
  } finally {
    controller.abort();
  }
  return tailWithErrorStart(text);
}

/** Returns the last lines. If they begin inside an indented block, such as a stack trace, its first lines come before. */
function tailWithErrorStart(text: string): string {
  const lines = text.trimEnd().split("\n");
  const tail = tailOfText(lines.slice(-MAX_LOG_LINES).join("\n"));
  const tailIndex = lines.length - tail.split("\n").length;
  const startIndex = lines.findLastIndex((line, index) => index <= tailIndex && /^\S/.test(line));
  if (startIndex === -1 || startIndex === tailIndex) return tail;
  const start = lines.slice(startIndex, tailIndex).slice(0, ERROR_START.lines);
  const heading = [...start.map((line) => line.slice(0, ERROR_START.lineChars)), "…\n"].join("\n");
  return heading + tailOfText(tail, MAX_OUTPUT_BYTES - Buffer.byteLength(heading));
}

/** Returns the last bytes of a text, starting at a line boundary if possible. */
export function tailOfText(text: string, maxBytes: number = MAX_OUTPUT_BYTES): string {
  const trimmed = text.trimEnd();
  const bytes = new TextEncoder().encode(trimmed);
  if (bytes.length <= maxBytes) return trimmed;
  const tail = new TextDecoder().decode(bytes.slice(-maxBytes));
  const newlineIndex = tail.indexOf("\n");
  return newlineIndex === -1 ? tail.replace(/^\uFFFD+/, "") : tail.slice(newlineIndex + 1);
}
