// Runs a backup's `before` and `after` commands in a container. The `after` command must always run, or a database
// would stay in backup mode. If the agent dies first, a separate systemd unit runs the `after` command.

import { rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { QUOTE_OUTPUT } from "#core/facts/services/quoted-output.ts";
import type { BackupHooks } from "#core/protocol/backup-calls.ts";
import { takeTurn } from "../base/container-turns.ts";
import type { BackupOperationDeps, RunResult } from "./backup-host.ts";
import { findFailure, withCheckedCommands } from "./before-text.ts";

/** How long davit waits for a command after the backup was cancelled. Docker cannot kill the command. */
const CANCEL_GRACE_MS = 60_000;
const MAX_OUTPUT_CHARS = 300;
/** How long a starting command keeps its container from being paused. A pause does not harm a command that runs. */
const COMMAND_START_MS = 5_000;
/** How long davit waits for a container that another program has paused, such as `docker commit`. */
const PAUSE_WAIT_MS = 15_000;
const PAUSE_POLL_MS = 250;

/**
 * Shell invocations with `pipefail`, so that a pipeline fails if any of its commands fails. The extra options for
 * `bash` make it behave like Debian's `sh`.
 */
const PIPEFAIL_SHELLS = [
  ["sh", "-o", "pipefail", "-c"],
  ["bash", "--posix", "-O", "xpg_echo", "-o", "pipefail", "-c"],
] as const;

export type HookInput = {
  readonly volumeId: string;
  readonly volume: string;
  readonly hooks: BackupHooks;
  readonly signal: AbortSignal;
};

type HookMessages = { readonly warnings: string[]; readonly notes: string[] };
type HookContext = HookMessages & {
  readonly host: BackupOperationDeps;
  readonly id: string;
  readonly signal: AbortSignal;
};

/** `beforeFailure` is set if a command in the `before` text failed, but the text went on and ended with success. */
type ActionOutcome<Result> = { readonly result: Result; readonly beforeFailure?: string };

/** Runs `before`, `action` and `after`. Rejects if one fails. With `defersAfter`, `after` runs only on a failure. */
export async function withHooks<Result>(
  host: BackupOperationDeps,
  { volumeId, volume, hooks, signal }: HookInput,
  action: (isBeforeSkipped?: boolean) => Promise<Result>,
  defersAfter = false,
): Promise<HookMessages & ActionOutcome<Result>> {
  const names = (["before", "after"] as const).filter((name) => hooks[name] !== undefined);
  if (names.length === 0) return { result: await action(), warnings: [], notes: [] };
  const id = await findContainer(host, volume, hooks.services);
  if (id === undefined) {
    const reason = `no container of ${hooks.services.join(" or ") || "its stack"} runs with the volume`;
    const commands = `the '${names.join("' and '")}' command${names.length > 1 ? "s" : ""}`;
    const result = await action(hooks.before !== undefined);
    return { result, warnings: [`${commands} did not run, because ${reason}`], notes: [] };
  }
  const container: HookContext = { host, id, signal, warnings: [], notes: [] };
  const before = hooks.before && (await withPipefail(container, "before", withFailureReport(container, hooks.before)));
  const after = hooks.after && (await withPipefail(container, "after", hooks.after));
  const cancelFallbackUnit = after && (await scheduleOnAgentDeath(host, volumeId, [id, ...after]));
  const runBeforeAndAction = async (): Promise<ActionOutcome<Result>> => {
    const beforeFailure = await runHook(container, "before", before);
    return { result: await action(), ...(beforeFailure === undefined ? {} : { beforeFailure }) };
  };
  const [outcome] = await Promise.allSettled([runBeforeAndAction()]);
  const runAfter = async (): Promise<void> => {
    try {
      if (outcome.status === "rejected" || !defersAfter) await runHook(container, "after", after);
    } finally {
      await cancelFallbackUnit?.();
    }
  };
  const [afterOutcome] = await Promise.allSettled([runAfter()]);
  // `after` often fails only because `before` has.
  const firstFailure = outcome.status === "rejected" ? reasonOf(outcome.reason) : outcome.value.beforeFailure;
  if (firstFailure !== undefined && afterOutcome.status === "rejected")
    throw new DavitError("unavailable", `${firstFailure}; ${reasonOf(afterOutcome.reason)}`);
  if (outcome.status === "rejected") throw outcome.reason;
  if (afterOutcome.status === "rejected") throw afterOutcome.reason;
  return { ...outcome.value, warnings: container.warnings, notes: container.notes };
}

async function findContainer(
  host: BackupOperationDeps,
  volume: string,
  services: readonly string[],
): Promise<string | undefined> {
  for (let waitedMs = 0; ; waitedMs += PAUSE_POLL_MS) {
    const users = await host.volumes.containersUsing(volume);
    const candidates = services.flatMap((service) => users.filter(({ labels }) => labels["davit.service"] === service));
    const running = candidates.find(({ state }) => state === "running");
    const isPaused = candidates.some(({ state }) => state === "paused");
    if (running !== undefined || !isPaused || waitedMs >= PAUSE_WAIT_MS) return running?.id;
    await new Promise<void>((resolve) => void host.clock.after(PAUSE_POLL_MS, resolve));
  }
}

/** If the command is a shell text of several commands, makes it report their failures. Adds a warning if it cannot. */
function withFailureReport({ warnings }: HookContext, argv: readonly string[]): readonly string[] {
  const [program, flag, original, ...args] = argv;
  if (program !== "sh" || flag !== "-c" || original === undefined) return argv;
  const { text, mayHideFailures } = withCheckedCommands(original);
  if (mayHideFailures)
    warnings.push(
      "the 'before' text has several commands, and only a failure of the last one would be noticed: begin the text with 'set -e;'",
    );
  return [program, flag, text, ...args];
}

/**
 * If the command is a shell pipeline, rewrites it to run in a shell that supports `pipefail`. Adds a warning if the
 * container has no such shell.
 */
async function withPipefail(container: HookContext, name: string, argv: readonly string[]): Promise<readonly string[]> {
  const [program, flag, text = "", ...args] = argv;
  if (program !== "sh" || flag !== "-c" || !/(?<!\|)\|(?!\|)/.test(text)) return argv;
  for (const shell of PIPEFAIL_SHELLS)
    if ((await exec(container, [...shell, ":"])).exitCode === 0) return [...shell, text, ...args];
  container.warnings.push(
    `a failure inside the pipe of the '${name}' command would not be noticed, because the container has no shell with pipefail: write the command without a pipe`,
  );
  return argv;
}

/** Rejects if the command fails. Resolves with a failure that a text from `withFailureReport` has reported. */
async function runHook(
  container: HookContext,
  name: string,
  argv: readonly string[] | undefined,
): Promise<string | undefined> {
  if (argv === undefined) return undefined;
  const { exitCode, stdout, stderrTail } = await exec(container, argv);
  const { failure, output: errorOutput } = findFailure(stderrTail);
  const output = lastLines(errorOutput) || lastLines(stdout) || "it printed nothing";
  if (exitCode !== 0) throw new DavitError("unavailable", QUOTE_OUTPUT.backupHook(output, name, exitCode));
  if (failure !== undefined) return QUOTE_OUTPUT.backupText(output, failure);
  if (errorOutput.trim() !== "") container.notes.push(`the '${name}' command printed: ${output}`);
  return undefined;
}

/**
 * Runs a command in the container. If the backup is cancelled, waits for the command for a grace period, so that
 * `before` finishes and `after` still runs.
 */
async function exec({ host, id, signal }: HookContext, argv: readonly string[]): Promise<RunResult> {
  const endTurn = await takeTurn(host.clock, [id], COMMAND_START_MS);
  const grace = new AbortController();
  let timer: { cancel(): void } | undefined;
  const startGrace = (): void => void (timer = host.clock.after(CANCEL_GRACE_MS, () => grace.abort()));
  if (signal.aborted) startGrace();
  else signal.addEventListener("abort", startGrace);
  try {
    return await host.run(["docker", "exec", id, ...argv], { signal: grace.signal, maxOutputChars: MAX_OUTPUT_CHARS });
  } finally {
    endTurn();
    signal.removeEventListener("abort", startGrace);
    timer?.cancel();
  }
}

function lastLines(output: string): string {
  return output.trim().split("\n").slice(-2).join("; ").slice(-MAX_OUTPUT_CHARS);
}

/**
 * Starts a systemd unit that waits for the agent to die and then runs `docker exec` with these arguments. The unit
 * reads the arguments from a file, so nothing needs quoting. Returns a function that cancels the unit.
 */
async function scheduleOnAgentDeath(
  host: BackupOperationDeps,
  volumeId: string,
  execArgs: readonly string[],
): Promise<() => Promise<void>> {
  const unit = `davit-backup-${volumeId}`;
  const argsFile = join(host.runtimeDir, `${unit}.after`);
  // The unit of a killed agent may still be running its command.
  await host.run(["systemctl", "stop", unit]);
  await writeFile(argsFile, execArgs.map((arg) => `${arg}\0`).join(""), { mode: 0o600 });
  const properties = ["TimeoutStopSec=1h", `ExecStopPost=/usr/bin/xargs -0 -r -a ${argsFile} docker exec`];
  const options = ["--quiet", "--collect", "--unit", unit, ...properties.flatMap((property) => ["-p", property])];
  const waitForAgent = ["tail", `--pid=${process.pid}`, "-f", "/dev/null"];
  const { exitCode, stderrTail } = await host.run(["systemd-run", ...options, ...waitForAgent]);
  if (exitCode !== 0)
    throw new DavitError("unavailable", `cannot ensure that the command after the backup runs: ${stderrTail.trim()}`);
  return async () => {
    await writeFile(argsFile, "");
    await host.run(["systemctl", "stop", unit]);
    await rm(argsFile, { force: true });
  };
}
