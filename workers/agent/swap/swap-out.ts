// Has the kernel move the memory of frozen containers to swap, with cgroup v1 and v2.

import { readTextOrEmpty } from "#disk/read-file.ts";
import { meminfoBytes } from "../host/proc.ts";
import { memoryCgroupOf } from "../host/task-memory.ts";
import { runProgram } from "../volumes/base/program.ts";

/** Resolves with false if the swap has no room for all of them. Rejects if `signal` aborts. */
export async function swapOut(
  root: string,
  containers: readonly { readonly id: string; readonly pid: number }[],
  signal: AbortSignal,
): Promise<boolean> {
  // A page that was still being written at the end of the first round leaves the memory in the second.
  for (const container of [...containers, ...containers]) {
    const folder = memoryCgroupOf(root, container);
    if (folder === undefined) continue;
    const read = (name: string): string => readTextOrEmpty(`${folder}/${name}`);
    const counters = read("memory.stat").matchAll(/^(?:in)?active_anon (\d+)$/gm);
    const ownBytes = counters.reduce((sum, [, bytes]) => sum + Number(bytes), 0);
    if (meminfoBytes(readTextOrEmpty(`${root}/proc/meminfo`), "SwapFree") <= ownBytes) return false;
    // Only cgroup v2 has this file.
    const allBytes = read("memory.current");
    const [file, value] = allBytes === "" ? ["memory.force_empty", "0"] : ["memory.reclaim", allBytes];
    await writeAndReclaim(`${folder}/${file}`, value, signal);
  }
  return true;
}

/**
 * Such a write to a cgroup lasts until the memory is on the disk, and only a signal ends it early. Its result says
 * nothing: cgroup v2 reports an error unless it has freed every byte. That error is EAGAIN, on which `tee` from coreutils
 * 9.2 on would write again for ever.
 */
export async function writeAndReclaim(path: string, value: string, signal?: AbortSignal): Promise<void> {
  await runProgram(["sh", "-c", 'printf %s "$1" >"$2"', "davit-swap-out", value, path], { signal });
}
