// Reads the memory of the host and of its containers from /proc and cgroup v1 or v2, and kills a container's processes.
// Nothing here starts a program or asks Docker, because a host that lacks memory is too slow for both.

import { writeFileSync } from "node:fs";
import { tryRead, readTextOrEmpty } from "#disk/read-file.ts";
import type { EngineContainer } from "#ports/container-engine.ts";
import { freezerPathOf, freezerValue } from "./cgroup-freezer.ts";
import { meminfoBytes } from "./proc.ts";
import { freeBytesOf, readSwapAreas } from "./swap-areas.ts";
import { parseCgroups } from "./usage.ts";

export type HostMemory = {
  readonly totalBytes: number;
  /** Includes the host's own free swap, because a host does not run out of memory before that is full too. */
  readonly availableBytes: number;
  /** In memory and in any swap. A page that is in both counts once. */
  readonly usedBytes: number;
  /** Only the tasks of stacks that sleep may use davit's swap. */
  readonly freeSwapBytes: { readonly own: number; readonly davit: number };
};

/** The memory that the kernel cannot drop, so without cached files. A page that is also in swap counts as resident. */
export type ContainerMemory = { readonly residentBytes: number; readonly swappedBytes: number };

type Container = Pick<EngineContainer, "id" | "pid">;

export interface MemoryReader {
  readHost(): HostMemory;
  /** For how long no program could work for lack of memory, since the boot. 0 if the kernel does not count that. */
  readStalledMs(): number;
  /** Undefined if the container has ended. */
  readContainer(container: Container): ContainerMemory | undefined;
  isFrozen(container: Container): boolean;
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
  const processesOf = (container: Container): readonly number[] => {
    const cgroup = memoryCgroupOf(root, container);
    if (cgroup === undefined || container.pid === undefined) return [];
    // An init system in the container has moved the first process to a subgroup.
    const listed = readTextOrEmpty(`${cgroup}/cgroup.procs`).split("\n").map(Number);
    return [...new Set([container.pid, ...listed.filter((pid) => pid > 0)])];
  };
  return {
    readHost: () => readHostMemory(root),
    readStalledMs: () =>
      Number(/^full .*total=(\d+)/m.exec(readTextOrEmpty(`${root}/proc/pressure/memory`))?.[1] ?? 0) / 1_000,
    readContainer(container) {
      const cgroup = memoryCgroupOf(root, container);
      if (cgroup === undefined) return undefined;
      const { residentBytes, swappedBytes } = readCgroupMemory(cgroup);
      return { residentBytes, swappedBytes: swappedBytes ?? swappedBytesOf(root, processesOf(container)) };
    },
    isFrozen({ id, pid = 0 }) {
      const path = tryRead(() => freezerPathOf(root, id, pid));
      return path !== undefined && readTextOrEmpty(path).trim() === freezerValue(path, true);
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

/** Returns the folder of the container's memory cgroup, or undefined if the container has ended. */
export function memoryCgroupOf(root: string, { id, pid }: Container): string | undefined {
  const groups = parseCgroups(pid === undefined ? "" : readTextOrEmpty(`${root}/proc/${pid}/cgroup`), id);
  const group = groups.get("memory") ?? groups.get("");
  return group && `${root}/sys/fs/cgroup/${group}`;
}

function readHostMemory(root: string): HostMemory {
  const meminfo = readTextOrEmpty(`${root}/proc/meminfo`);
  const bytesOf = (name: string): number => meminfoBytes(meminfo, name);
  const pieces = bytesOf("SwapTotal") === 0 ? [] : readSwapAreas(root).filter(({ piece }) => piece !== undefined);
  // A page keeps its place in swap when it is read back, so it can leave the memory again without taking another.
  const free = bytesOf("SwapFree") + bytesOf("SwapCached");
  const davit = pieces.length === 0 ? 0 : Math.min(free, freeBytesOf(pieces) + bytesOf("SwapCached"));
  return {
    totalBytes: bytesOf("MemTotal"),
    availableBytes: bytesOf("MemAvailable") + free - davit,
    usedBytes: bytesOf("MemTotal") - bytesOf("MemAvailable") + bytesOf("SwapTotal") - free,
    freeSwapBytes: { own: free - davit, davit },
  };
}

/** `swappedBytes` is undefined if the kernel does not count swap by cgroup. */
function readCgroupMemory(cgroup: string): { residentBytes: number; swappedBytes: number | undefined } {
  const lines = readTextOrEmpty(`${cgroup}/memory.stat`).matchAll(/^(\w+) (\d+)$/gm);
  const stat = new Map(lines.map(([, name, bytes]) => [name, Number(bytes)]));
  const isV1 = stat.has("total_rss");
  const bytesOf = (name: string): number => stat.get(isV1 ? `total_${name}` : name) ?? 0;
  // The first sum lacks the pages on their way to or from swap, and the second lacks locked pages.
  const residentBytes = Math.max(
    bytesOf(isV1 ? "rss" : "anon") + bytesOf("shmem"),
    bytesOf("active_anon") + bytesOf("inactive_anon"),
  );
  if (isV1) return { residentBytes, swappedBytes: stat.get("total_swap") };
  // Unlike v1, this counter includes the pages that are in memory too.
  const swap = readTextOrEmpty(`${cgroup}/memory.swap.current`);
  return { residentBytes, swappedBytes: swap === "" ? undefined : Math.max(0, Number(swap) - bytesOf("swapcached")) };
}

function swappedBytesOf(root: string, pids: readonly number[]): number {
  return pids.reduce((sum, pid) => sum + meminfoBytes(readTextOrEmpty(`${root}/proc/${pid}/status`), "VmSwap"), 0);
}
