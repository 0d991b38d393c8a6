// Finds the containers that have a process, by reading /proc instead of querying the container engine. A container's
// cgroup name contains its ID. No process IDs are stored, so PID reuse cannot cause a wrong result.

import { readdirSync } from "node:fs";
import { readTextOrEmpty } from "#disk/read-file.ts";

const CONTAINER_ID_PATTERN = /[0-9a-f]{64}/g;
/** Position of `num_threads` among the fields of /proc/PID/stat that follow the program's name. */
const THREAD_COUNT_FIELD_INDEX = 17;

/** Returns the IDs of the containers that have at least one process. */
export function liveContainers(procDir: string = "/proc"): ReadonlySet<string> {
  const liveIds = new Set<string>();
  for (const pid of readdirSync(procDir)) {
    if (!/^\d+$/.test(pid)) continue;
    const ids = readIfAlive(`${procDir}/${pid}/cgroup`).match(CONTAINER_ID_PATTERN) ?? [];
    if (ids.every((id) => liveIds.has(id)) || !isProcessAlive(Number(pid), procDir)) continue;
    for (const id of ids) liveIds.add(id);
  }
  return liveIds;
}

export function isProcessAlive(pid: number, procDir: string = "/proc"): boolean {
  return !hasExited(readIfAlive(`${procDir}/${pid}/stat`));
}

/**
 * True if the process is gone or is a zombie, which a hung engine may leave behind. A process also shows as a zombie if
 * only its main thread has exited, so the thread count is checked too.
 */
function hasExited(stat: string): boolean {
  const fields = statFieldsOf(stat);
  return stat === "" || (fields[0] === "Z" && Number(fields[THREAD_COUNT_FIELD_INDEX]) <= 1);
}

/** Returns the fields of /proc/PID/stat that follow the program's name, which can contain any character. */
export function statFieldsOf(stat: string): readonly string[] {
  return stat.slice(stat.lastIndexOf(")") + 2).split(" ");
}

function readIfAlive(path: string): string {
  // the process may have ended after the directory was listed
  return readTextOrEmpty(path, "latin1");
}
