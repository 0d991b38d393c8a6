// Makes the binaries of a host's coordinator and agent one file with two names, if they are the same build. The two
// processes then share the pages of their code. Whichever is about to start gets the link, so the other one is not
// touched. Installations replace a binary by renaming, and so an upgrade of one name leaves the other alone.

import type { HostCommands } from "#ports/host-shell.ts";
import { AGENT_BINARY, DEBIAN_BINARY_PATH, FALLBACK_BINARY, INSTALLED_BINARY } from "../base/paths.ts";
import { scriptArgv } from "../base/script.ts";
import shareScript from "./share-binary.sh" with { type: "text" };

/** A coordinator in another place keeps its own file: a later `chown -R` there would give away what root runs. */
const SHARED_COORDINATOR_BINARIES: readonly string[] = [INSTALLED_BINARY, FALLBACK_BINARY, DEBIAN_BINARY_PATH];

/** The script compares two files of 140 MB, which is slow on a busy host. */
const SHARE_TIMEOUT_MS = 180_000;

/**
 * Call this before the agent starts. Returns true if its file was replaced, so that a running agent needs a restart.
 * `coordinatorBinary` is empty on a host without a coordinator.
 */
export async function shareAgentBinary(shell: HostCommands, coordinatorBinary: string): Promise<boolean> {
  if (!SHARED_COORDINATOR_BINARIES.includes(coordinatorBinary)) return false;
  // In `davit upgrade --back`, the agent returns to the previous build before the coordinator does.
  return await linkToSameBuild(shell, AGENT_BINARY, [coordinatorBinary, `${coordinatorBinary}.previous`]);
}

/** Call this before the coordinator starts. */
export async function shareCoordinatorBinary(shell: HostCommands, coordinatorBinary: string): Promise<void> {
  if (SHARED_COORDINATOR_BINARIES.includes(coordinatorBinary))
    await linkToSameBuild(shell, coordinatorBinary, [AGENT_BINARY]);
}

/** Returns true if `path` was replaced. A failure of the script is no error, because a copy works too. */
async function linkToSameBuild(shell: HostCommands, path: string, others: readonly string[]): Promise<boolean> {
  const argv = scriptArgv("davit-share", shareScript, path, ...others);
  const { stdout } = await shell.exec(argv, { root: true, timeoutMs: SHARE_TIMEOUT_MS });
  return stdout.trim() === "linked";
}
