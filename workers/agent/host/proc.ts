// Reads the host's boot id, memory usage, CPU time and disk space from the kernel. The reads are small, and nothing is
// cached.

import { readFileSync, statfsSync } from "node:fs";

export function readBootId(): string {
  return readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim();
}

/** Returns MemTotal − MemAvailable: the memory that is in use and cannot be reclaimed. */
export function memoryUsedBytes(meminfo: string = readFileSync("/proc/meminfo", "utf8")): number {
  const kib = (name: string): number => Number(new RegExp(`^${name}:\\s+(\\d+)`, "m").exec(meminfo)?.[1] ?? 0);
  return (kib("MemTotal") - kib("MemAvailable")) * 1024;
}

export type CpuTimes = { readonly busy: number; readonly total: number };

/** Returns the clock ticks since boot, summed over all CPUs. */
export function cpuTimes(stat: string = readFileSync("/proc/stat", "utf8")): CpuTimes {
  const ticks = (stat.split("\n")[0] ?? "").trim().split(/\s+/).slice(1, 9).map(Number);
  const total = ticks.reduce((sum, part) => sum + part, 0);
  const idle = (ticks[3] ?? 0) + (ticks[4] ?? 0);
  return { busy: total - idle, total };
}

/** Returns the busy fraction of all CPUs between two readings, 0–1. */
export function cpuFraction(before: CpuTimes, after: CpuTimes): number {
  const total = after.total - before.total;
  return total <= 0 ? 0 : Math.min(1, Math.max(0, (after.busy - before.busy) / total));
}

/** Returns the free and total bytes of the file system that contains the path. */
export function diskBytes(path: string): { readonly free: number; readonly total: number } {
  const stat = statfsSync(path);
  return { free: stat.bavail * stat.bsize, total: stat.blocks * stat.bsize };
}
