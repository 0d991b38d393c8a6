// Sets SELinux labels on the files that davit mounts into containers, so that the containers may read them. Docker can
// set these labels itself, but only for mounts in its older `Binds` form. With that form, Docker would also create an
// empty folder if a secret's file is missing.

import { existsSync } from "node:fs";
import { type HostPathsByTarget, EngineError } from "#ports/container-engine.ts";
import type { RunHostCommand } from "../os/run-command.ts";

/** Returns whether SELinux is enabled and its policy confines containers. */
export function selinuxConfinesContainers(): boolean {
  return existsSync("/sys/fs/selinux/enforce") && existsSync("/usr/share/containers/selinux/contexts");
}

/**
 * Gives the container's configs, secrets, folders and code bundles the label that Docker's mount option `z` sets.
 */
export async function labelForContainers(run: RunHostCommand, hostPaths: HostPathsByTarget): Promise<void> {
  const paths = Object.values(hostPaths);
  if (paths.length > 0) await chcon(run, "-R", "-t", "container_file_t", "-l", "s0", "--", ...paths);
}

/**
 * Labels the agent's binary as a program, because it is the entry point of serverless functions. The binary inherits a
 * library label from its folder, and SELinux refuses such a file as an entry point.
 */
export async function labelAsExecutable(run: RunHostCommand, path: string): Promise<void> {
  await chcon(run, "-t", "bin_t", "--", path);
}

async function chcon(run: RunHostCommand, ...args: readonly string[]): Promise<void> {
  const { exitCode, stderr } = await run(["chcon", ...args]);
  if (exitCode !== 0)
    throw new EngineError("failed", `cannot label the container's files for SELinux: ${stderr.trim()}`);
}
