// Keeps timers correct when the wall clock jumps. It shifts the stored timestamps by the size of the jump, in the
// commit that records the jump, so that delays and deadlines continue where they were. Pure.

import type { Change, Cluster, NodeStatus, Task } from "../model/records.ts";
import type { JobRun } from "../model/job.ts";
import { mapConditions } from "../model/node-conditions.ts";
import type { Rollout } from "../model/rollout.ts";
import type { VolumeCopy } from "../model/volume-copy.ts";
import type { State } from "../model/world.ts";

/** The smallest difference that counts as a clock jump. Smaller ones come from slewing and rounding. */
const STEP_MS = 1_000;

/** A simultaneous reading of a machine's wall clock and boot clock. */
export type Clocks = NonNullable<Cluster["clock"]>;

/**
 * Returns the changes that compensate for a jump of the wall clock. The boot clock shows how much time really passed.
 * It restarts at a reboot, so the wall clock is trusted then, unless stored timestamps would lie in the future. In that
 * case the newest stored timestamp counts as now.
 */
export function clockChanges(state: State, { bootId, wallMs, bootMs }: Clocks): readonly Change[] {
  const [cluster] = state.cluster.values();
  if (cluster === undefined) return [];
  const { clock } = cluster;
  const noted: Cluster = { ...cluster, clock: { bootId, wallMs, bootMs } };
  const note: Change = { op: "put", kind: "cluster", record: noted };
  const isSameBoot = clock?.bootId === bootId;
  const stepMs = isSameBoot
    ? wallMs - clock.wallMs - (bootMs - clock.bootMs)
    : Math.min(0, wallMs - newestDateMs(state, clock?.wallMs));
  const isStep = Math.abs(stepMs) >= STEP_MS;
  if (isStep) return [note, ...moved(state, stepMs)];
  return isSameBoot ? [] : [note];
}

function newestDateMs(state: State, notedMs = 0): number {
  let newestMs = notedMs;
  dated(state, (atMs) => {
    newestMs = Math.max(newestMs, atMs);
    return atMs;
  });
  return newestMs;
}

function moved(state: State, byMs: number): readonly Change[] {
  return dated(state, (atMs) => atMs + byMs);
}

/** Maps a stored timestamp to its new value. */
type Dating = (atMs: number) => number;

/** Returns a change for every record with timers, with each timestamp passed through `mapTime`. */
function dated(state: State, dating: Dating): readonly Change[] {
  return [
    ...[...state.rollout.values()].map((rollout): Change => put("rollout", datedRollout(rollout, dating))),
    ...[...state.task.values()].map((task): Change => put("task", datedTask(task, dating))),
    ...[...state.nodeStatus.values()]
      .filter(({ lostAtMs, conditions }) => lostAtMs.length > 0 || conditions !== undefined)
      .map((status): Change => put("nodeStatus", datedStatus(status, dating))),
    ...[...state.run.values()]
      .filter(({ endedAtMs }) => endedAtMs === undefined)
      .map((run): Change => put("run", datedRun(run, dating))),
    ...[...state.volumeCopy.values()].map((copy): Change => put("volumeCopy", datedCopy(copy, dating))),
  ];
}

function put<Kind extends "rollout" | "task" | "nodeStatus" | "run" | "volumeCopy">(
  kind: Kind,
  record: Extract<Change, { op: "put"; kind: Kind }>["record"],
): Change {
  return { op: "put", kind, record } as Change;
}

function datedRollout(rollout: Rollout, dating: Dating): Rollout {
  const { progress, paused } = rollout;
  const names = ["startedAtMs", "batchDoneAtMs", "convergedAtMs", "healthySinceMs", "promotedAtMs"] as const;
  return {
    ...datedFields(rollout, names, dating),
    ...(progress === undefined ? {} : { progress: { ...progress, atMs: dating(progress.atMs) } }),
    ...(paused === undefined ? {} : { paused: { ...paused, atMs: dating(paused.atMs) } }),
  };
}

function datedTask(task: Task, dating: Dating): Task {
  const { withdrawal, resize } = task;
  return {
    ...datedFields(task, ["createdAtMs", "assignedAtMs", "endedAtMs"], dating),
    ...(withdrawal === undefined ? {} : { withdrawal: { ...withdrawal, startedAtMs: dating(withdrawal.startedAtMs) } }),
    ...(resize === undefined ? {} : { resize: { ...resize, atMs: dating(resize.atMs) } }),
  };
}

function datedStatus(status: NodeStatus, dating: Dating): NodeStatus {
  const { conditions } = status;
  return {
    ...datedFields(status, ["unseenSinceMs"], dating),
    lostAtMs: status.lostAtMs.map((atMs) => dating(atMs)),
    ...(conditions === undefined
      ? {}
      : { conditions: mapConditions(conditions, (one) => datedFields(one, ["sinceMs"], dating)) }),
  };
}

/**
 * Scheduled times refer to the wall clock and stay unchanged. The creation time is shifted, because it determines the
 * run's duration.
 */
function datedRun(run: JobRun, dating: Dating): JobRun {
  return datedFields(run, ["createdAtMs"], dating);
}

function datedCopy(copy: VolumeCopy, dating: Dating): VolumeCopy {
  return datedFields(copy, ["atMs", "arrivedAtMs", "doneAtMs"], dating);
}

function datedFields<Kind extends object>(record: Kind, names: readonly (keyof Kind)[], dating: Dating): Kind {
  const next = { ...record };
  for (const name of names) {
    const atMs = record[name];
    if (typeof atMs === "number") next[name] = dating(atMs) as Kind[keyof Kind];
  }
  return next;
}
