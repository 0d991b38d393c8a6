// Keeps timers correct when the wall clock jumps. It shifts the stored timestamps by the size of the jump, in the
// commit that records the jump, so that delays and deadlines continue where they were. Pure.

import { mapConditions } from "../model/nodes/node-conditions.ts";
import type { Change, Cluster, NodeStatus, Task } from "../model/records.ts";
import type { JobRun } from "../model/services/job.ts";
import type { Rollout } from "../model/services/rollout.ts";
import type { VolumeReplica } from "../model/volumes/volume-replica.ts";
import { findCluster, type State } from "../model/world.ts";

/**
 * The smallest difference that counts as a clock jump. Smaller ones come from gradual clock corrections and rounding.
 */
const MIN_CLOCK_JUMP_MS = 1_000;

/** A simultaneous reading of a machine's wall clock and boot clock. */
export type ClockReading = NonNullable<Cluster["clock"]>;

/**
 * Returns the changes that compensate for a jump of the wall clock. The boot clock shows how much time really passed.
 * After a reboot the boot clock restarts, so the wall clock is trusted instead. If stored timestamps then lie in the
 * future, all are shifted so that the newest equals the current time.
 */
export function clockJumpChanges(state: State, { bootId, wallMs, bootMs }: ClockReading): readonly Change[] {
  const cluster = findCluster(state);
  if (cluster === undefined) return [];
  const { clock } = cluster;
  const updatedCluster: Cluster = { ...cluster, clock: { bootId, wallMs, bootMs } };
  const clockUpdate: Change = { op: "put", kind: "cluster", record: updatedCluster };
  const isSameBoot = clock?.bootId === bootId;
  const jumpMs = isSameBoot
    ? wallMs - clock.wallMs - (bootMs - clock.bootMs)
    : Math.min(0, wallMs - newestTimestampMs(state, clock?.wallMs));
  const isJump = Math.abs(jumpMs) >= MIN_CLOCK_JUMP_MS;
  if (isJump) return [clockUpdate, ...shiftTimestamps(state, jumpMs)];
  return isSameBoot ? [] : [clockUpdate];
}

/** The primary's boot clock in a heartbeat, and the standby's clocks when that heartbeat arrived. */
export type ClockComparison = { readonly primary: Omit<ClockReading, "wallMs">; readonly own: ClockReading };

/** Whether no machine has rebooted, and no clock has jumped or drifted away, between two comparisons. */
export function haveSameOffsets(a: ClockComparison, b: ClockComparison): boolean {
  const elapsedMs = b.primary.bootMs - a.primary.bootMs;
  const ownElapsedMs = [b.own.bootMs - a.own.bootMs, b.own.wallMs - a.own.wallMs];
  return (
    a.primary.bootId === b.primary.bootId &&
    a.own.bootId === b.own.bootId &&
    ownElapsedMs.every((ms) => Math.abs(ms - elapsedMs) < MIN_CLOCK_JUMP_MS)
  );
}

/**
 * Returns the changes that make the state look as if the standby had written it. The first comparison with the stored
 * boot counts. `clockJumpChanges` then handles a jump or a reboot of the standby since that comparison.
 */
export function takeoverClockChanges(state: State, comparisons: readonly ClockComparison[]): readonly Change[] {
  const cluster = findCluster(state);
  const comparison = comparisons.find(({ primary }) => primary.bootId === cluster?.clock?.bootId);
  if (cluster?.clock === undefined || comparison === undefined) return [];
  const { primary, own } = comparison;
  const aheadMs = Math.round(own.wallMs - cluster.clock.wallMs - (primary.bootMs - cluster.clock.bootMs));
  const shifts = Math.abs(aheadMs) >= MIN_CLOCK_JUMP_MS ? shiftTimestamps(state, aheadMs) : [];
  return [{ op: "put", kind: "cluster", record: { ...cluster, clock: own } }, ...shifts];
}

function newestTimestampMs(state: State, lastWallMs = 0): number {
  let newestMs = lastWallMs;
  mapTimestamps(state, (atMs) => {
    newestMs = Math.max(newestMs, atMs);
    return atMs;
  });
  return newestMs;
}

function shiftTimestamps(state: State, offsetMs: number): readonly Change[] {
  return mapTimestamps(state, (atMs) => atMs + offsetMs);
}

/** Maps a stored timestamp to its new value. */
type TimeMapper = (atMs: number) => number;

/** Returns a change for every record with timers, with each timestamp passed through `mapTime`. */
function mapTimestamps(state: State, mapTime: TimeMapper): readonly Change[] {
  return [
    ...[...state.rollout.values()].map((rollout): Change => putChange("rollout", mapRolloutTimes(rollout, mapTime))),
    ...[...state.task.values()].map((task): Change => putChange("task", mapTaskTimes(task, mapTime))),
    ...[...state.nodeStatus.values()]
      .filter(({ lostAtMs, conditions }) => lostAtMs.length > 0 || conditions !== undefined)
      .map((status): Change => putChange("nodeStatus", mapNodeStatusTimes(status, mapTime))),
    ...[...state.run.values()]
      .filter(({ endedAtMs }) => endedAtMs === undefined)
      .map((run): Change => putChange("run", mapRunTimes(run, mapTime))),
    ...[...state.volumeReplica.values()].map((replica): Change =>
      putChange("volumeReplica", mapVolumeReplicaTimes(replica, mapTime)),
    ),
  ];
}

function putChange<Kind extends "rollout" | "task" | "nodeStatus" | "run" | "volumeReplica">(
  kind: Kind,
  record: Extract<Change, { op: "put"; kind: Kind }>["record"],
): Change {
  return { op: "put", kind, record } as Change;
}

function mapRolloutTimes(rollout: Rollout, mapTime: TimeMapper): Rollout {
  const { progress, paused } = rollout;
  const names = ["startedAtMs", "batchDoneAtMs", "convergedAtMs", "healthySinceMs", "promotedAtMs"] as const;
  return {
    ...mapTimeFields(rollout, names, mapTime),
    ...(progress === undefined ? {} : { progress: { ...progress, atMs: mapTime(progress.atMs) } }),
    ...(paused === undefined ? {} : { paused: { ...paused, atMs: mapTime(paused.atMs) } }),
  };
}

function mapTaskTimes(task: Task, mapTime: TimeMapper): Task {
  const { deregistration, resize } = task;
  return {
    ...mapTimeFields(task, ["createdAtMs", "assignedAtMs", "endedAtMs"], mapTime),
    ...(deregistration === undefined
      ? {}
      : { deregistration: { ...deregistration, startedAtMs: mapTime(deregistration.startedAtMs) } }),
    ...(resize === undefined ? {} : { resize: { ...resize, atMs: mapTime(resize.atMs) } }),
  };
}

function mapNodeStatusTimes(status: NodeStatus, mapTime: TimeMapper): NodeStatus {
  const { conditions } = status;
  return {
    ...mapTimeFields(status, ["lastSeenAtMs"], mapTime),
    lostAtMs: status.lostAtMs.map((atMs) => mapTime(atMs)),
    ...(conditions === undefined
      ? {}
      : { conditions: mapConditions(conditions, (condition) => mapTimeFields(condition, ["sinceMs"], mapTime)) }),
  };
}

/**
 * Shifts a job run's creation time, which determines its duration. Its scheduled time refers to the wall clock and
 * stays unchanged.
 */
function mapRunTimes(run: JobRun, mapTime: TimeMapper): JobRun {
  return mapTimeFields(run, ["createdAtMs"], mapTime);
}

function mapVolumeReplicaTimes(replica: VolumeReplica, mapTime: TimeMapper): VolumeReplica {
  return mapTimeFields(replica, ["snapshotAtMs", "stagedAtMs", "syncEndedAtMs", "gaveUpAtMs"], mapTime);
}

function mapTimeFields<Kind extends object>(record: Kind, names: readonly (keyof Kind)[], mapTime: TimeMapper): Kind {
  const next = { ...record };
  for (const name of names) {
    const atMs = record[name];
    if (typeof atMs === "number") next[name] = mapTime(atMs) as Kind[keyof Kind];
  }
  return next;
}
