// Defines the records of jobs, which are services that run to completion: one record per run, and the planner's state
// for each job. Pure.

import type { JobSchedule } from "#contract/services/service-spec.ts";
import type { Id, NodeId, ServiceId } from "../../base/ids.ts";

export type { JobSchedule, JobSpec, ConcurrencyPolicy } from "#contract/services/service-spec.ts";

export const MAX_RUN_HISTORY = 100;
/**
 * Missed runs are counted only up to this number, so a count of this value means "at least this many". Calculating each
 * missed run takes about 50 µs, and counting more would delay heartbeats.
 */
export const MAX_MISSED_COUNT = 1_000;

/**
 * Returns the schedule's first run time after `afterMs` (wall clock), or undefined if there is none. Throws
 * `invalid_input` for an invalid schedule.
 */
export type NextRunTime = (schedule: JobSchedule, afterMs: number) => number | undefined;

export type RunId = Id<"run">;

export type RunState = "running" | "succeeded" | "failed" | "cancelled" | "skipped";

/** The reason why a run was created. "after" means that the jobs in this job's `after` list have succeeded. */
export type RunCause = "deployed" | "scheduled" | "requested" | "after";

/** One execution of a job. Written by the control loop only. Key: `<serviceId>/<number>`. */
export type JobRun = {
  readonly id: RunId;
  readonly serviceId: ServiceId;
  /** Counts from 1 for each job. */
  readonly number: number;
  readonly specVersion: number;
  readonly cause: RunCause;
  readonly state: RunState;
  readonly createdAtMs: number;
  readonly endedAtMs?: number;
  /**
   * `scheduledAtMs` is the scheduled time of the run. `missedRunCount` counts the earlier scheduled times that passed without a run,
   * up to MAX_MISSED_COUNT.
   */
  readonly scheduledAtMs?: number;
  readonly missedRunCount?: number;
  /** For a global job: the nodes of the run, fixed when the run was created. */
  readonly nodeIds?: readonly NodeId[];
  /** A message about how the run ended. Empty while the run is active and after a normal success. */
  readonly message: string;
};

/**
 * Records which triggers of a job the planner has already handled. Written by the control loop only. Key: the service's
 * id.
 */
export type JobState = {
  readonly id: ServiceId;
  /** Number of the last run. */
  readonly lastRunNumber: number;
  /** Number of the last run that succeeded; 0 for none. */
  readonly lastSucceededRun: number;
  /** The last value of `Service.job.requestedRunCount` that was handled. */
  readonly requestedRunCount: number;
  /** The deployment key (count of forced updates and template hash) of the last deployment that started a run. */
  readonly deploymentKey: string;
  /** Identifies the schedule from which `nextScheduledAtMs`, the next scheduled time, was calculated. */
  readonly scheduleKey: string;
  readonly nextScheduledAtMs?: number;
  /**
   * Has an entry for each job in this job's `after` list. A successful run of a listed job triggers this job. The value
   * is the number of the listed job's last run that triggered this job.
   */
  readonly triggeringRuns: Readonly<Record<string, number>>;
};

/** Returns the key of a run's record. */
export function runKey(serviceId: string, number: number): RunId {
  return `${serviceId}/${number}` as RunId;
}
