// Gives the agent, the coordinator and their SSH connection priority over containers for CPU, disk and memory, so that
// a busy host still sends heartbeats. The settings are systemd drop-ins. The agent writes them at each start, because
// one file name contains the ID of the host's `davit` user. With cgroup v1, only the CPU and disk settings take effect.

import { chmod, mkdir, readFile } from "node:fs/promises";
import { replaceFile } from "#disk/replace-file.ts";
import { WIREGUARD_UNIT_NAME } from "../network/mesh/wireguard-unit.ts";
import { type RunHostCommand, runOrThrow } from "../os/run-command.ts";

/** The file name of each drop-in. It must match the name in src/ssh/base/paths.ts, by which `node rm` deletes them. */
const PRIORITY_FILE = "10-davit-priority.conf";

/**
 * The CPU and disk weights for davit's units. Each container has the weight 100, so the CPU weight must exceed that of
 * dozens of busy containers together. Backups, copies of volumes and searches in logs do not get these weights, because
 * they run outside the agent's systemd unit (see low-priority.ts). The disk weight takes effect only with the I/O
 * scheduler BFQ or with `io.cost`.
 */
const WEIGHTS = "CPUWeight=10000\nIOWeight=500";
/**
 * The CPU weight of Docker and containerd. With the default of 100, a busy agent on a slow host leaves both only a
 * hundredth of the CPU time. Docker then misses the agent's pings, and the node's tasks are replaced.
 */
const ENGINE_WEIGHT = "CPUWeight=1000";

/**
 * Returns the drop-in's settings for each unit. `userId` is the numeric ID of the user `davit`, which the coordinator
 * uses to log in.
 */
function prioritySettings(userId: string): Readonly<Record<string, string>> {
  const sshServer = `[Service]\n${WEIGHTS}\nMemoryLow=16M`;
  return {
    "davit-agent.service": `[Service]\n${WEIGHTS}\nMemoryLow=128M`,
    // Unit files from earlier versions lack StartLimitIntervalSec and OOMScoreAdjust, and an upgrade does not rewrite
    // them.
    "davit.service": `[Unit]\nStartLimitIntervalSec=0\n[Service]\nOOMScoreAdjust=-800\n${WEIGHTS}\nMemoryLow=192M`,
    // If wireguard-go had to wait for a busy agent, the other nodes would take this node's tasks for unreachable.
    [WIREGUARD_UNIT_NAME]: `[Service]\n${WEIGHTS}`,
    "docker.service": `[Service]\n${ENGINE_WEIGHT}`,
    "containerd.service": `[Service]\n${ENGINE_WEIGHT}`,
    "ssh.service": sshServer,
    "sshd.service": sshServer,
    [`user-${userId}.slice`]: `[Slice]\n${WEIGHTS}\nMemoryLow=32M`,
    // The kernel protects a unit's memory only up to the protection of its parent.
    "system.slice": "[Slice]\nMemoryLow=336M",
    "user.slice": "[Slice]\nMemoryLow=32M",
  };
}

/** Writes the drop-ins that differ, and applies them to the running units. */
export async function applyPriorities(run: RunHostCommand, unitDirectory: string): Promise<void> {
  const action = "set davit's priority";
  const userId = (await runOrThrow(run, action, ["id", "-u", "davit"])).trim();
  let hasChanged = false;
  for (const [unit, settings] of Object.entries(prioritySettings(userId))) {
    const path = `${unitDirectory}/${unit}.d/${PRIORITY_FILE}`;
    const text = `# Written by davit. To override a setting, run: systemctl edit ${unit}\n${settings}\n`;
    if ((await readFile(path, "utf8").catch(() => "")) === text) continue;
    await mkdir(`${unitDirectory}/${unit}.d`, { recursive: true });
    // The agent's umask would hide the file from `systemctl cat` for other users.
    await chmod(`${unitDirectory}/${unit}.d`, 0o755);
    await replaceFile(path, text, { mode: 0o644 });
    hasChanged = true;
  }
  if (hasChanged) await runOrThrow(run, action, ["systemctl", "daemon-reload"], { timeoutMs: 60_000 });
}
