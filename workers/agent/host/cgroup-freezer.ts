// Finds, writes and reads the file that freezes and thaws a container's cgroup, with cgroup v1 and v2.

import { readFileSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { isMissingFileError } from "#disk/read-file.ts";
import type { Clock } from "#ports/clock.ts";
import { parseCgroups } from "./usage.ts";

const POLL_MS = 2;
/** cgroup v1 can get stuck while new processes appear. As in runc, it is then thawed for a moment. */
const POLLS_PER_THAW = 50;

/** `root` is the directory that contains /proc and /sys. Throws if the process has ended or has no such cgroup. */
export function freezerPathOf(root: string, containerId: string, pid: number): string {
  const cgroups = parseCgroups(readFileSync(`${root}/proc/${pid}/cgroup`, "utf8"), containerId);
  const [v1, v2] = [cgroups.get("freezer"), cgroups.get("")];
  if (v1 === undefined && v2 === undefined) throw new Error("its container has no cgroup with a freezer");
  return `${root}/sys/fs/cgroup/${v1 === undefined ? `${v2}/cgroup.freeze` : `${v1}/freezer.state`}`;
}

function isV2(path: string): boolean {
  return path.endsWith("cgroup.freeze");
}

export function freezerValue(path: string, isFrozen: boolean): string {
  const [frozen, thawed] = isV2(path) ? ["1", "0"] : ["FROZEN", "THAWED"];
  return isFrozen ? frozen : thawed;
}

export function writeFreezer(path: string, isFrozen: boolean): void {
  writeFileSync(path, freezerValue(path, isFrozen));
}

/** Resolves when all processes stand still, which a write to a slow disk delays. Freezes nothing once `signal` aborts. */
export async function freezeAndWait(clock: Pick<Clock, "sleep">, path: string, signal: AbortSignal): Promise<void> {
  const statePath = isV2(path) ? `${dirname(path)}/cgroup.events` : path;
  for (let poll = 1; !signal.aborted; poll++) {
    writeFreezer(path, isV2(path) || poll % POLLS_PER_THAW !== 0);
    if (/^(FROZEN|frozen 1)$/m.test(readFileSync(statePath, "utf8"))) return;
    await clock.sleep(POLL_MS);
  }
}

export type ThawResult = "was_frozen" | "was_not_frozen" | "failed";

/** A backup may pause a stack that sleeps. Neither the end of the pause nor a wake alone must let it run. */
const holds = new Set<{ readonly path: string }>();

/** Call it before a cgroup is frozen. The result ends this hold, and thaws the cgroup unless it has another. */
export function holdFrozen(path: string): () => ThawResult {
  const hold = { path };
  holds.add(hold);
  return () => {
    holds.delete(hold);
    return thaw(path);
  };
}

/** Leaves a cgroup frozen that is held. Never throws, so that other cgroups are thawed too. */
export function thaw(path: string): ThawResult {
  try {
    const wasFrozen = readFileSync(path, "utf8").trim() !== freezerValue(path, false);
    if (!holds.values().some((hold) => hold.path === path)) writeFreezer(path, false);
    return wasFrozen ? "was_frozen" : "was_not_frozen";
  } catch (error) {
    return isMissingFileError(error) ? "was_not_frozen" : "failed";
  }
}
