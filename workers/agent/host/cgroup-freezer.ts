// Finds and writes the file that freezes and thaws a container's cgroup, with cgroup v1 and v2.

import { readFileSync, writeFileSync } from "node:fs";
import { parseCgroups } from "./usage.ts";

/** `root` is the directory that contains /proc and /sys. Throws if the process has ended or has no such cgroup. */
export function freezerPathOf(root: string, containerId: string, pid: number): string {
  const cgroups = parseCgroups(readFileSync(`${root}/proc/${pid}/cgroup`, "utf8"), containerId);
  const [v1, v2] = [cgroups.get("freezer"), cgroups.get("")];
  if (v1 === undefined && v2 === undefined) throw new Error("its container has no cgroup with a freezer");
  return `${root}/sys/fs/cgroup/${v1 === undefined ? `${v2}/cgroup.freeze` : `${v1}/freezer.state`}`;
}

export function writeFreezer(path: string, isFrozen: boolean): void {
  const [frozen, thawed] = path.endsWith("cgroup.freeze") ? ["1", "0"] : ["FROZEN", "THAWED"];
  writeFileSync(path, isFrozen ? frozen : thawed);
}
