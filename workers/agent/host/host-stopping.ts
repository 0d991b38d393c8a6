// Checks whether the whole host is shutting down or rebooting, as opposed to only the agent stopping.

import type { RunHostCommand } from "../os/run-command.ts";

/** Timeout for the check. A busy host responds slowly, but systemd kills the agent 15 s after the stop request. */
const TIMEOUT_MS = 10_000;

export async function isHostStopping(run: RunHostCommand): Promise<boolean> {
  const { stdout } = await run(["systemctl", "is-system-running"], { timeoutMs: TIMEOUT_MS });
  return stdout.trim() === "stopping";
}
