// Creates the `CliContext` for commands from this process's streams, terminal and clock.

import { createReadStream, fstatSync } from "node:fs";
import { createInterface } from "node:readline";
import { Writable } from "node:stream";
import type { DavitClient } from "#client/types.ts";
import { DavitError } from "#core/base/errors.ts";
import { limited } from "#images/streams.ts";
import { MAX_TIMEOUT_MS } from "#ports/clock.ts";
import { waitingForRateLimit } from "#ports/rate-limit.ts";
import { NODE_FILE } from "#ssh/base/paths.ts";
import { type CliContext, columnsOf, type StreamName, type Terminal } from "./base/context.ts";
import { wrapLines } from "./base/wrap.ts";
import type { ClusterFlags } from "./connection/choose-cluster.ts";
import { ClusterSelection } from "./connection/cluster-selection.ts";
import { addressesOf, connectTo, type CoordinatorAddress, needsToken } from "./connection/connect.ts";
import { throwIfOnlyNode } from "./operations/nodes/local-node.ts";

/** The size to assume if a terminal does not report one. */
const DEFAULT_TERMINAL_SIZE = { columns: 120, rows: 40 };

/** The size limit of a Compose file. Other input (secrets, passwords and tokens) is smaller. */
const MAX_STDIN_BYTES = 2 * 1024 * 1024;

const SAME_WAIT_MS = 1_000;

const UNUSED_TOKEN_WARNING =
  "warning: DAVIT_TOKEN is not used: through the coordinator's socket you are an admin. To use the token, set DAVIT_HOST to an http, https or ssh+token address";

/** Writes to standard output, and resolves once the data is written. Never rejects. */
export type WriteOut = (data: string | Uint8Array) => Promise<void>;

/** Requests that run side by side wait for the same thing, which should be said once. */
function withoutEchoes(inform: (message: string) => void): (message: string) => void {
  let last = { message: "", atMs: 0 };
  return (message) => {
    if (message !== last.message || Date.now() - last.atMs > SAME_WAIT_MS) inform(message);
    last = { message, atMs: Date.now() };
  };
}

export function createProcessContext(
  flags: ClusterFlags,
  { loadNextRunTime, restorer: loadRestorer }: Pick<CliContext, "loadNextRunTime" | "restorer">,
  writeOut: WriteOut,
): CliContext {
  const cluster = new ClusterSelection(flags, process.env);
  let stdin: Promise<string> | undefined;
  const addresses = (): readonly CoordinatorAddress[] => addressesOf(cluster.current, process.env);
  const terminal = processTerminal(writeOut);
  const wrap = (text: string): string => wrapLines(text, columnsOf(terminal, "stderr"));
  const inform = (message: string): void => void process.stderr.write(`${wrap(message)}\n`);
  const connect = (to: readonly CoordinatorAddress[]): Promise<DavitClient> => {
    const [first] = to;
    if (!cluster.current.host && first?.kind === "socket") throwIfOnlyNode(first.path, NODE_FILE);
    if (process.env["DAVIT_TOKEN"] && !to.some(needsToken)) inform(UNUSED_TOKEN_WARNING);
    return connectTo(to, process.env, cluster.current.token, withoutEchoes(inform));
  };
  let client: Promise<DavitClient> | undefined;
  const isTerminal = process.stderr.isTTY && process.env["TERM"] !== "dumb";
  return {
    // Commands get this object instead of the real `process`, whose exit code is one byte and so cannot hold the
    // negative codes of the argument parser (stricli).
    process: { stdout: { write: (text) => void writeOut(text) }, stderr: process.stderr, exitCode: null },
    env: process.env,
    cwd: process.cwd(),
    isTerminal,
    hasColor: { stdout: hasColor("stdout"), stderr: hasColor("stderr") },
    canPrompt: process.stdin.isTTY && process.stderr.isTTY,
    terminal,
    nowMs: () => Date.now(),
    loadNextRunTime,
    setTimer: (delayMs, run) => {
      const timer = setTimeout(run, Math.min(delayMs, MAX_TIMEOUT_MS));
      return () => clearTimeout(timer);
    },
    cluster,
    client: async () => await (client ??= connect(addresses())),
    isCoordinatorLocal: () => addresses().every(({ kind }) => kind === "socket"),
    openCoordinatorHost: async (sudoPassword) => {
      const { openCoordinatorHost } = await import("./operations/install/coordinator-host.ts");
      const opened = await waitingForRateLimit({ sleep: Bun.sleep, onWait: inform }, () =>
        openCoordinatorHost(addresses(), process.env, sudoPassword),
      );
      if (opened !== undefined) client = connect([opened.address]);
      return opened?.host;
    },
    restorer: loadRestorer,
    prompt: ask,
    writeStdoutBytes: process.stdout.isTTY ? undefined : writeOut,
    readStdinBytes: process.stdin.isTTY ? undefined : () => Bun.stdin.stream(),
    openStdinFile: () =>
      fstatSync(0).isFile() ? createReadStream("", { fd: 0, start: 0, autoClose: false }) : undefined,
    // A command may load the Compose file of `-f -` more than once.
    readStdin: () => (stdin ??= readStdin()),
    onInterrupt: (listener) => {
      process.once("SIGINT", listener);
      return () => void process.off("SIGINT", listener);
    },
  };
}

async function readStdin(): Promise<string> {
  const tooLarge = (): DavitError =>
    new DavitError("too_large", `cannot read standard input: it is larger than ${MAX_STDIN_BYTES / 1_048_576} MiB`, {
      hint: "check the file or the program that it comes from. Nothing was changed",
    });
  const chunks = await Array.fromAsync(limited(Bun.stdin.stream(), MAX_STDIN_BYTES, tooLarge));
  return new TextDecoder().decode(Buffer.concat(chunks));
}

/** Follows https://no-color.org: colours are off if NO_COLOR is set and not empty. */
function hasColor(stream: StreamName): boolean {
  return process[stream].isTTY && process.env["TERM"] !== "dumb" && !process.env["NO_COLOR"];
}

function processTerminal(writeOut: WriteOut): Terminal {
  return {
    isInteractive: process.stdin.isTTY && process.stdout.isTTY,
    isTty: { stdout: process.stdout.isTTY, stderr: process.stderr.isTTY },
    size: () => {
      const stream = process.stdout.isTTY ? process.stdout : process.stderr;
      return {
        columns: stream.columns || DEFAULT_TERMINAL_SIZE.columns,
        rows: stream.rows || DEFAULT_TERMINAL_SIZE.rows,
      };
    },
    onResize: (listener) => {
      process.stdout.on("resize", listener);
      return () => void process.stdout.off("resize", listener);
    },
    enableRawMode: () => {
      process.stdin.setRawMode(true);
      return () => void process.stdin.setRawMode(false);
    },
    onInput: (onData, onEnd) => {
      process.stdin.on("data", onData);
      process.stdin.once("end", onEnd);
      process.stdin.resume();
      return () => {
        process.stdin.off("data", onData);
        process.stdin.off("end", onEnd);
        process.stdin.pause();
      };
    },
    write: (stream, bytes) => void (stream === "stdout" ? writeOut(bytes) : process.stderr.write(bytes)),
  };
}

async function ask(question: string, options: { readonly hidden?: boolean } = {}): Promise<string | undefined> {
  if (!process.stdin.isTTY) return undefined;
  const discard = new Writable({ write: (_chunk, _encoding, done) => done() });
  const output = options.hidden === true ? discard : process.stderr;
  const reader = createInterface({ input: process.stdin, output, terminal: true });
  // The reader has switched off the terminal's echo, so even an immediate answer stays hidden.
  process.stderr.write(question);
  try {
    return await new Promise<string | undefined>((resolve) => {
      reader.once("line", resolve);
      reader.once("close", () => resolve(undefined));
    });
  } finally {
    reader.close();
    if (options.hidden === true) process.stderr.write("\n");
  }
}
