// Starts the helper process (main.ts) that searches logs or saves a long log. Such work needs much CPU time and memory,
// and a user's pattern can run for hours. In a separate process, the work cannot delay heartbeats and can be killed.

import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import type { ReadLogsRequest } from "#core/protocol/log-calls.ts";
import type { LogPart, LogPeriod } from "./attempt-logs.ts";
import type { ContainerLogSource } from "./container-lines.ts";

export type HelperOptions = {
  /** The program and arguments that start the helper. */
  readonly helperCommand: readonly string[];
  readonly engineSocket: string;
  /** The directory of the log archive, which keeps the logs of removed containers. */
  readonly directory: string;
};

export type SearchJob = {
  readonly kind: "search";
  readonly request: ReadLogsRequest;
  /** The requested logs that are still in their containers. The others are in the archive. */
  readonly containers: readonly (LogPart & { readonly source: ContainerLogSource })[];
};
export type SaveJob = {
  readonly kind: "save";
  readonly source: ContainerLogSource;
  /** One for each attempt, oldest first. */
  readonly files: readonly (LogPeriod & { readonly path: string })[];
  readonly maxBytes: number;
};

/** The helper reads this from its standard input, as JSON. */
export type HelperInput = Omit<HelperOptions, "helperCommand"> & { readonly job: SearchJob | SaveJob };

/** The helper is killed when `signal` aborts. */
export function startLogHelper(
  { helperCommand: [program = "", ...args], engineSocket, directory }: HelperOptions,
  job: HelperInput["job"],
  signal: AbortSignal,
): ChildProcessWithoutNullStreams {
  // The agent's systemd unit restricts the JIT compilers, which the helper needs for speed.
  const isInherited = ([name]: readonly [string, unknown]): boolean =>
    !name.startsWith("BUN_JSC_") && name !== "NOTIFY_SOCKET";
  const env = Object.fromEntries(Object.entries(process.env).filter(isInherited));
  // `detached` gives the helper a process group, by which its priority can be lowered.
  const helper = spawn(program, args, { env, detached: true });
  const kill = (): void => void helper.kill("SIGKILL");
  signal.addEventListener("abort", kill, { once: true });
  helper.once("close", () => signal.removeEventListener("abort", kill));
  // If the helper ends before it has read its input, its exit code reports the failure.
  helper.stdin.on("error", () => undefined);
  helper.stdin.end(JSON.stringify({ engineSocket, directory, job } satisfies HelperInput));
  return helper;
}
