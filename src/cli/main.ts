// Runs a CLI command in this process, and returns its exit code once all output is written.

import { writeSync } from "node:fs";
import type { NextRunTime } from "#core/model/services/job.ts";
import { writeStdout } from "#system/standard-output.ts";
import type { CliContext } from "./base/context.ts";
import { EXIT } from "./base/exit-codes.ts";
import { createProcessContext, type WriteOut } from "./process-context.ts";
import { renderError, renderErrorAsJson } from "./render/error.ts";
import { type RunOptions, runCommandLine } from "./run.ts";

/** The parts of the coordinator's code that the CLI needs. They are loaded on first use. */
type CoordinatorDependencies = {
  /** Restores the coordinator's data from a backup. */
  readonly restorer: CliContext["restorer"];
  /** Returns the help text of `davit up`. */
  readonly upCommandHelp: RunOptions["upCommandHelp"];
};

type Output = {
  readonly write: WriteOut;
  /** Resolves once all writes so far are complete. */
  readonly waitForWrites: () => Promise<void>;
};

/** Runs one command; resolves with its exit code. Never rejects. */
export async function runCli(argv: readonly string[], dependencies: CoordinatorDependencies): Promise<number> {
  const stderrFailed = watchStderr();
  const output = createOutput(argv);
  const code = await runCommandLine(argv, createRunOptions(dependencies, output));
  await output.waitForWrites();
  await Promise.all([flush(process.stdout), Promise.race([flush(process.stderr), stderrFailed])]);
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
    createRunOptions(dependencies, createOutput([])),
  );
}

function createRunOptions({ restorer, upCommandHelp }: CoordinatorDependencies, output: Output): RunOptions {
  return {
    contextFor: (flags) => createProcessContext(flags, { loadNextRunTime, restorer }, output.write),
    writeError: (text) => void process.stderr.write(text),
    errorColumns: process.stderr.columns || undefined,
    showStackTrace: process.env["DAVIT_DEBUG"] === "1",
    upCommandHelp,
  };
}

async function loadNextRunTime(): Promise<NextRunTime> {
  const { createNextRunCalculator } = await import("#system/calendar.ts");
  return createNextRunCalculator();
}

/**
 * Creates the writer for standard output. A failed write ends the process at once, because commands such as `service
 * logs --follow` never end by themselves.
 */
function createOutput(argv: readonly string[]): Output {
  const pendingWrites = new Set<Promise<void>>();
  return {
    write: (data) => {
      const write = writeStdout(data)
        .catch((error: unknown) => exitWithError(error, argv.includes("--json")))
        .finally(() => pendingWrites.delete(write));
      pendingWrites.add(write);
      return write;
    },
    waitForWrites: async () => {
      await Promise.all(pendingWrites);
    },
  };
}

function exitWithError(error: unknown, asJson: boolean): never {
  try {
    writeSync(process.stderr.fd, `${asJson ? renderErrorAsJson(error) : renderError(error, false)}\n`);
  } catch {
    // Standard error may be on the same full disk. The exit code still reports the failure.
  }
  process.exit(EXIT.failed);
}

/**
 * Returns a promise that resolves if writing to standard error fails. The caller then stops waiting for the flush,
 * which a failed stream never completes. On a broken pipe, as in `davit ps 2>&1 | head`, the process exits silently.
 */
function watchStderr(): Promise<void> {
  return new Promise((resolve) => {
    process.stderr.on("error", (error: NodeJS.ErrnoException) =>
      error.code === "EPIPE" ? process.exit(0) : resolve(),
    );
  });
}

/** Waits until a slow reader of a pipe has received all output, because the process exits right after the command. */
function flush(stream: NodeJS.WriteStream): Promise<void> {
  return new Promise((resolve) => void stream.end(() => resolve()));
}
