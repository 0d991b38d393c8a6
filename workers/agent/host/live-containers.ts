// Finds out from /proc which containers have a process, without the container engine. Engines name a container's cgroup after its id. So no
// process id has to be stored, and a reused one misleads nobody.

import { readdirSync, readFileSync } from "node:fs";

const CONTAINER_ID = /[0-9a-f]{64}/g;
/** Position of `num_threads` among the fields of /proc/PID/stat that follow the program's name. */
const THREADS_FIELD = 17;

/** Ids of the containers that have at least one process. */
export function liveContainers(procDir: string = "/proc"): ReadonlySet<string> {
  const live = new Set<string>();
  for (const pid of readdirSync(procDir)) {
    if (!/^\d+$/.test(pid)) continue;
    const ids = readIfAlive(`${procDir}/${pid}/cgroup`).match(CONTAINER_ID) ?? [];
    if (ids.every((id) => live.has(id)) || hasExited(readIfAlive(`${procDir}/${pid}/stat`))) continue;
    for (const id of ids) live.add(id);
  }
  return live;
}

/** A hanging engine may leave zombies. A process whose first thread has ended looks like one too, but has further threads. */
function hasExited(stat: string): boolean {
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return stat === "" || (fields[0] === "Z" && Number(fields[THREADS_FIELD]) <= 1);
}

function readIfAlive(path: string): string {
  try {
    return readFileSync(path, "latin1");
  } catch {
    // the process ended after the directory was listed
    return "";
  }
}
