// Runs a program and collects its output. `runCommand` never throws for an exit code; `runOrThrow` does.

import { spawn } from "node:child_process";
import { appendFileSync } from "node:fs";

export type CommandResult = { readonly exitCode: number; readonly stdout: string; readonly stderr: string };
export type CommandOptions = {
  readonly env?: Readonly<Record<string, string | undefined>>;
  readonly cwd?: string;
  readonly stdin?: string;
  /** Kills the program after this time. The exit code is then 124, as with timeout(1). Default: two minutes. */
  readonly timeoutMs?: number;
  /** Sends SIGINT (Ctrl-C) when aborted. */
  readonly interrupt?: AbortSignal;
  /** Sends SIGKILL when aborted. */
  readonly kill?: AbortSignal;
  /** Called with each chunk of stdout and stderr as it arrives. */
  readonly onOutput?: (text: string) => void;
};

const DEFAULT_TIMEOUT_MS = 120_000;
/**
 * An optional file that gets one line with the duration of each command and each wait. It shows where a slow suite
 * spends its time.
 */
const TIMES = process.env["LAB_TIMES"];

export function noteTime(what: string, tookMs: number): void {
  if (TIMES === undefined) return;
  appendFileSync(TIMES, `${Math.round(tookMs)}\t${what.replaceAll(/\s+/g, " ").slice(0, 200)}\n`);
}

/** Runs a command until it exits. A program that cannot be started has exit code 127. */
export function runCommand(argv: readonly [string, ...string[]], options: CommandOptions = {}): Promise<CommandResult> {
  const [program, ...rest] = argv;
  const started = performance.now();
  return new Promise((resolve) => {
    const child = spawn(program, rest, { env: { ...process.env, ...options.env }, cwd: options.cwd });
    let stdout = "";
    let stderr = "";
    let isLate = false;
    const timer = setTimeout(() => {
      isLate = true;
      child.kill("SIGKILL");
    }, options.timeoutMs ?? DEFAULT_TIMEOUT_MS);
    options.interrupt?.addEventListener("abort", () => child.kill("SIGINT"));
    options.kill?.addEventListener("abort", () => child.kill("SIGKILL"));
    child.stdout.setEncoding("utf8").on("data", (text: string) => {
      stdout += text;
      options.onOutput?.(text);
    });
    child.stderr.setEncoding("utf8").on("data", (text: string) => {
      stderr += text;
      options.onOutput?.(text);
    });
    child.on("error", (error) => {
      clearTimeout(timer);
      resolve({ exitCode: 127, stdout, stderr: error.message });
    });
    child.on("close", (code, signal) => {
      clearTimeout(timer);
      noteTime(argv.join(" "), performance.now() - started);
      resolve({ exitCode: isLate ? 124 : (code ?? (signal === null ? 1 : 128)), stdout, stderr });
    });
    child.stdin.on("error", () => undefined);
    child.stdin.end(options.stdin ?? "");
  });
}

/** Runs a command and returns its trimmed stdout. Throws with the output if the exit code is not 0. */
export async function runOrThrow(argv: readonly [string, ...string[]], options: CommandOptions = {}): Promise<string> {
  const result = await runCommand(argv, options);
  if (result.exitCode !== 0) {
    const said = `${result.stderr}\n${result.stdout}`.trim().slice(-4_000);
    throw new Error(`${argv.join(" ")}: exit code ${result.exitCode}: ${said}`);
  }
  return result.stdout.trim();
}
