// Runs a CLI command in this process, and returns its exit code once all output is written.

import type { NextRunTime } from "../core/model/job.ts";
import type { CliContext } from "./context.ts";
import { createProcessContext } from "./process-context.ts";
import { type RunOptions, runCommandLine } from "./run.ts";

/** The parts of the coordinator's code that the CLI needs. They are loaded on first use. */
type CoordinatorDependencies = {
  /** Restores the coordinator's data from a backup. */
  readonly restorer: CliContext["restorer"];
  /** Returns the help text of `davit up`. */
  readonly helpOfUp: RunOptions["helpOfUp"];
};

/** Runs one command; resolves with its exit code. Never rejects. */
export async function runCli(argv: readonly string[], dependencies: CoordinatorDependencies): Promise<number> {
  exitOnBrokenPipe();
  const code = await runCommandLine(argv, createRunOptions(dependencies));
  await Promise.all([flush(process.stdout), flush(process.stderr)]);
  return code;
}

/** Runs the interactive part of `davit up --restore-from`. Leaves the standard streams open for the coordinator. */
export async function runRestore(
  node: string,
  dataDir: string,
  dependencies: CoordinatorDependencies,
): Promise<number> {
  return await runCommandLine(
    ["restore", "--from", node, "--data-dir", dataDir, "--is-for-up"],
    createRunOptions(dependencies),
  );
}

function createRunOptions({ restorer, helpOfUp }: CoordinatorDependencies): RunOptions {
  return {
    contextFor: (host) => createProcessContext(host, { calendar: loadCalendar, restorer }),
    writeError: (text) => void process.stderr.write(text),
    withStack: process.env["DAVIT_DEBUG"] === "1",
    helpOfUp,
  };
}

async function loadCalendar(): Promise<NextRunTime> {
  const { createCalendar } = await import("../system/calendar.ts");
  return createCalendar();
}

/** Waits until a slow reader of a pipe has received all output, because the process exits right after the command. */
function flush(stream: NodeJS.WriteStream): Promise<void> {
  return new Promise((resolve) => void stream.end(() => resolve()));
}

/** Exits silently on a broken pipe, as in `davit ps | head`. */
function exitOnBrokenPipe(): void {
  for (const stream of [process.stdout, process.stderr]) {
    stream.on("error", (error: NodeJS.ErrnoException) => {
      if (error.code === "EPIPE") process.exit(0);
    });
  }
}
