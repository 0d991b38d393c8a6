// Measures the disk space that a folder occupies and the free space of its file system.

import { statfs } from "node:fs/promises";
import type { DiskSpace } from "#core/protocol/volume-transfer-calls.ts";
import { programError, runProgram } from "./program.ts";

/**
 * The share of a disk that is left free when data is copied to it, so that running services can still write. This
 * reserve is capped at `MAX_RESERVE_BYTES`.
 */
const RESERVE_SHARE = 0.05;
const MAX_RESERVE_BYTES = 512 * 1024 * 1024;
const RESERVE_INODES = 100;

/**
 * Returns the space that a copy may use on the file system of `path`: the free space minus a reserve. `freed` is the
 * space of files that would be deleted first.
 */
export async function availableSpace(path: string, freed: DiskSpace = { bytes: 0, inodes: 0 }): Promise<DiskSpace> {
  const { bsize, blocks, bavail, files, ffree } = await statfs(path);
  return {
    bytes: Math.max(0, bavail * bsize + freed.bytes - reserveBytesOf(blocks * bsize)),
    // File systems without an inode limit, such as Btrfs, report 0 inodes.
    inodes: files === 0 ? Number.MAX_SAFE_INTEGER : Math.max(0, ffree + freed.inodes - RESERVE_INODES),
  };
}

/** Whether only the reserve is left. False for a file system that reports no size, as some network drives do. */
export async function isAtReserve(path: string): Promise<boolean> {
  const { bsize, blocks, bavail } = await statfs(path);
  return bavail * bsize < reserveBytesOf(blocks * bsize);
}

function reserveBytesOf(diskBytes: number): number {
  return Math.min(MAX_RESERVE_BYTES, Math.ceil(diskBytes * RESERVE_SHARE));
}

/** Returns the space that a folder occupies. Holes in sparse files do not count, and hard links count once. */
export async function usedSpace(path: string, signal?: AbortSignal): Promise<DiskSpace> {
  const [bytes, inodes] = await Promise.all([usedBytes(path, signal), du("--inodes", path, signal)]);
  return { bytes, inodes };
}

export function usedBytes(path: string, signal?: AbortSignal): Promise<number> {
  return du("--block-size=1", path, signal);
}

async function du(unit: string, path: string, signal: AbortSignal | undefined): Promise<number> {
  let text = "";
  const result = await runProgram(["du", "--summarize", unit, "--", path], {
    signal,
    output: (bytes) => void (text += Buffer.from(bytes).toString()),
  });
  // The exit code is ignored: `du` fails if a file is deleted while it runs, but it still prints the total.
  if (!/^\d+\t/.test(text)) throw programError(`cannot measure ${path}`, result);
  return Number.parseInt(text, 10);
}
