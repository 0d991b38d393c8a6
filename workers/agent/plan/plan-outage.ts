// Decides the status of running tasks while the container engine does not answer. Containers may outlive the engine (live-restore), so each
// task is judged by its process and by its health check over the network. Checks that need the engine are suspended. Pure.

import type { TaskStatus } from "../../../src/core/model/records.ts";
import { networkProbeOf } from "./health.ts";
import type { PlanInput, ProbeTarget, TaskRun, Verdict } from "./types.ts";

export type OutageInput = Pick<PlanInput, "tasks" | "runs" | "verdicts"> & {
  /** Ids of the containers that have a process. */
  readonly liveContainers: ReadonlySet<string>;
};

export type OutagePlan = {
  /** Runs that change. */
  readonly runs: readonly TaskRun[];
  readonly probes: readonly ProbeTarget[];
};

/** No attempt ends here: only the engine knows the exit code, and whether the task failed. */
export function planOutage({ tasks, runs, verdicts, liveContainers }: OutageInput): OutagePlan {
  const changed: TaskRun[] = [];
  const probes: ProbeTarget[] = [];
  for (const run of runs.values()) {
    const { id, state, containerId } = run.status;
    const work = tasks.get(id);
    if (work === undefined || state !== "running" || containerId === undefined) continue;
    const isLive = liveContainers.has(containerId);
    const probe = isLive ? networkProbeOf(work, containerId) : undefined;
    if (probe !== undefined) probes.push(probe);
    const next = isLive
      ? judgeLive(run, probe === undefined ? undefined : verdicts.get(containerId))
      : markDown(run, "exited", "its process is gone");
    if (next !== run) changed.push(next);
  }
  return { runs: changed, probes };
}

function judgeLive(run: TaskRun, verdict: Verdict | undefined): TaskRun {
  if (run.condemned !== undefined) return markDown(run, "unhealthy", run.condemned);
  if (verdict === undefined) return run;
  if (!verdict.healthy) return markDown(run, "unhealthy", `unhealthy: ${verdict.answer}`);
  if (run.status.healthy === true) return run;
  return { ...run, status: { ...withoutOutage(run).status, healthy: true } };
}

/** `healthy` is removed, not set to false: an outage of the engine must not count as a failure of a rollout. */
function markDown(run: TaskRun, outage: NonNullable<TaskStatus["outage"]>, reason: string): TaskRun {
  if (run.status.outage === outage) return run;
  const { healthy: _, ...status } = run.status;
  return { ...run, status: { ...(run.condemned === undefined ? status : run.status), outage, reason } };
}

/** The run without what was found during an outage. */
export function withoutOutage(run: TaskRun): TaskRun {
  const { outage, ...status } = run.status;
  return outage === undefined ? run : { ...run, status: { ...status, reason: run.condemned ?? "" } };
}
