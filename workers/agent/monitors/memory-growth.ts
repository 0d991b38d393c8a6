// Decides when a host's memory is about to run out, and which task is ended then. The kernel would end the largest
// process, which is usually the database, and only after the host has stalled for a while. Pure.

import type { HostMemory } from "../host/task-memory.ts";

/** The lowest use of one run of a container, in the present and in the previous half of a day. */
export type Baseline = { readonly sinceMs: number; readonly lowestBytes: number; readonly earlierBytes: number };

export type MemoryUser = {
  /** In memory and in swap, so that a wake is no growth. */
  readonly bytes: number;
  /** What its end would give to other tasks. */
  readonly freedBytes: number;
  /** Absent while the task is starting. */
  readonly baseline: Baseline | undefined;
  /** A task may use its reservation, so growth up to it does not count. */
  readonly reservedBytes: number;
  readonly isDatabase: boolean;
};

/** `critical` also justifies ending a database. */
export type MemoryLevel = "roomy" | "short" | "critical";

const BASELINE_MS = 12 * 3_600_000;
/** What a program takes in its first moments is its size, and no growth, unless memory is scarce already. */
export const START_MS = 30_000;
const SHORT = { fraction: 0.05, maxBytes: 256 * 1024 ** 2 } as const;
/** The kernel counts the code of running programs as available, so a host can stall with this much left. */
const STALL = { fraction: 0.15, maxBytes: 1024 ** 3 } as const;
/** The part of the time in which no program could work for lack of memory. Dropping cached files takes less. */
const MIN_STALLED_FRACTION = 0.5;
/** Ending a task that has grown less would not help for long. */
const MIN_GROWTH = { fraction: 0.03, maxBytes: 128 * 1024 ** 2 } as const;

function partOf(
  totalBytes: number,
  { fraction, maxBytes }: { readonly fraction: number; readonly maxBytes: number },
): number {
  return Math.min(totalBytes * fraction, maxBytes);
}

/** Whether the host may stall. */
export function isScarce({ availableBytes, totalBytes }: HostMemory): boolean {
  return availableBytes < partOf(totalBytes, STALL);
}

/** davit's swap helps other tasks only as far as the tasks that may use it can still make room. */
export function withDavitSwap(memory: HostMemory, residentBytes: number): HostMemory {
  return { ...memory, availableBytes: memory.availableBytes + Math.min(memory.freeSwapBytes.davit, residentBytes) };
}

/** Returns how much can still be taken before memory is short. */
export function memoryRoomBytes({ availableBytes, totalBytes }: HostMemory): number {
  return availableBytes - partOf(totalBytes, SHORT);
}

/** While memory is scarce, the tasks are read again whenever this much more is taken. */
export function memoryStepBytes({ totalBytes }: HostMemory): number {
  return partOf(totalBytes, MIN_GROWTH) / 3;
}

export function memoryLevel(memory: HostMemory, stalledFraction: number): MemoryLevel {
  const shortBytes = partOf(memory.totalBytes, SHORT);
  const isStalled = isScarce(memory) && stalledFraction >= MIN_STALLED_FRACTION;
  if (memory.availableBytes < shortBytes / 2 || (isStalled && memory.availableBytes < shortBytes)) return "critical";
  return isStalled || memory.availableBytes < shortBytes ? "short" : "roomy";
}

export function withUse(baseline: Baseline | undefined, bytes: number, nowMs: number): Baseline {
  if (baseline === undefined || nowMs - baseline.sinceMs >= BASELINE_MS)
    return { sinceMs: nowMs, lowestBytes: bytes, earlierBytes: baseline?.lowestBytes ?? bytes };
  return { ...baseline, lowestBytes: Math.min(baseline.lowestBytes, bytes) };
}

export function growthOver(baseline: Baseline | undefined, bytes: number): number {
  return baseline === undefined ? 0 : bytes - Math.min(baseline.lowestBytes, baseline.earlierBytes);
}

/**
 * Returns the task that has grown most, a database last. Returns undefined if none has grown much, or if programs outside
 * davit have grown more than twice as much.
 */
export function mostGrownUser<User extends MemoryUser>(
  users: readonly User[],
  totalBytes: number,
  outsideGrowthBytes: number,
): { readonly user: User; readonly growthBytes: number } | undefined {
  const minBytes = Math.max(partOf(totalBytes, MIN_GROWTH), outsideGrowthBytes / 2);
  return users
    .map((user) => ({
      user,
      growthBytes: Math.min(growthOver(user.baseline, user.bytes), user.bytes - user.reservedBytes, user.freedBytes),
    }))
    .filter(({ growthBytes }) => growthBytes >= minBytes)
    .toSorted((a, b) => Number(a.user.isDatabase) - Number(b.user.isDatabase) || b.growthBytes - a.growthBytes)[0];
}
