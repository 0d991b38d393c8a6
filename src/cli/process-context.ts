// Creates the `CliContext` for commands from this process's streams, terminal and clock.

import { createInterface } from "node:readline";
import { Writable } from "node:stream";
import type { DavitClient } from "../client/types.ts";
import { connectTo, parseHost } from "./connect.ts";
import type { CliContext, StreamName, Terminal } from "./context.ts";

/** The size to assume if a terminal does not report one. */
const USUAL_SIZE = { columns: 120, rows: 40 };

/** `host` is the value of --host. Throws `invalid_input` if it or DAVIT_HOST is not an address. */
export function createProcessContext(
  host: string | undefined,
  { calendar, restorer }: Pick<CliContext, "calendar" | "restorer">,
): CliContext {
  const where = parseHost(host ?? process.env["DAVIT_HOST"], process.env);
  let client: Promise<DavitClient> | undefined;
  const isTerminal = process.stderr.isTTY && process.env["TERM"] !== "dumb";
  return {
    // Not the real `process`: it stores the exit code in one byte, and stricli's codes are negative.
    process: { stdout: process.stdout, stderr: process.stderr, exitCode: null },
    env: process.env,
    cwd: process.cwd(),
    isTerminal,
    hasColor: { stdout: hasColor("stdout"), stderr: hasColor("stderr") },
    canAsk: process.stdin.isTTY && process.stderr.isTTY,
    terminal: processTerminal(),
    nowMs: () => Date.now(),
    calendar,
    after: (delayMs, run) => {
      const timer = setTimeout(run, delayMs);
      return () => clearTimeout(timer);
    },
    client: () => (client ??= connectTo(where, process.env)),
    isLocal: where.kind === "socket",
    coordinatorHost: async (sudoPassword) => {
      const { openCoordinatorHost } = await import("./upgrade/coordinator-host.ts");
      return await openCoordinatorHost(where, process.env, sudoPassword);
    },
    restorer,
    ask,
    pipeOut: process.stdout.isTTY ? undefined : writeOut,
    pipeIn: process.stdin.isTTY ? undefined : () => Bun.stdin.stream(),
    readStdin: async () => await Bun.stdin.text(),
    onInterrupt: (interrupted) => {
      process.once("SIGINT", interrupted);
      return () => void process.off("SIGINT", interrupted);
    },
  };
}

/** Avoids Bun.write, which writes some data twice when a pipe is full. */
function writeOut(bytes: Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => {
    process.stdout.write(bytes, (error) => (error ? reject(error) : resolve()));
  });
}

/** Follows https://no-color.org: colours are off if NO_COLOR is set and not empty. */
function hasColor(stream: StreamName): boolean {
  return process[stream].isTTY && process.env["TERM"] !== "dumb" && !process.env["NO_COLOR"];
}

function processTerminal(): Terminal {
  return {
    isInteractive: process.stdin.isTTY && process.stdout.isTTY,
    size: () => {
      const stream = process.stdout.isTTY ? process.stdout : process.stderr;
      return { columns: stream.columns || USUAL_SIZE.columns, rows: stream.rows || USUAL_SIZE.rows };
    },
    onResize: (resized) => {
      process.stdout.on("resize", resized);
      return () => void process.stdout.off("resize", resized);
    },
    setRaw: () => {
      process.stdin.setRawMode(true);
      return () => void process.stdin.setRawMode(false);
    },
    onInput: (receive, ended) => {
      process.stdin.on("data", receive);
      process.stdin.once("end", ended);
      process.stdin.resume();
      return () => {
        process.stdin.off("data", receive);
        process.stdin.off("end", ended);
        process.stdin.pause();
      };
    },
    write: (stream, bytes) => void process[stream].write(bytes),
  };
}

async function ask(question: string, options: { readonly hidden?: boolean } = {}): Promise<string | undefined> {
  if (!process.stdin.isTTY) return undefined;
  process.stderr.write(question);
  const sink = new Writable({ write: (_chunk, _encoding, done) => done() });
  const output = options.hidden === true ? sink : process.stderr;
  const reader = createInterface({ input: process.stdin, output, terminal: true });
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
