// Captures a limited amount of container output: the output of a probe or hook, or the last log lines of a failed
// container. Docker cannot kill an exec, so a timed-out command keeps running until its container stops.

import type { Clock } from "../../../src/ports/clock.ts";
import { type ContainerEngine, EngineError, type ExecRequest } from "../../../src/ports/container-engine.ts";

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
/** Maximum number of log bytes to read. Log lines can be very long. */
const MAX_READ_BYTES = 64 * 1024;

/**
 * Returns the last MAX_LOG_LINES lines of a container's log, cut to MAX_OUTPUT_BYTES. Returns "" if Docker has no logs
 * for the container.
 */
export async function readLastLogLines(engine: ContainerEngine, containerId: string, tty: boolean): Promise<string> {
  const parts: Uint8Array[] = [];
  let bytes = 0;
  const controller = new AbortController();
  try {
    for await (const chunk of engine.logs(
      containerId,
      { follow: false, tail: MAX_LOG_LINES, timestamps: false, tty },
      controller.signal,
    )) {
      parts.push(chunk.bytes);
      bytes += chunk.bytes.length;
      if (bytes > MAX_READ_BYTES) break;
    }
  } catch (error) {
    if (!(error instanceof EngineError)) throw error;
  } finally {
    controller.abort();
  }
  return tailOfText(parts.map((part) => new TextDecoder().decode(part)).join(""));
}

/** Returns the last MAX_OUTPUT_BYTES of a text, starting at a line boundary if possible. */
export function tailOfText(text: string): string {
  const trimmed = text.trimEnd();
  const bytes = new TextEncoder().encode(trimmed);
  if (bytes.length <= MAX_OUTPUT_BYTES) return trimmed;
  const tail = new TextDecoder().decode(bytes.slice(-MAX_OUTPUT_BYTES));
  const newlineIndex = tail.indexOf("\n");
  return newlineIndex === -1 ? tail.replace(/^\uFFFD+/, "") : tail.slice(newlineIndex + 1);
}
