// Reads which files the coordinator and the agent of a lab host run.

import { AGENT_BINARY, INSTALLED_BINARY } from "#ssh/base/paths.ts";
import type { Lab } from "./lab.ts";

const BINARIES = { davit: INSTALLED_BINARY, "davit-agent": AGENT_BINARY } as const;

type Unit = keyof typeof BINARIES;

async function processOf(lab: Lab, host: string, unit: Unit): Promise<{ readonly pid: string; readonly file: string }> {
  const pid = await lab.on(host, `systemctl show -P MainPID ${unit}`);
  return { pid, file: await lab.on(host, `stat -L -c %d:%i /proc/${pid}/exe`) };
}

/** True if the processes of the coordinator and the agent run the same inode. */
export async function runsOneFile(lab: Lab, host: string): Promise<boolean> {
  const [coordinator, agent] = await Promise.all([processOf(lab, host, "davit"), processOf(lab, host, "davit-agent")]);
  return coordinator.file === agent.file;
}

/** Describes a unit's process and its installed binary, so that any change of either shows. */
export async function processAndBinaryOf(lab: Lab, host: string, unit: Unit): Promise<readonly string[]> {
  const { pid, file } = await processOf(lab, host, unit);
  return [pid, file, await lab.on(host, `stat -c '%i %A %U %y' ${BINARIES[unit]} && sha256sum ${BINARIES[unit]}`)];
}
