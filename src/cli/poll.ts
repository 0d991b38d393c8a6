// Helpers for commands that wait. `poll` repeats a request until the result is final or the timeout expires.
// `waitForChange` adds progress lines, retries while the coordinator restarts, and Ctrl-C handling that stops only the
// waiting. wait.ts reads a stream instead of polling, but shares the Ctrl-C and retry helpers.

import { DavitError, reasonOf } from "../core/model/errors.ts";
import { type CliContext, note, pause } from "./context.ts";
import { EXIT } from "./exit-codes.ts";
import { duration } from "./render/units.ts";

const POLL_EVERY_MS = 300;
/** How long a command retries while the coordinator is unreachable. A restart takes only seconds. */
const RECONNECT_FOR_MS = 60_000;

type Poll<Value> = {
  readonly read: () => Promise<Value>;
  readonly isDone: (value: Value) => boolean;
  readonly timeoutMs: number;
};

/** Reads until the value is final, the timeout expires or the signal aborts. Returns the last value. */
export async function poll<Value>(
  context: CliContext,
  { read, isDone, timeoutMs }: Poll<Value>,
  signal?: AbortSignal,
): Promise<Value> {
  const untilMs = context.nowMs() + timeoutMs;
  for (;;) {
    const value = await read();
    if (isDone(value) || context.nowMs() >= untilMs) return value;
    await pause(context, POLL_EVERY_MS, signal);
    if (signal?.aborted === true) return value;
  }
}

/** An operation that continues on the coordinator after the command exits. */
type Background = {
  /** The operation's name in messages, such as "the drain". */
  readonly what: string;
  /** The command that shows its progress. */
  readonly progressCommand: string;
};

type Change<Value> = Poll<Value> &
  Background & {
    /** Returns the progress line for a value that is not final. The line is printed when it changes. */
    readonly describe?: (value: Value) => string | undefined;
  };

/**
 * Polls until the operation is done or the timeout expires, and returns the last value. After Ctrl-C it sets the exit
 * code and returns undefined.
 */
export async function waitForChange<Value extends object>(
  context: CliContext,
  change: Change<Value>,
): Promise<Value | undefined> {
  const { isDone, describe, timeoutMs } = change;
  const untilMs = context.nowMs() + timeoutMs;
  const abort = new AbortController();
  const release = context.onInterrupt(() => abort.abort());
  const outage = new Outage(context, (line) => note(context, line));
  let printed: string | undefined;
  const read = async (): Promise<Value | undefined> => {
    try {
      const value = await change.read();
      outage.end();
      const line = isDone(value) ? undefined : describe?.(value);
      if (line !== undefined && line !== printed) note(context, line);
      printed = line;
      return value;
    } catch (error) {
      if (abort.signal.aborted) return undefined;
      if (context.nowMs() >= untilMs) throw error;
      outage.tolerate(error);
      return undefined;
    }
  };
  const isFinal = (value: Value | undefined): boolean =>
    value !== undefined && (isDone(value) || context.nowMs() >= untilMs);
  try {
    const last = await poll(context, { read, isDone: isFinal, timeoutMs: Infinity }, abort.signal);
    if (last !== undefined && (isDone(last) || !abort.signal.aborted)) return last;
  } finally {
    release();
  }
  reportDetached(context, change);
  return undefined;
}

/** Reports that Ctrl-C stopped only the waiting, not the operation, and sets the exit code. */
export function reportDetached(context: CliContext, { what, progressCommand }: Background): void {
  note(context, `stopped waiting; ${what} continues in the background\n  see its progress: ${progressCommand}`);
  context.process.exitCode = EXIT.detached;
}

/** Returns true if the user stopped waiting with Ctrl-C. */
export function isDetached(context: CliContext): boolean {
  return context.process.exitCode === EXIT.detached;
}

/** Tracks how long the coordinator has been unreachable, and prints a message when the outage starts and ends. */
export class Outage {
  readonly #context: CliContext;
  readonly #print: (line: string) => void;
  #sinceMs: number | undefined;

  constructor(context: CliContext, print: (line: string) => void) {
    this.#context = context;
    this.#print = print;
  }

  /** Returns normally if the request should be retried. Otherwise rethrows the error. */
  tolerate(error: unknown): void {
    const isTransient = error instanceof DavitError && (error.code === "unavailable" || error.code === "timeout");
    if (!isTransient) throw error;
    if (this.#sinceMs === undefined) this.#print(`${reasonOf(error)}; trying again for ${duration(RECONNECT_FOR_MS)}`);
    this.#sinceMs ??= this.#context.nowMs();
    if (this.#context.nowMs() - this.#sinceMs >= RECONNECT_FOR_MS) throw error;
  }

  /** Ends the outage, if there is one. Call it after each successful response. */
  end(): void {
    if (this.#sinceMs !== undefined) this.#print("the coordinator answers again");
    this.#sinceMs = undefined;
  }
}
