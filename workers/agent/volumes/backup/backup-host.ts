// Defines what backup operations need from their node, so that tests can run them in a temporary folder.

import { indicatesRepositoryDamage } from "#core/backups/volume-backups.ts";
import type { VolumeOperationDeps } from "../base/operation.ts";
import { type ProgramOptions, runProgram } from "../base/program.ts";

export type RunOptions = Pick<ProgramOptions, "input" | "output"> & {
  readonly env?: Readonly<Record<string, string>>;
  readonly cwd?: string;
  /** Folders in which the program cannot follow symbolic links. */
  readonly untrustedFolders?: readonly string[];
  readonly mountNamespace?: string | undefined;
  /** Aborting it kills the program, and the call rejects. */
  readonly signal?: AbortSignal;
  /** The maximum number of characters to keep from the end of the standard output. With 0, `output` gets it. */
  readonly maxOutputChars?: number;
  readonly onErrorLine?: (line: string) => void;
  /** Gets each piece of the standard output as it arrives. */
  readonly onOutput?: (text: string) => void;
};

export type RunResult = { readonly exitCode: number; readonly stdout: string; readonly stderrTail: string };

export type BackupOperationDeps = VolumeOperationDeps & { readonly run: typeof runCaptured };

/**
 * Limits the memory used for a program's output. The end of the output is kept, because programs print their result
 * last.
 */
const MAX_OUTPUT_CHARS = 16 * 1024 * 1024;

/** Runs a program until it exits, and returns its output. The exit code is 127 if the program is missing. */
export async function runCaptured(argv: readonly string[], options: RunOptions = {}): Promise<RunResult> {
  const { onErrorLine, onOutput, maxOutputChars = MAX_OUTPUT_CHARS, ...rest } = options;
  const decoder = new TextDecoder();
  let stdout = "";
  // restic follows the report of damaged data with an error for each file, which would push it out of the last lines.
  let damageLine: string | undefined;
  const output = (bytes: Uint8Array): void => {
    const text = decoder.decode(bytes, { stream: true });
    stdout = (stdout + text).slice(-maxOutputChars);
    onOutput?.(text);
  };
  const { exitCode, stderrLines } = await runProgram(argv, {
    ...rest,
    ...(maxOutputChars > 0 && { output }),
    // This callback only forwards each line of standard error. It returns false, so that no line is ignored.
    ignoreError: (line) => {
      onErrorLine?.(line);
      if (indicatesRepositoryDamage(line)) damageLine = line.trimEnd();
      return false;
    },
  });
  const lines =
    damageLine === undefined || stderrLines.includes(damageLine) ? stderrLines : [damageLine, ...stderrLines];
  return { exitCode, stdout, stderrTail: lines.join("\n") };
}
