// Reads the memory of the host and of its containers from /proc and cgroup v1 or v2, and kills a container's processes.
// Nothing here starts a program or asks Docker, because a host that lacks memory is too slow for both.

import { writeFileSync } from "node:fs";
import { tryRead, readTextOrEmpty } from "#disk/read-file.ts";
import type { EngineContainer } from "#ports/container-engine.ts";
import { meminfoBytes } from "./proc.ts";
import { parseCgroups } from "./usage.ts";

/** Swap counts for `availableBytes` and `usedBytes`, because a host does not run out of memory before it is full too. */
export type HostMemory = { readonly totalBytes: number; readonly availableBytes: number; readonly usedBytes: number };

type Container = Pick<EngineContainer, "id" | "pid">;

export interface MemoryReader {
  readHost(): HostMemory;
  /** For how long no program could work for lack of memory, since the boot. 0 if the kernel does not count that. */
  readStalledMs(): number;
  /** The memory that the kernel cannot take back, so without cached files. Undefined if the container has ended. */
  readContainer(container: Container): number | undefined;
  /** The names of the container's first processes. */
  programsOf(container: Container): readonly string[];
  /** Sets `oom_score_adj` of all its processes. Their later children inherit it. */
  setOomScore(container: Container, score: number): void;
  kill(container: Container): void;
}

/** A server is among the first processes, also behind an init program or a script. */
const MAX_NAMED_PROCESSES = 32;

/** `root` is the directory that contains /proc and /sys. */
export function createMemoryReader(root: string, kill: (pid: number) => void): MemoryReader {
  const cgroupOf = ({ id, pid }: Container): string | undefined => {
    const groups = parseCgroups(pid === undefined ? "" : readTextOrEmpty(`${root}/proc/${pid}/cgroup`), id);
    const group = groups.get("memory") ?? groups.get("");
    return group && `${root}/sys/fs/cgroup/${group}`;
  };
  const processesOf = (container: Container): readonly number[] => {
    const cgroup = cgroupOf(container);
    if (cgroup === undefined || container.pid === undefined) return [];
    // An init system in the container has moved the first process to a subgroup.
    const listed = readTextOrEmpty(`${cgroup}/cgroup.procs`).split("\n").map(Number);
    return [...new Set([container.pid, ...listed.filter((pid) => pid > 0)])];
  };
  return {
    readHost() {
      const meminfo = readTextOrEmpty(`${root}/proc/meminfo`);
      const totalBytes = meminfoBytes(meminfo, "MemTotal");
      const availableBytes = meminfoBytes(meminfo, "MemAvailable") + meminfoBytes(meminfo, "SwapFree");
      return {
        totalBytes,
        availableBytes,
        usedBytes: totalBytes + meminfoBytes(meminfo, "SwapTotal") - availableBytes,
      };
    },
    readStalledMs: () =>
      Number(/^full .*total=(\d+)/m.exec(readTextOrEmpty(`${root}/proc/pressure/memory`))?.[1] ?? 0) / 1_000,
    readContainer(container) {
      const cgroup = cgroupOf(container);
      if (cgroup === undefined) return undefined;
      const stat = readTextOrEmpty(`${cgroup}/memory.stat`);
      const counters = stat.matchAll(
        /^total_rss /m.test(stat) ? /^total_(?:rss|shmem|swap) (\d+)$/gm : /^(?:anon|shmem) (\d+)$/gm,
      );
      return counters.reduce(
        (sum, [, bytes]) => sum + Number(bytes),
        Number(readTextOrEmpty(`${cgroup}/memory.swap.current`)),
      );
    },
    programsOf: (container) =>
      processesOf(container)
        .slice(0, MAX_NAMED_PROCESSES)
        .map((pid) => readTextOrEmpty(`${root}/proc/${pid}/comm`).trim()),
    setOomScore(container, score) {
      for (const pid of processesOf(container))
        tryRead(() => writeFileSync(`${root}/proc/${pid}/oom_score_adj`, String(score)));
    },
    kill(container) {
      // A process may have ended by itself meanwhile.
      for (const pid of processesOf(container)) tryRead(() => kill(pid));
    },
  };
}
