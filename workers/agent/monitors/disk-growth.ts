// Decides which folder has filled a disk, and when its task must stop. A folder is compared with its size when the disk
// last had clearly more room. So one that is large, but has not grown for long, is not blamed. Pure.

import type { Capacity } from "../host/resource-pressure.ts";

/** The sizes of some folders, by their keys, and the disk's free space when the measurement began. */
export type DiskSample = { readonly freeBytes: number; readonly sizes: ReadonlyMap<string, number> };

/** `share` is the part of the disk's lost room that all folders together have taken. */
export type GrownFolder = { readonly key: string; readonly bytes: number; readonly share: number };

/** Growth is judged by who has taken the last such part of the disk. */
const WINDOW_FRACTION = 0.02;
/** The folders are measured again when the free space has changed by this part of the disk. */
const STEP_FRACTION = { low: 0.005, roomy: 0.05 } as const;
/** Enough to reach back over the window at the smaller step. */
const MAX_SAMPLES = 8;
/** The least room that is kept for the other tasks. */
const KEPT = { fraction: 0.03, maxBytes: 1024 ** 3 } as const;
/** More is never kept, however fast a task writes, so that a large import can finish. */
const MAX_KEPT_FRACTION = 0.08;
/** The time to measure the folders and to stop a container. */
const STOP_MS = 6_000;

export function isSampleDue(samples: readonly DiskSample[], { free, total }: Capacity, isLow: boolean): boolean {
  const last = samples.at(-1);
  const stepBytes = Math.min(total * STEP_FRACTION[isLow ? "low" : "roomy"], isLow ? KEPT.maxBytes / 4 : Infinity);
  return last === undefined || Math.abs(last.freeBytes - free) >= stepBytes;
}

/** A sample with less room than the new one is from before a clean-up, and says nothing about today's growth. */
export function withSample(samples: readonly DiskSample[], sample: DiskSample): readonly DiskSample[] {
  return [...samples.filter(({ freeBytes }) => freeBytes > sample.freeBytes), sample].slice(-MAX_SAMPLES);
}

/** Returns the folder that has grown most. Without an earlier sample, all folders count as having been empty. */
export function mostGrownFolder(samples: readonly DiskSample[], totalBytes: number): GrownFolder | undefined {
  const last = samples.at(-1);
  if (last === undefined) return undefined;
  const earlier = samples.slice(0, -1);
  const before =
    earlier.findLast(({ freeBytes }) => freeBytes - last.freeBytes >= totalBytes * WINDOW_FRACTION) ?? earlier[0];
  const grown = [...last.sizes]
    .map(([key, bytes]) => ({ key, bytes, growth: bytes - (before?.sizes.get(key) ?? 0) }))
    .filter(({ growth }) => growth > 0)
    .toSorted((a, b) => b.growth - a.growth);
  const [first] = grown;
  if (first === undefined) return undefined;
  const lostBytes = (before?.freeBytes ?? totalBytes) - last.freeBytes;
  return { key: first.key, bytes: first.bytes, share: grown.reduce((sum, { growth }) => sum + growth, 0) / lostBytes };
}

/** Returns the free space below which the disk is about to be full, if it loses `bytesPerMs`. */
export function keptDiskBytes(totalBytes: number, bytesPerMs: number): number {
  const atLeast = Math.min(totalBytes * KEPT.fraction, KEPT.maxBytes);
  return Math.min(totalBytes * MAX_KEPT_FRACTION, Math.max(atLeast, bytesPerMs * STOP_MS));
}
