// Runs the programs that read and write volume data, such as tar, rsync and restic. Input and output are streams of any
// size. A program and all its children are killed when the operation is aborted; systemd kills them if the agent exits.

import { AsyncLocalStorage } from "node:async_hooks";
import { type ChildProcess, spawn } from "node:child_process";
import type { Readable, Writable } from "node:stream";
import { DavitError } from "#core/base/errors.ts";
import { HOST_ENVIRONMENT } from "../../os/run-command.ts";
import { withoutLinksIn } from "./without-links.ts";

/** Limits on the stored error output. They restrict memory use if a program complains about every file. */
const MAX_ERROR_LINES = 20;
const MAX_LINE_CHARS = 64 * 1024;
const MAX_REPORTED_CHARS = 1_000;

export type ProgramOptions = {
  readonly signal?: AbortSignal | undefined;
  /** A stream, or an open file descriptor. If the stream fails, the program is killed. Default: no input. */
  readonly input?: AsyncIterable<Uint8Array> | Iterable<Uint8Array> | number;
  /**
   * A callback for standard output, or a file descriptor. If the callback returns a promise, reading pauses until it
   * resolves. Default: the output is discarded.
   */
  readonly output?: ((bytes: Uint8Array) => void | Promise<void>) | number;
  /** Is called for each line of standard error. Lines for which it returns true are left out of the result. */
  readonly ignoreError?: (line: string) => boolean;
  /** Added to the default environment. */
  readonly env?: Readonly<Record<string, string>>;
  readonly cwd?: string;
  /** Folders in which the program cannot follow symbolic links: see without-links.ts. */
  readonly untrustedFolders?: readonly string[];
  /** The file of a mount namespace to run in. Its mounts must already protect the untrusted folders. */
  readonly mountNamespace?: string | undefined;
  /** The signal that ends the program on abort. Default: SIGKILL. */
  readonly killSignal?: NodeJS.Signals;
};

export type ProgramResult = {
  /** 127 if the program is missing, and 128 if a signal ended it. */
  readonly exitCode: number;
  /** The last lines of standard error. */
  readonly stderrLines: readonly string[];
};

/** Is called with the process group of a program that has started. Returns a function to call when it has exited. */
export type ProgramObserver = (processGroup: number) => () => void;

const observers = new AsyncLocalStorage<ProgramObserver | undefined>();

/** Runs `action`, and calls `observer` for each program that it starts. */
export function observePrograms<Result>(observer: ProgramObserver | undefined, action: () => Result): Result {
  return observers.run(observer, action);
}

/**
 * Resolves when the program has exited, with any exit code. Rejects if `signal` aborts or if `input` or `output` fails,
 * but only after the program has exited.
 */
export async function runProgram(argv: readonly string[], options: ProgramOptions = {}): Promise<ProgramResult> {
  const { signal, input, output, killSignal = "SIGKILL" } = options;
  signal?.throwIfAborted();
  const child = spawnInGroup(withMounts(argv, options), options);
  const notifyExit = child.pid === undefined ? undefined : observers.getStore()?.(child.pid);
  const failures: unknown[] = [];
  let hasExited = false;
  const fail = (error: unknown): void => {
    failures.push(error);
    if (!hasExited) killGroup(child, killSignal);
  };
  const onAbort = (): void => fail(signal?.reason);
  signal?.addEventListener("abort", onAbort);
  // Not awaited, because the input may stay idle long after the program has exited.
  if (child.stdin && typeof input === "object") void writeInput(child.stdin, input).catch(fail);
  const exit = new Promise<number | Error>((resolve) => {
    child.on("error", resolve).on("exit", (code) => resolve(code ?? 128));
  }).finally(() => {
    hasExited = true;
    notifyExit?.();
    // Children that outlive the program would keep its pipes open.
    killGroup(child, "SIGKILL");
  });
  const [exitCode, stderrLines] = await Promise.all([
    exit,
    readErrors(child.stderr, options.ignoreError),
    child.stdout && typeof output === "function" ? readOutput(child.stdout, output).catch(fail) : undefined,
  ]);
  signal?.removeEventListener("abort", onAbort);
  if (exitCode instanceof Error)
    return { exitCode: 127, stderrLines: [`cannot run ${argv[0] ?? ""}: ${exitCode.message}`] };
  if (failures.length > 0) throw failures[0];
  return { exitCode, stderrLines };
}

/** Like `runProgram`, but rejects with `unavailable` unless the exit code is 0. */
export async function runProgramOrThrow(
  errorPrefix: string,
  argv: readonly string[],
  options?: ProgramOptions,
): Promise<void> {
  const result = await runProgram(argv, options);
  if (result.exitCode !== 0) throw programError(errorPrefix, result);
}

/** Like `runProgramOrThrow`, but returns standard output. Only for programs that print little. */
export async function readProgramOutput(
  errorPrefix: string,
  argv: readonly string[],
  options?: ProgramOptions,
): Promise<string> {
  const chunks: Uint8Array[] = [];
  await runProgramOrThrow(errorPrefix, argv, { ...options, output: (bytes) => void chunks.push(bytes) });
  return Buffer.concat(chunks).toString();
}

export function programError(errorPrefix: string, { exitCode, stderrLines }: ProgramResult): DavitError {
  const reason = stderrLines.slice(0, 3).join("; ").slice(0, MAX_REPORTED_CHARS) || `exit code ${exitCode}`;
  return new DavitError("unavailable", `${errorPrefix}: ${reason}`);
}

/** Resolves when the stream can take more data or has closed. Data for a closed stream is dropped. */
export async function writeWithBackpressure(stream: Writable, bytes: Uint8Array | string): Promise<void> {
  if (stream.destroyed || stream.write(bytes)) return;
  await new Promise<void>((resolve) => {
    const done = (): void => {
      stream.off("drain", done).off("close", done).off("error", done);
      resolve();
    };
    stream.on("drain", done).on("close", done).on("error", done);
  });
}

function withMounts(
  argv: readonly string[],
  { mountNamespace, untrustedFolders = [], cwd = "/" }: ProgramOptions,
): readonly string[] {
  if (mountNamespace === undefined) return withoutLinksIn(untrustedFolders, argv);
  // nsenter's own --wd would open the folder outside of the namespace.
  return ["nsenter", `--mount=${mountNamespace}`, "env", `--chdir=${cwd}`, ...argv];
}

function spawnInGroup([program = "", ...args]: readonly string[], options: ProgramOptions): ChildProcess {
  const { input, output, env, cwd } = options;
  const stdio = [input, output].map((io) => (io === undefined ? "ignore" : typeof io === "number" ? io : "pipe"));
  return spawn(program, args, { env: { ...HOST_ENVIRONMENT, ...env }, cwd, detached: true, stdio: [...stdio, "pipe"] });
}

function killGroup({ pid }: ChildProcess, signal: NodeJS.Signals): void {
  try {
    if (pid !== undefined) process.kill(-pid, signal);
  } catch {
    // All processes of the group have exited.
  }
}

async function writeInput(stdin: Writable, input: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): Promise<void> {
  // The write fails if the program exits before it has read all input. The exit code reports that failure.
  stdin.on("error", () => undefined);
  for await (const bytes of input) {
    if (stdin.destroyed) return;
    await writeWithBackpressure(stdin, bytes);
  }
  stdin.end();
}

async function readOutput(stdout: Readable, output: (bytes: Uint8Array) => void | Promise<void>): Promise<void> {
  for await (const bytes of stdout) await output(bytes as Uint8Array);
}

function readErrors(stderr: Readable | null, ignore?: (line: string) => boolean): Promise<readonly string[]> {
  const errors: string[] = [];
  let partialLine = "";
  const add = (line: string): void => {
    if (line.trim() !== "" && ignore?.(line) !== true && errors.push(line.trimEnd()) > MAX_ERROR_LINES) errors.shift();
  };
  return new Promise((resolve) => {
    if (!stderr) return resolve(errors);
    stderr.setEncoding("utf8").on("data", (text: string) => {
      const lines = (partialLine + text).split("\n");
      partialLine = (lines.pop() ?? "").slice(0, MAX_LINE_CHARS);
      for (const line of lines) add(line);
    });
    stderr.on("close", () => {
      add(partialLine);
      resolve(errors);
    });
  });
}
