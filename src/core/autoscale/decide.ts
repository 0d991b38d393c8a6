// Decides the number of replicas of an autoscaled service from a new sample of its load and the earlier samples. A
// service grows at once, but shrinks only after five minutes of lower load. The history is kept only in memory. Without
// a history, the service is assumed to need its current number of replicas (`count`), so no service shrinks right after
// the coordinator starts. Pure.

import { clampToBounds } from "../model/scale.ts";
import type { AutoscaleSpec } from "../model/services/service-spec.ts";
import { type Demand, demandOf, isFullyMeasured, isSurge, LONG_WINDOW_MS, samplesIn } from "./demand.ts";
import type { LoadSample } from "./load.ts";

/** A service shrinks to the highest count that it has needed in this time. */
export const SHRINK_WINDOW_MS = 300_000;
const SHRINK_INTERVAL_MS = 30_000;
/** One step doubles the count, or adds this many tasks if that is more. */
const MIN_GROWTH_LIMIT = 4;

/** How many more tasks the nodes can take. `reason` is set if that is fewer than were asked for. */
export type Room = { readonly tasks: number; readonly reason?: string };

export type ScalingFacts = {
  readonly autoscale: AutoscaleSpec;
  readonly count: number;
  readonly cpuLimit: number;
  /** `trial` is the first phase of a canary or blue-green update. */
  readonly rollout: "none" | "updating" | "trial";
  /** The slots (replica numbers) whose task is starting. A task that has failed or has no node does not count. */
  readonly startingSlots: readonly number[];
  readonly roomFor: (tasks: number) => Room;
};

/** All times are of the coordinator's boot clock. */
export type ScalingHistory = {
  readonly samples: readonly LoadSample[];
  /** The number of tasks that the service needed at each sample within SHRINK_WINDOW_MS. */
  readonly needed: readonly { readonly atMs: number; readonly tasks: number }[];
  /**
   * The number of replicas after the last decision. If the service now has a different number, a user has scaled it, or
   * it was started again after being idle.
   */
  readonly count: number;
  /** The count before the last growth, until the added tasks have started. */
  readonly grownFrom: number | undefined;
  /** The time of the last surge: a load of at least twice the target. */
  readonly surgeAtMs: number;
  readonly shrunkAtMs: number;
};

export type ScalingStep = { readonly from: number; readonly to: number } & (
  | { readonly cause: "bounds" }
  | { readonly cause: "load"; readonly demand: Demand }
);

export type ScalingDecision = {
  readonly history: ScalingHistory;
  readonly demand: Demand;
  readonly step?: ScalingStep;
  /** Set if the service needs more tasks than the nodes can take. */
  readonly noRoomReason?: string;
};

export const EMPTY_HISTORY: ScalingHistory = {
  samples: [],
  needed: [],
  count: 0,
  grownFrom: 0,
  surgeAtMs: -Infinity,
  shrunkAtMs: -Infinity,
};

export function decideReplicas(facts: ScalingFacts, previous: ScalingHistory, sample: LoadSample): ScalingDecision {
  const { autoscale, count } = facts;
  const { history, demand } = recordSample(facts, previous, sample);
  const unchanged = { history, demand };
  if (facts.rollout === "trial") return unchanged;
  // A rollback or a restore can leave the count outside the bounds.
  const bounded = clampToBounds(autoscale, count);
  if (bounded !== count)
    return { demand, history: { ...history, count: bounded }, step: { from: count, to: bounded, cause: "bounds" } };
  return clampToBounds(autoscale, demand.tasks) > count
    ? grow(facts, unchanged)
    : shrink(facts, unchanged, sample.atMs);
}

function recordSample(facts: ScalingFacts, previous: ScalingHistory, sample: LoadSample): ScalingDecision {
  const { count, startingSlots } = facts;
  const nowMs = sample.atMs;
  const samples = samplesIn([...previous.samples, sample], LONG_WINDOW_MS, nowMs);
  const input = { ...facts, samples, nowMs };
  const surgeAtMs = isSurge(input) ? nowMs : previous.surgeAtMs;
  const demand = demandOf(input, nowMs - surgeAtMs < LONG_WINDOW_MS);
  const mustKeepCurrentCount = count !== previous.count || !isFullyMeasured(input);
  const needed = [
    ...previous.needed.filter(({ atMs }) => nowMs - atMs < SHRINK_WINDOW_MS),
    { atMs: nowMs, tasks: Math.max(demand.tasks, mustKeepCurrentCount ? count : 0) },
  ];
  const isStarting = startingSlots.some((slot) => slot > (previous.grownFrom ?? Infinity));
  const grownFrom = isStarting ? previous.grownFrom : undefined;
  return { demand, history: { ...previous, samples, needed, count, grownFrom, surgeAtMs } };
}

function grow({ autoscale, count, roomFor }: ScalingFacts, { history, demand }: ScalingDecision): ScalingDecision {
  if (history.grownFrom !== undefined) return { history, demand };
  const wanted = Math.min(demand.tasks, autoscale.max, Math.max(2 * count, count + MIN_GROWTH_LIMIT));
  // A task without a node would block the service's next update.
  const room = roomFor(wanted - count);
  const noRoom = room.reason === undefined ? {} : { noRoomReason: room.reason };
  if (room.tasks === 0) return { history, demand, ...noRoom };
  const to = count + room.tasks;
  const step = { from: count, to, cause: "load", demand } as const;
  return { history: { ...history, count: to, grownFrom: count }, demand, step, ...noRoom };
}

function shrink(
  { autoscale, count, rollout }: ScalingFacts,
  { history, demand }: ScalingDecision,
  nowMs: number,
): ScalingDecision {
  const to = clampToBounds(autoscale, Math.max(Math.ceil(count / 2), ...history.needed.map(({ tasks }) => tasks)));
  if (to >= count || rollout !== "none" || nowMs - history.shrunkAtMs < SHRINK_INTERVAL_MS) return { history, demand };
  const step = { from: count, to, cause: "load", demand } as const;
  return { history: { ...history, count: to, shrunkAtMs: nowMs }, demand, step };
}
