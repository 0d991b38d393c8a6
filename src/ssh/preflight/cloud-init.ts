// Waits for cloud-init on a host that was just rented. Its SSH server answers early, while cloud-init may still install
// Docker or turn a firewall on. Facts that are collected before its end would be wrong.

import type { HostCommands } from "#ports/host-shell.ts";
import { scriptArgv } from "../base/script.ts";
import { isLoopback } from "../base/target.ts";
import waitScript from "./wait-for-cloud-init.sh" with { type: "text" };

/** Enough for an upgrade of all packages. Two stages run after the start of the SSH server. */
const MAX_STAGE_MINUTES = 5;
const TIMEOUT_MS = (2 * MAX_STAGE_MINUTES + 1) * 60_000;

/** Calls `onWait` repeatedly while it waits. */
export async function waitForCloudInit(
  shell: HostCommands,
  host: string,
  onWait: (message: string) => void,
  folder = "/run/cloud-init",
): Promise<void> {
  // A host that adds itself may be doing so from cloud-init.
  if (isLoopback(host)) return;
  await shell.exec(scriptArgv("davit-cloud-init", waitScript, folder, String(MAX_STAGE_MINUTES)), {
    timeoutMs: TIMEOUT_MS,
    onOutput: (text) => {
      if (text.includes("waiting")) onWait("waiting for cloud-init, which is still setting up the host");
    },
  });
}
