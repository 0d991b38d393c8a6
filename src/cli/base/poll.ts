// Helpers for commands that wait. `poll` repeats a request until `isDone` accepts the result or the timeout expires.
// `waitForOperation` also prints progress lines and retries while the coordinator restarts. In `waitForOperation`,
// Ctrl-C stops the waiting but not the operation. The code in `wait.ts` reads a stream instead of polling, but shares
// the Ctrl-C and retry helpers.

import { formatDuration } from "#client/units.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { type CliContext, printInfo, delay } from "./context.ts";
import { EXIT } from "./exit-codes.ts";

const POLL_INTERVAL_MS = 300;
/** How long a command retries while the coordinator is unreachable. A restart takes only seconds. */
export const RECONNECT_TIMEOUT_MS = 60_000;

type PollOptions<Value> = {
  readonly read: () => Promise<Value>;
  readonly isDone: (value: Value) => boolean;
  readonly timeoutMs: number;
};

/** Reads until `isDone` is true, the timeout expires or the signal aborts. Returns the last value. */
export async function poll<Value>(
  context: CliContext,
  { read, isDone, timeoutMs }: PollOptions<Value>,
  signal?: AbortSignal,
): Promise<Value> {
  const deadlineMs = context.nowMs() + timeoutMs;
  for (;;) {
    const value = await read();
    if (isDone(value) || context.nowMs() >= deadlineMs) return value;
    await delay(context, POLL_INTERVAL_MS, signal);
    if (signal?.aborted === true) return value;
  }
}

/** An operation that continues on the coordinator after the command exits. */
type BackgroundOperation = {
  /** The operation's name in messages, such as "the drain". */
  readonly operation: string;
  /** The command that shows the operation's progress. */
  readonly progressCommand: string;
};

type WaitForOperationOptions<Value> = PollOptions<Value> &
  BackgroundOperation & {
    /** Returns the progress line while the operation is not done. The line is printed when it changes. */
    readonly describe?: (value: Value) => string | undefined;
    /** Prints such lines, and those about the connection, for a caller that shows a line of its own. */
    readonly print?: (line: string) => void;
  };

/**
 * Polls until the operation is done or the timeout expires, and returns the last value. After Ctrl-C it sets the exit
 * code and returns undefined.
 */
export async function waitForOperation<Value extends object>(
  context: CliContext,
  options: WaitForOperationOptions<Value>,
): Promise<Value | undefined> {
  const { isDone, describe, timeoutMs, print = (line) => printInfo(context, line) } = options;
  const deadlineMs = context.nowMs() + timeoutMs;
  const abort = new AbortController();
  const removeInterruptListener = context.onInterrupt(() => abort.abort());
  const outage = new OutageTracker(context, options, print);
  let lastPrintedLine: string | undefined;
  const read = async (): Promise<Value | undefined> => {
    try {
      const value = await options.read();
      outage.end();
      const line = isDone(value) ? undefined : describe?.(value);
      if (line !== undefined && line !== lastPrintedLine) print(line);
      lastPrintedLine = line;
      return value;
    } catch (error) {
      if (abort.signal.aborted) return undefined;
      if (context.nowMs() >= deadlineMs) throw withOperationNote(error, options);
      outage.throwUnlessRetryable(error);
      return undefined;
    }
  };
  const shouldStop = (value: Value | undefined): boolean =>
    value !== undefined && (isDone(value) || context.nowMs() >= deadlineMs);
  try {
    const lastValue = await poll(context, { read, isDone: shouldStop, timeoutMs: Infinity }, abort.signal);
    if (lastValue !== undefined && (isDone(lastValue) || !abort.signal.aborted)) return lastValue;
  } finally {
    removeInterruptListener();
  }
  reportDetached(context, options);
  return undefined;
}

/** Reports that Ctrl-C stopped only the waiting, not the operation, and sets the exit code. */
export function reportDetached(context: CliContext, { operation, progressCommand }: BackgroundOperation): void {
  printInfo(
    context,
    `stopped waiting; ${operation} continues in the background\n  see its progress: ${progressCommand}`,
  );
  context.process.exitCode = EXIT.detached;
}

/** If the error is a lost connection, adds that this does not end the operation. */
export function withOperationNote(error: unknown, { operation, progressCommand }: BackgroundOperation): unknown {
  if (!(error instanceof DavitError) || !(isTransient(error) || error.code === "ssh_failed")) return error;
  const { code, kind, message, hint, details } = error;
  const advice = `see its progress: ${progressCommand}`;
  return new DavitError(code, `${message}; ${operation} goes on in the cluster while the coordinator runs`, {
    kind,
    details,
    hint: hint === undefined ? advice : `${hint}. Then ${advice}`,
    cause: error,
  });
}

export function isTransient(error: unknown): boolean {
  return error instanceof DavitError && (error.code === "unavailable" || error.code === "timeout");
}

/** Returns true if the user stopped waiting with Ctrl-C. */
export function isDetached(context: CliContext): boolean {
  return context.process.exitCode === EXIT.detached;
}

/** Tracks how long the coordinator has been unreachable, and prints a message when the outage starts and ends. */
export class OutageTracker {
  readonly #context: CliContext;
  readonly #operation: BackgroundOperation;
  readonly #print: (line: string) => void;
  #startedAtMs: number | undefined;

  constructor(context: CliContext, operation: BackgroundOperation, print: (line: string) => void) {
    this.#context = context;
    this.#operation = operation;
    this.#print = print;
  }

  /** Returns normally if the request should be retried. Otherwise throws. */
  throwUnlessRetryable(error: unknown): void {
    if (!isTransient(error)) throw withOperationNote(error, this.#operation);
    if (this.#startedAtMs === undefined)
      this.#print(`${reasonOf(error)}; trying again for ${formatDuration(RECONNECT_TIMEOUT_MS)}`);
    this.#startedAtMs ??= this.#context.nowMs();
    if (this.#context.nowMs() - this.#startedAtMs >= RECONNECT_TIMEOUT_MS)
      throw withOperationNote(error, this.#operation);
  }

  /** Ends the outage, if there is one. Call it after each successful response. */
  end(): void {
    if (this.#startedAtMs !== undefined) this.#print("the coordinator answers again");
    this.#startedAtMs = undefined;
  }
}
