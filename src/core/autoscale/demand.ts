// Calculates how many tasks a service's load needs: the total load divided by the target for one task. That division
// does not involve the number of running tasks, so the extra tasks during an update do not make the service grow. Pure.

import type { AutoscaleSpec } from "../model/services/service-spec.ts";
import { type LoadSample, SAMPLE_INTERVAL_MS } from "./load.ts";

/** The load is averaged over the long window. After a surge, the average over the short window is used too. */
export const LONG_WINDOW_MS = 30_000;
const SHORT_WINDOW_MS = 10_000;
/** A load within this fraction of the target changes nothing. */
const TOLERANCE = 0.1;
/** A load of at least this many times the target is a surge. */
const SURGE_FACTOR = 2;
/** Tasks that use this fraction of their CPU limit would use more if they could. */
const SATURATION = 0.95;

/** The number of tasks that a load needs, regardless of `min` and `max`, and the values that it was computed from. */
export type Demand = {
  readonly tasks: number;
  /** With `cpu_limit`, `target` is the limit that the tasks have reached. */
  readonly signal: "cpu" | "requests" | "cpu_limit";
  /** The mean of the whole service's load over `windowMs`. */
  readonly load: number;
  readonly target: number;
  readonly windowMs: number;
};

export type DemandInput = {
  readonly autoscale: AutoscaleSpec;
  readonly count: number;
  /** The CPU limit of one task in cores, or 0. */
  readonly cpuLimit: number;
  readonly samples: readonly LoadSample[];
  readonly nowMs: number;
};

export function isSurge(input: DemandInput): boolean {
  return signalDemands(input, SHORT_WINDOW_MS).some(({ load, target }) => load >= SURGE_FACTOR * target * input.count);
}

/** Returns the largest demand of all signals. `hadSurge` means that the long window still has load from before a surge. */
export function demandOf(input: DemandInput, hadSurge: boolean): Demand {
  const demands = [
    ...signalDemands(input, LONG_WINDOW_MS),
    ...(hadSurge ? signalDemands(input, SHORT_WINDOW_MS) : []),
    ...saturationDemand(input),
  ];
  return demands.reduce((largest, demand) => (demand.tasks > largest.tasks ? demand : largest));
}

/** Whether the samples cover the long window, and no measurement is missing in them. */
export function isFullyMeasured({ samples, nowMs }: DemandInput): boolean {
  const recent = samplesIn(samples, LONG_WINDOW_MS, nowMs);
  return recent.length === LONG_WINDOW_MS / SAMPLE_INTERVAL_MS && recent.every(({ missing }) => missing === undefined);
}

export function samplesIn(samples: readonly LoadSample[], windowMs: number, nowMs: number): readonly LoadSample[] {
  return samples.filter(({ atMs }) => nowMs - atMs < windowMs).slice(-windowMs / SAMPLE_INTERVAL_MS);
}

/**
 * Describes the load and its target, such as "287 requests a second in the last 10 s; the target is 50 for each task".
 */
export function describeDemand({ signal, load, target, windowMs }: Demand): string {
  const amount = signal === "requests" ? `${Number(load.toFixed(1))} requests a second` : `${load.toFixed(2)} cores`;
  const comparison =
    signal === "cpu_limit" ? `the tasks are at their CPU limit of ${target}` : `the target is ${target} for each task`;
  return `${amount} in the last ${windowMs / 1_000} s; ${comparison}`;
}

function signalDemands(input: DemandInput, windowMs: number): readonly Demand[] {
  const signals = [
    ["cpu", "cpuCores"],
    ["requests", "requestsPerSecond"],
  ] as const;
  return signals.flatMap(([signal, field]) => {
    const target = input.autoscale[field];
    if (target === undefined) return [];
    const load = meanOf(input, field, windowMs);
    const isWithinTolerance = Math.abs(load - target * input.count) <= TOLERANCE * target * input.count;
    return [{ tasks: isWithinTolerance ? input.count : Math.ceil(load / target), signal, load, target, windowMs }];
  });
}

/**
 * Doubles the count if the tasks are at their CPU limit, because the measured load then does not show how much CPU they
 * need. All tasks must have been measured, or the old tasks would cause a second doubling while the new ones start.
 */
function saturationDemand(input: DemandInput): readonly Demand[] {
  const { count, cpuLimit, samples, nowMs } = input;
  const recent = samplesIn(samples, SHORT_WINDOW_MS, nowMs);
  const isSaturated = ({ cpuCores, measuredTaskCount }: LoadSample): boolean =>
    measuredTaskCount >= count && cpuCores >= SATURATION * cpuLimit * measuredTaskCount;
  if (cpuLimit === 0 || recent.filter(isSaturated).length < SHORT_WINDOW_MS / SAMPLE_INTERVAL_MS) return [];
  const load = meanOf(input, "cpuCores", SHORT_WINDOW_MS);
  return [{ tasks: 2 * count, signal: "cpu_limit", load, target: cpuLimit, windowMs: SHORT_WINDOW_MS }];
}

/** Time without a sample counts as no load, so that a service grows only on what was measured. */
function meanOf({ samples, nowMs }: DemandInput, field: "cpuCores" | "requestsPerSecond", windowMs: number): number {
  const sum = samplesIn(samples, windowMs, nowMs).reduce((total, sample) => total + sample[field], 0);
  return sum / (windowMs / SAMPLE_INTERVAL_MS);
}
