// Determines the status of running tasks while Docker does not respond. Containers can outlive Docker (live-restore),
// so each task is checked by its process and by its network health check. Checks that need Docker are suspended. Has no
// side effects.

import { QUOTE_OUTPUT } from "#core/facts/services/quoted-output.ts";
import type { TaskStatus } from "#core/model/records.ts";
import type { PlanInput, ProbeTarget, TaskRun, HealthResult } from "./base/types.ts";
import { networkProbeOf } from "./readiness/health.ts";

export type OutageInput = Pick<PlanInput, "tasks" | "runs" | "healthResults"> & {
  /** Ids of the containers that have a process. */
  readonly liveContainers: ReadonlySet<string>;
};

export type OutagePlan = {
  /** The run records that have changed. */
  readonly runs: readonly TaskRun[];
  readonly probes: readonly ProbeTarget[];
};

/**
 * Plans the status updates and probes. Never records a task's run as finished, because only Docker has the exit code
 * that shows whether the task failed.
 */
export function planOutage({ tasks, runs, healthResults, liveContainers }: OutageInput): OutagePlan {
  const changedRuns: TaskRun[] = [];
  const probes: ProbeTarget[] = [];
  for (const run of runs.values()) {
    const { id, state, containerId } = run.status;
    const assignment = tasks.get(id);
    if (assignment === undefined || state !== "running" || containerId === undefined) continue;
    const isLive = liveContainers.has(containerId);
    const probe = isLive ? networkProbeOf(assignment, containerId) : undefined;
    if (probe !== undefined) probes.push(probe);
    const updatedRun = isLive
      ? applyHealthResult(run, probe === undefined ? undefined : healthResults.get(containerId))
      : markDown(run, "exited", "its process is gone");
    if (updatedRun !== run) changedRuns.push(updatedRun);
  }
  return { runs: changedRuns, probes };
}

/**
 * Applies a probe's result to the run record. `run.failureReason`, if set, is the failure for which the container is
 * already being stopped.
 */
function applyHealthResult(run: TaskRun, result: HealthResult | undefined): TaskRun {
  if (run.failureReason !== undefined) return markDown(run, "unhealthy", run.failureReason);
  if (result === undefined) return run;
  if (!result.healthy) return markDown(run, "unhealthy", QUOTE_OUTPUT.unhealthy(result.output));
  if (run.status.healthy === true) return run;
  return { ...run, status: { ...withoutOutage(run).status, healthy: true } };
}

/**
 * Records that the task has exited or become unhealthy during the outage. The status field `healthy` is removed rather
 * than set to false, so that a Docker outage does not count as a rollout failure. If the task has already failed
 * (`run.failureReason`), `healthy` keeps its value.
 */
function markDown(run: TaskRun, outage: NonNullable<TaskStatus["outage"]>, reason: string): TaskRun {
  if (run.status.outage === outage) return run;
  const { healthy: _, ...status } = run.status;
  return { ...run, status: { ...(run.failureReason === undefined ? status : run.status), outage, reason } };
}

/** Returns the run record without the status that was set during an outage. */
export function withoutOutage(run: TaskRun): TaskRun {
  const { outage, ...status } = run.status;
  return outage === undefined ? run : { ...run, status: { ...status, reason: run.failureReason ?? "" } };
}
