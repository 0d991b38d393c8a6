// Gives this machine swap, empties its disk cache, and reads a stack's memory. Lab hosts share the machine's kernel, so
// only the benchmark and the release's tests may use this.

import { existsSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Lab } from "../harness/lab.ts";
import { runCommand, runOrThrow } from "../harness/run-command.ts";
import type { Site } from "./sites.ts";

const SWAP_OFF_TIMEOUT_MS = 300_000;

/** Also removes the swap that a killed run has left. */
export async function addSwap(lab: Lab): Promise<AsyncDisposable> {
  const path = join(lab.directory, "swap");
  const remove = async (): Promise<void> => {
    if (existsSync(path)) await runCommand(["swapoff", path], { timeoutMs: SWAP_OFF_TIMEOUT_MS });
    rmSync(path, { force: true });
  };
  await remove();
  writeFileSync(path, "", { mode: 0o600 });
  await runOrThrow(["fallocate", "--length", "4G", path]);
  await runOrThrow(["mkswap", path]);
  await runOrThrow(["swapon", path]);
  return { [Symbol.asyncDispose]: remove };
}

export async function dropDiskCache(): Promise<void> {
  await runOrThrow(["sync"]);
  writeFileSync("/proc/sys/vm/drop_caches", "3");
}

/** Returns the memory of the stack's programs that is in RAM, without cached files. */
export async function ownMemoryBytes(site: Site): Promise<number> {
  const counters = (await site.readCgroups(["memory.stat"]))
    .join("")
    .matchAll(/^(?:(?:in)?active_anon|unevictable) (\d+)$/gm);
  return counters.reduce((sum, [, bytes]) => sum + Number(bytes), 0);
}
