// Defines the exit codes of commands and maps errors to them. They are documented in docs/cli.md. `notConverged` means
// that a task could not be placed or a rollout failed. `detached` means that the user stopped waiting with Ctrl-C.
// Pure.

import type { ErrorCode } from "#core/base/errors.ts";

export const EXIT = {
  ok: 0,
  failed: 1,
  usage: 2,
  notFound: 3,
  conflict: 4,
  unavailable: 5,
  notConverged: 6,
  detached: 130,
} as const;

const EXIT_BY_ERROR_CODE: Partial<Readonly<Record<ErrorCode, number>>> = {
  invalid_input: EXIT.usage,
  not_supported: EXIT.usage,
  not_yet: EXIT.usage,
  not_found: EXIT.notFound,
  ambiguous: EXIT.notFound,
  already_exists: EXIT.conflict,
  out_of_sequence: EXIT.conflict,
  conflict: EXIT.conflict,
  in_use: EXIT.conflict,
  unavailable: EXIT.unavailable,
  timeout: EXIT.unavailable,
  too_many: EXIT.unavailable,
  unplaceable: EXIT.notConverged,
  rollout_failed: EXIT.notConverged,
};

/** The exit code of an error. */
export function exitCodeOf(code: ErrorCode | undefined): number {
  return (code === undefined ? undefined : EXIT_BY_ERROR_CODE[code]) ?? EXIT.failed;
}

/**
 * Converts an exit code of stricli, the argument parser, to davit's. stricli uses negative codes for its own errors,
 * such as unknown commands and invalid arguments.
 */
export function exitCodeFromStricli(code: number | string | null | undefined): number {
  const value = Number(code ?? EXIT.ok);
  if (value >= 0) return value;
  return STRICLI_USAGE_CODES.has(value) ? EXIT.usage : EXIT.failed;
}

/** stricli's ExitCode.InvalidArgument and ExitCode.UnknownCommand. */
const STRICLI_USAGE_CODES: ReadonlySet<number> = new Set([-4, -5]);
