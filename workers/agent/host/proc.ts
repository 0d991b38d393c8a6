// Reads the host's boot id, memory usage, CPU time and disk space from the kernel. The reads are small, and nothing is
// cached.

import { accessSync, constants, readFileSync, statfsSync } from "node:fs";
import type { Capacity, FileSystemUsage, HostResources } from "./resource-pressure.ts";

export function readBootId(): string {
  return readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim();
}

/** Returns MemTotal − MemAvailable: the memory that is in use and cannot be reclaimed. */
export function memoryUsedBytes(meminfo: string = readFileSync("/proc/meminfo", "utf8")): number {
  const { free, total } = memoryCapacity(meminfo);
  return total - free;
}

function memoryCapacity(meminfo: string): Capacity {
  return { free: meminfoBytes(meminfo, "MemAvailable"), total: meminfoBytes(meminfo, "MemTotal") };
}

export function meminfoBytes(meminfo: string, name: string): number {
  return Number(new RegExp(`^${name}:\\s+(\\d+)`, "m").exec(meminfo)?.[1] ?? 0) * 1024;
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
export function cpuBusyFraction(before: CpuTimes, after: CpuTimes): number {
  const total = after.total - before.total;
  return total <= 0 ? 0 : Math.min(1, Math.max(0, (after.busy - before.busy) / total));
}

/** Returns the free and total bytes of the file system that contains the path. */
export function diskBytes(path: string): { readonly free: number; readonly total: number } {
  const stat = statfsSync(path);
  return { free: stat.bavail * stat.bsize, total: stat.blocks * stat.bsize };
}

/** Reads the available memory, and the usage of the file systems that contain these paths. */
export function readHostResources(paths: readonly string[]): HostResources {
  return {
    fileSystems: paths.flatMap(fileSystemUsage),
    memoryBytes: memoryCapacity(readFileSync("/proc/meminfo", "utf8")),
  };
}

function fileSystemUsage(path: string): readonly FileSystemUsage[] {
  try {
    const { bavail, blocks, bsize, ffree, files } = statfsSync(path);
    return [
      {
        path,
        bytes: { free: bavail * bsize, total: blocks * bsize },
        inodes: { free: ffree, total: files },
        isReadOnly: isReadOnly(path),
      },
    ];
  } catch {
    // Docker's data directory may have been moved or unmounted since Docker reported its path.
    return [];
  }
}

/** Whether the path is on a read-only file system. The kernel makes a file system read-only after disk errors. */
function isReadOnly(path: string): boolean {
  try {
    accessSync(path, constants.W_OK);
    return false;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "EROFS";
  }
}
