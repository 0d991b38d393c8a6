// Runs host programs (ip, wg, nft, systemctl). Commands are argument lists, run without a shell and with a timeout.
// Errors include the program's output.

import { spawn } from "node:child_process";
import { once } from "node:events";
import type { Writable } from "node:stream";
import { DavitError } from "#core/base/errors.ts";

export type CommandOptions = {
  /** A string, or a stream of chunks. If the stream fails, the program is killed. */
  readonly stdin?: string | AsyncIterable<Uint8Array>;
  /** The program is killed after this time. Default: ten seconds. */
  readonly timeoutMs?: number;
  /** The limit for stdout and for stderr; further output is dropped. Default: unlimited. */
  readonly maxOutputChars?: number;
};

export type CommandResult = { readonly exitCode: number; readonly stdout: string; readonly stderr: string };

/** Runs a command to completion. Never rejects: the exit code is 127 if the program is missing, and 124 on timeout. */
export type RunHostCommand = (argv: readonly string[], options?: CommandOptions) => Promise<CommandResult>;

const DEFAULT_TIMEOUT_MS = 10_000;
/** The environment for host programs. */
export const HOST_ENVIRONMENT = {
  PATH: "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
  LC_ALL: "C",
} as const;

/** Implements RunHostCommand with a child process. */
export const runOnHost: RunHostCommand = ([program = "", ...args], options = {}) => {
  const { stdin = "", timeoutMs = DEFAULT_TIMEOUT_MS, maxOutputChars = Infinity } = options;
  return new Promise((resolve) => {
    const child = spawn(program, args, { env: HOST_ENVIRONMENT });
    const output = { stdout: "", stderr: "" };
    for (const name of ["stdout", "stderr"] as const)
      child[name].setEncoding("utf8").on("data", (text: string) => {
        if (output[name].length < maxOutputChars) output[name] += text;
      });
    const timer = setTimeout(() => {
      child.kill("SIGKILL");
      // A child of the program may survive and keep these pipes open, which would block anything that waits for them to
      // close.
      child.stdout.destroy();
      child.stderr.destroy();
      resolve({ exitCode: 124, stdout: output.stdout, stderr: `timed out after ${timeoutMs / 1_000} s` });
    }, timeoutMs);
    child.on("error", (error) => {
      clearTimeout(timer);
      resolve({ exitCode: 127, stdout: output.stdout, stderr: error.message });
    });
    child.on("close", (code) => {
      clearTimeout(timer);
      resolve({ exitCode: code ?? 1, ...output });
    });
    // The write fails if the program exits before reading its input. The exit code reports that case.
    child.stdin.on("error", () => undefined);
    if (typeof stdin === "string") child.stdin.end(stdin);
    else writeInput(child.stdin, stdin).catch(() => child.kill("SIGKILL"));
  });
};

/** Writes the input to stdin. It consumes the whole input, even if the program stops reading. */
async function writeInput(stdin: Writable, input: AsyncIterable<Uint8Array>): Promise<void> {
  for await (const chunk of input) {
    if (stdin.destroyed || stdin.write(chunk)) continue;
    await Promise.race([once(stdin, "drain"), once(stdin, "close")]);
  }
  stdin.end();
}

/**
 * Runs a command and returns its standard output. Rejects with `unavailable` and the program's output unless it exits
 * with 0. `action` starts the error message, such as "set up the mesh".
 */
export async function runOrThrow(
  run: RunHostCommand,
  action: string,
  argv: readonly string[],
  options?: CommandOptions,
): Promise<string> {
  const result = await run(argv, options);
  if (result.exitCode === 0) return result.stdout;
  const output = (result.stderr.trim() || result.stdout.trim() || `exit code ${result.exitCode}`)
    .split("\n")
    .slice(0, 4)
    .join("; ");
  throw new DavitError("unavailable", `${action}: ${argv.slice(0, 4).join(" ")}: ${output}`, {
    hint:
      result.exitCode === 127
        ? `install the package that has ${argv[0] ?? "it"} on the host, or run \`davit upgrade\`, which installs it`
        : "see the agent's log on the host",
  });
}
