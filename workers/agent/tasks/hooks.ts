// Runs a service's post_start and pre_stop hooks in its container. If a post_start hook fails, this attempt to run the
// task fails. If a pre_stop hook fails, the failure is logged and the container is still stopped.

import { reasonOf } from "#core/base/errors.ts";
import { describeCommand } from "#core/base/program-name.ts";
import { QUOTE_OUTPUT } from "#core/facts/services/quoted-output.ts";
import type { Hook } from "#core/model/services/service-spec.ts";
import type { Clock } from "#ports/clock.ts";
import { type ContainerEngine, EngineError } from "#ports/container-engine.ts";
import { describeCommandFailure, runCommand } from "../engine/run-command.ts";

/**
 * The timeout for each post_start hook. It leaves time to prepare data, but keeps a hung hook from blocking the task
 * forever.
 */
export const POST_START_TIMEOUT_MS = 60_000;
/** The part of the grace period that is reserved for the container's own shutdown. */
const RESERVED_STOP_MS = 1_000;

/** Runs the hooks in order. Rejects with an EngineError `failed` that names the failed hook and its error. */
export async function runPostStart(
  engine: ContainerEngine,
  clock: Clock,
  containerId: string,
  hooks: readonly Hook[],
): Promise<void> {
  for (const hook of hooks) {
    const result = await runCommand(engine, clock, containerId, hook, POST_START_TIMEOUT_MS);
    if (result.exitCode !== 0)
      throw new EngineError(
        "failed",
        QUOTE_OUTPUT.startHook(describeCommandFailure(describeCommand(hook.argv), result, POST_START_TIMEOUT_MS)),
      );
  }
}

/**
 * Runs the pre_stop hooks within the grace period. Returns the remaining grace period for the stop, in milliseconds.
 */
export async function runPreStop(
  engine: ContainerEngine,
  clock: Clock,
  containerId: string,
  hooks: readonly Hook[],
  graceMs: number,
  warn: (text: string) => void,
): Promise<number> {
  const deadlineMs = clock.bootMs() + graceMs;
  const reservedMs = Math.min(RESERVED_STOP_MS, graceMs / 2);
  for (const hook of hooks) {
    const remainingMs = deadlineMs - reservedMs - clock.bootMs();
    const command = describeCommand(hook.argv);
    if (remainingMs <= 0) {
      warn(`pre_stop hook ${command}: not run, because the stop_grace_period of ${graceMs / 1_000} s is over`);
      continue;
    }
    try {
      const result = await runCommand(engine, clock, containerId, hook, remainingMs);
      if (result.exitCode !== 0) warn(`pre_stop hook ${describeCommandFailure(command, result, remainingMs)}`);
    } catch (error) {
      warn(`pre_stop hook ${command}: ${reasonOf(error)}`);
    }
  }
  return Math.max(reservedMs, deadlineMs - clock.bootMs());
}
