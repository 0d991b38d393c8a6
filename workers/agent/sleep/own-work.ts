// Decides whether the tasks of a stack were nearly idle. An import or a queue's worker gets no connections, and must
// not be frozen for that. Health checks, a database's timers and polling stay below the limits. Pure.

import type { Counters } from "#core/model/nodes/usage-counters.ts";

/** The totals of all tasks since their starts. */
export type WorkSample = { readonly atMs: number; readonly cpuMs: number; readonly networkBytes: number };

const MAX_CORES = 0.05;
const MAX_BYTES_PER_SECOND = 64 * 1024;

/** Adds a sample, and keeps only those that cover the last `idleMs`. */
export function withSample(
  samples: readonly WorkSample[],
  counters: readonly Counters[],
  atMs: number,
  idleMs: number,
): readonly WorkSample[] {
  const sum = (name: keyof Counters): number => counters.reduce((total, one) => total + (one[name] ?? 0), 0);
  const sample = { atMs, cpuMs: sum("cpuSeconds") * 1_000, networkBytes: sum("receivedBytes") + sum("sentBytes") };
  const first = samples.findLastIndex((one) => atMs - one.atMs >= idleMs);
  return [...samples.slice(Math.max(0, first)), sample];
}

/** The last interval counts by itself too, because work that has just begun hardly changes the average. */
export function isNearlyIdle(samples: readonly WorkSample[]): boolean {
  const last = samples.at(-1);
  return [samples[0], samples.at(-2)].every((earlier) => {
    if (earlier === undefined || last === undefined || earlier === last) return false;
    const elapsedMs = last.atMs - earlier.atMs;
    return (
      last.cpuMs - earlier.cpuMs <= MAX_CORES * elapsedMs &&
      last.networkBytes - earlier.networkBytes <= (MAX_BYTES_PER_SECOND * elapsedMs) / 1_000
    );
  });
}
