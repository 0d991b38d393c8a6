// Defines the context that every command receives (streams, environment, clock, coordinator client), and helpers for
// output and prompts. Commands access the process only through this context.

import type { Command, CommandContext } from "@stricli/core";
import type { DavitClient } from "#client/types.ts";
import type { NextRunTime } from "#core/model/services/job.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import type { Restorer } from "#ports/restorer.ts";
import { describeCluster, isNamedOrRemote } from "../connection/choose-cluster.ts";
import type { ClusterSelection } from "../connection/cluster-selection.ts";
import { booleanFlag } from "./flags.ts";
import { toSafeJson } from "./sanitize.ts";
import { wrapLines } from "./wrap.ts";

/** The subcommands of a command, by name. */
export type Commands = Readonly<Record<string, Command<CliContext>>>;

export type StreamName = "stdout" | "stderr";

/**
 * Raw access to standard input and output, for running a command in a container: bytes, single key presses and the
 * window size.
 */
export interface Terminal {
  /** True if standard input and output are both a terminal. */
  readonly isInteractive: boolean;
  /** Whether each output stream goes to a terminal. */
  readonly isTty: Readonly<Record<StreamName, boolean>>;
  size(): { readonly columns: number; readonly rows: number };
  onResize(listener: () => void): () => void;
  /** Enables raw mode, which passes on every key, including Ctrl-C. Returns a function that disables it. */
  enableRawMode(): () => void;
  /** Starts reading standard input. Returns a function that stops reading. */
  onInput(onData: (bytes: Uint8Array) => void, onEnd: () => void): () => void;
  /** Writes output of a container unchanged. */
  write(stream: StreamName, bytes: Uint8Array): void;
}

export interface CliContext extends CommandContext {
  /**
   * The process's output streams and exit code. The code in `run.ts` strips escape sequences from text written to these
   * streams.
   */
  readonly process: CommandContext["process"] & {
    readonly stdout: { write(text: string): void };
    readonly stderr: { write(text: string): void };
    exitCode?: number | string | null;
  };
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly cwd: string;
  /** True if standard error is a terminal, so that progress can update lines in place. */
  readonly isTerminal: boolean;
  /** Whether each stream supports colours. */
  readonly hasColor: Readonly<Record<StreamName, boolean>>;
  /** True if the user can be prompted. */
  readonly canPrompt: boolean;
  readonly terminal: Terminal;
  readonly nowMs: () => number;
  /** Returns the function that calculates the next run time of a schedule. It is loaded on first use. */
  readonly loadNextRunTime: () => Promise<NextRunTime>;
  /** Calls `run` once after the delay. Returns a function that cancels the timer. */
  readonly setTimer: (delayMs: number, run: () => void) => () => void;
  /** The cluster that the command acts on. */
  readonly cluster: ClusterSelection;
  /** Returns the client for the coordinator, created on first use. */
  readonly client: () => Promise<DavitClient>;
  /** True if the coordinator runs on this machine, so that it can use this user's ssh-agent. */
  readonly isCoordinatorLocal: () => boolean;
  /**
   * Returns a way to run commands as root on the coordinator's machine, or undefined if only its HTTP API is reachable.
   * If the cluster has several addresses, uses the first that works. From then on, `client` uses only that address.
   */
  readonly openCoordinatorHost: (sudoPassword?: string) => Promise<CoordinatorHost | undefined>;
  /** Returns the restorer, which creates this machine's coordinator data from a backup. */
  readonly restorer: () => Promise<Restorer>;
  /**
   * Prompts in the terminal. Returns undefined if there is no terminal or the user closes the input. With `hidden`, the
   * input is not echoed.
   */
  readonly prompt: (question: string, options?: { readonly hidden?: boolean }) => Promise<string | undefined>;
  /** Writes bytes to standard output and waits until they are flushed. Undefined if standard output is a terminal. */
  readonly writeStdoutBytes: ((bytes: Uint8Array) => Promise<void>) | undefined;
  /** Streams standard input. Undefined if standard input is a terminal. */
  readonly readStdinBytes: (() => AsyncIterable<Uint8Array>) | undefined;
  /**
   * Streams standard input from its start, any number of times. Returns undefined unless standard input is a regular
   * file.
   */
  readonly openStdinFile: () => AsyncIterable<Uint8Array> | undefined;
  /** Reads all of standard input as text. Rejects with `too_large` after a few megabytes. */
  readonly readStdin: () => Promise<string>;
  /** Calls the listener on Ctrl-C instead of exiting. Returns a function that removes the listener. */
  readonly onInterrupt: (listener: () => void) => () => void;
}

export type CoordinatorHost = {
  readonly shell: HostCommands;
  /** The path of the coordinator's socket. Empty means one of the default paths. */
  readonly socketPath: string;
};

/** Returns the width of the stream's terminal, or undefined for a pipe. */
export function columnsOf(terminal: Terminal, stream: StreamName): number | undefined {
  return terminal.isTty[stream] ? terminal.size().columns : undefined;
}

/** Writes a line to standard output, wrapped for a terminal. */
export function printResult(context: CliContext, text: string): void {
  printVerbatim(context, wrapLines(text, columnsOf(context.terminal, "stdout")));
}

/** Writes a line that a program reads to standard output. It is never wrapped. */
export function printVerbatim(context: CliContext, text: string): void {
  context.process.stdout.write(`${text}\n`);
}

/** Writes a line to standard error, for everything that is not the command's result. */
export function printInfo(context: CliContext, text: string): void {
  context.process.stderr.write(`${wrapLines(text, columnsOf(context.terminal, "stderr"))}\n`);
}

/**
 * Prints which cluster the command acts on, before a plan is shown. Prints nothing for the default, local coordinator.
 */
export function printTargetCluster(context: CliContext): void {
  const cluster = context.cluster.current;
  if (isNamedOrRemote(cluster)) printInfo(context, `cluster: ${describeCluster(cluster)}`);
}

/** Prints a value as JSON, for `--json`. */
export function printJson(context: CliContext, value: unknown): void {
  printVerbatim(context, toSafeJson(value, 2));
}

/** Asks a yes/no question. Returns true only for "y" or "yes". */
export async function askYesNo(context: CliContext, question: string): Promise<boolean> {
  const answer = await context.prompt(`${question} [y/N] `);
  return /^y(es)?$/i.test(answer?.trim() ?? "");
}

/** Resolves after the delay, or when the signal aborts. */
export function delay(context: CliContext, delayMs: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted === true) return resolve();
    const cancel = context.setTimer(delayMs, resolve);
    signal?.addEventListener("abort", () => (cancel(), resolve()), { once: true });
  });
}

/** The --json flag of commands that show something. */
export const JSON_FLAG = booleanFlag("print JSON");
/** The --json flag of commands that always print JSON, so that scripts can use it everywhere. */
export const ALWAYS_JSON_FLAG = booleanFlag("no effect: the output is always JSON");
