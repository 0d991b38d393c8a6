// Plans one job: advances its active runs (executions), starts new runs and prunes the run history. If an active run
// needs a step, a new run starts only in a later planning pass, which sees that step's result. Pure.

import { invariant } from "../../base/invariant.ts";
import type { JobSpec, JobState, NextRunTime } from "../../model/services/job.ts";
import { DATA_ROLLBACK_REASON } from "../tasks/data-rollback.ts";
import type { PlanBuilder } from "../tasks/plan-builder.ts";
import { pruneTask, pruneOrphans } from "../tasks/prune.ts";
import type { ServiceSnapshot } from "../view/service-snapshot.ts";
import { finishRun, stopRunTasks, type JobContext, planRun } from "./run.ts";
import { planNextRun } from "./starts.ts";

/** Plans the next steps of a job. */
export function planJob(builder: PlanBuilder, snapshot: ServiceSnapshot, nextRunTime: NextRunTime): void {
  const { service, version, tasks } = snapshot;
  const spec = version.spec.job;
  invariant(spec !== undefined, `the specification of job ${service.name} has no job settings`);
  const { job = initialJobState(builder, snapshot, spec), runs } = builder.view.jobOf(service);
  const context: JobContext = { builder, snapshot, spec, runs, job, nextRunTime };
  const stepCountBefore = builder.steps.length;
  for (const task of tasks) builder.finishDeregistration(task);
  pruneOrphans(builder, tasks);
  const mustWait = builder.view.waitsForDataRollback(snapshot);
  for (const run of runs.filter(({ state }) => state === "running")) {
    if (service.stopped === true) finishRun(context, run, "cancelled", "the job was stopped");
    else if (service.runsToCancel?.includes(run.number) === true) finishRun(context, run, "cancelled", "by request");
    else if (mustWait) finishRun(context, run, "cancelled", DATA_ROLLBACK_REASON);
    else planRun(context, run);
  }
  if (builder.steps.length > stepCountBefore) return;
  if (!mustWait) planNextRun(context);
  planRunHistory(context);
}

/**
 * Returns the initial state of a new job. A job runs when the jobs in its `after` list succeed. `triggeringRuns` marks
 * their past successes as handled, so that those trigger no run. `deploymentKey` identifies the last deployment that
 * started a run.
 */
function initialJobState({ view }: PlanBuilder, { service }: ServiceSnapshot, spec: JobSpec): JobState {
  const handledSuccesses = view.lastSuccessfulRunsOf(spec.after);
  return {
    id: service.id,
    lastRunNumber: 0,
    lastSucceededRun: 0,
    requestedRunCount: 0,
    deploymentKey: "",
    scheduleKey: "",
    triggeringRuns: handledSuccesses,
  };
}

/** Removes runs beyond the history limit: first their tasks, then the run's record. */
function planRunHistory(context: JobContext): void {
  const { builder, runs, spec, snapshot } = context;
  const endedRuns = runs.filter(({ state }) => state !== "running");
  const skippedRuns = endedRuns.filter(({ state }) => state === "skipped");
  const executedRuns = endedRuns.filter(({ state }) => state !== "skipped");
  // Skipped runs have a separate limit, so that they do not push executed runs out of the history.
  const excessRuns = [skippedRuns, executedRuns].flatMap((list) =>
    list.slice(0, Math.max(0, list.length - spec.keptRuns)),
  );
  for (const run of excessRuns) {
    const runTasks = snapshot.tasks.filter(({ record }) => record.run === run.number);
    for (const task of runTasks) if (task.hasEnded) pruneTask(builder, task);
    if (runTasks.length === 0) builder.steps.push({ kind: "removeRun", run });
  }
  // The container of an ended task would block the deletion of volume data for as long as its run is kept.
  for (const task of snapshot.tasks) {
    if (!task.hasEnded || !builder.view.usesVolumePendingDeletion(task.record)) continue;
    if (endedRuns.some((run) => run.number === task.record.run && !excessRuns.includes(run))) pruneTask(builder, task);
  }
  // A task may have been created just before its run ended.
  for (const run of endedRuns) stopRunTasks(context, run, "its run is over");
}
