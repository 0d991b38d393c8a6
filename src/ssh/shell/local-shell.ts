// Runs commands on this machine, with the same interface as a shell over SSH. They run as this process's user.

import { execFile } from "node:child_process";
import type { ExecResult, HostCommands } from "#ports/host-shell.ts";

/** A package installation prints a lot. execFile ends a program that exceeds this limit. */
const MAX_OUTPUT_BYTES = 16 * 1024 * 1024;

/** The exit code is 124 after a timeout, and 127 if the program is missing. */
export const LOCAL_SHELL: HostCommands = {
  target: "this machine",
  exec: ([program = "", ...args], { stdin = "", timeoutMs = 60_000, onOutput } = {}) =>
    new Promise<ExecResult>((resolve) => {
      const env = { ...process.env, PATH: `${process.env["PATH"] ?? "/usr/bin:/bin"}:/usr/sbin:/sbin` };
      const options = { timeout: timeoutMs, killSignal: "SIGKILL", maxBuffer: MAX_OUTPUT_BYTES, env } as const;
      const child = execFile(program, args, options, (error, stdout, stderr) => {
        const code = error === null ? 0 : error.code;
        if (typeof code === "number") resolve({ exitCode: code, stdout, stderr });
        else
          resolve({ exitCode: error?.killed === true ? 124 : 127, stdout, stderr: stderr || (error?.message ?? "") });
      });
      child.stdout?.on("data", (text: string) => onOutput?.(text));
      child.stdin?.on("error", () => undefined);
      child.stdin?.end(stdin);
    }),
};
