// Runs a host command as the session of an `exec`, with pipes or with a terminal.

import { spawn } from "node:child_process";
import { once } from "node:events";
import type { ExecRequest, ExecSession } from "#ports/container-engine.ts";
import { HOST_ENVIRONMENT } from "../os/run-command.ts";

type OnOutput = (stream: "stdout" | "stderr", bytes: Uint8Array) => void;

const KILLED_EXIT_CODE = 137;
const END_OF_INPUT = "\u0004";

export function startSession(argv: readonly string[], request: ExecRequest, onOutput: OnOutput): ExecSession {
  return request.tty ? withTerminal(argv, request, onOutput) : withPipes(argv, request, onOutput);
}

function withPipes([program = "", ...args]: readonly string[], request: ExecRequest, onOutput: OnOutput): ExecSession {
  const child = spawn(program, args, { env: HOST_ENVIRONMENT });
  const streams = ["stdout", "stderr"] as const;
  for (const name of streams) child[name].on("data", (bytes: Buffer) => onOutput(name, bytes));
  // A command may exit without reading its input.
  child.stdin.on("error", () => {});
  if (!request.stdin) child.stdin.end();
  return {
    write: (bytes, onWritten) => void child.stdin.write(bytes, () => onWritten?.()),
    setOutputPaused(isPaused) {
      for (const name of streams) child[name][isPaused ? "pause" : "resume"]();
    },
    end: () => void child.stdin.end(),
    resize: () => Promise.resolve(),
    exited: once(child, "close").then(([code]) => (code as number | null) ?? KILLED_EXIT_CODE),
    close: () => void child.kill("SIGKILL"),
  };
}

function withTerminal(argv: readonly string[], { cols = 0, rows = 0 }: ExecRequest, onOutput: OnOutput): ExecSession {
  const outputEnded = Promise.withResolvers<void>();
  const child = Bun.spawn([...argv], {
    env: { ...HOST_ENVIRONMENT, TERM: "xterm" },
    terminal: {
      ...(cols > 0 && rows > 0 && { cols, rows }),
      data: (_, bytes) => onOutput("stdout", bytes),
      exit: () => outputEnded.resolve(),
    },
  });
  const whileOpen = (use: (terminal: Bun.Terminal) => unknown): void => {
    if (child.terminal?.closed === false) use(child.terminal);
  };
  return {
    write(bytes, onWritten) {
      whileOpen((terminal) => terminal.write(bytes));
      onWritten?.();
    },
    end: () => whileOpen((terminal) => terminal.write(END_OF_INPUT)),
    resize: (width, height) => Promise.resolve(whileOpen((terminal) => terminal.resize(width, height))),
    exited: outputEnded.promise.then(() => child.exited),
    close() {
      child.kill("SIGKILL");
      whileOpen((terminal) => terminal.close());
    },
  };
}
