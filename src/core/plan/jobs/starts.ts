// Starts a job's next run: on request, after a deployment, on schedule, or after other jobs have succeeded. The trigger
// is marked as handled in the same commit that creates the run, so that no run starts twice. Pure.

import { deploymentKey } from "../../facts/services/jobs.ts";
import { isRunSkipped } from "../../model/scale.ts";
import {
  type JobRun,
  type JobSchedule,
  type JobState,
  MAX_MISSED_COUNT,
  type NextRunTime,
  type RunCause,
} from "../../model/services/job.ts";
import { runningMigrationReason } from "../tasks/migrations.ts";
import { finishRun, type JobContext, createRun, waitsOnlyForLostEdgeNodes } from "./run.ts";

/** Scheduled times are whole seconds. */
const SCHEDULE_RESOLUTION_MS = 1_000;
/**
 * The maximum number of active runs of a job whose runs may overlap. Runs that never end would otherwise fill the
 * nodes.
 */
const MAX_ACTIVE_RUNS = 50;

/**
 * Starts at most one run, which becomes visible in the next planner pass. In the job state, `deploymentKey` identifies
 * the last deployment that started a run, and `nextScheduledAtMs` is the next scheduled time. For each job in the
 * `after` list, `triggeringRuns` records the last successful run that was already handled.
 */
export function planNextRun(context: JobContext): void {
  const { builder, snapshot, spec, job } = context;
  const { service, version } = snapshot;
  const jobControl = service.job ?? { suspended: false, requestedRunCount: 0 };
  if (jobControl.requestedRunCount > job.requestedRunCount)
    return startRun(context, "requested", { requestedRunCount: jobControl.requestedRunCount });
  const isSuspended = jobControl.suspended || service.stopped === true;
  const scheduleKey = scheduleKeyOf(context, isSuspended);
  if (scheduleKey !== job.scheduleKey)
    return void builder.steps.push({ kind: "job", job: rescheduledState(context, scheduleKey) });
  if (isSuspended) return;
  if (spec.schedule !== undefined) return planScheduledRun(context);
  if (spec.after.length > 0) return planRunAfterJobs(context);
  const currentDeploymentKey = deploymentKey(service, version);
  if (currentDeploymentKey === job.deploymentKey || builder.view.unmetDependency(snapshot) !== undefined) return;
  if (context.spec.overlap === "forbid" && runningMigrationReason(builder.view, snapshot) !== undefined) return;
  startRun(context, "deployed", { deploymentKey: currentDeploymentKey });
}

function scheduleKeyOf({ spec }: JobContext, suspended: boolean): string {
  const { schedule } = spec;
  if (suspended) return "suspended";
  return schedule === undefined ? `after ${spec.after.join(" ")}`.trim() : `${schedule.cron} ${schedule.timezone}`;
}

/**
 * The largest backward clock correction that is tolerated. A stored run with a scheduled time up to this far in the
 * future counts as already handled. A run even further ahead was created with a wrong clock and is ignored.
 */
const MAX_CLOCK_SETBACK_MS = 86_400_000;

/**
 * Returns the job state after its schedule was changed, suspended or resumed. A new or resumed schedule starts now.
 * Earlier scheduled times trigger no run, and neither do earlier successes of the jobs in the `after` list.
 */
function rescheduledState(context: JobContext, scheduleKey: string): JobState {
  const { job, builder, runs, spec, nextRunTime } = context;
  const { nowMs } = builder.view;
  const { nextScheduledAtMs: _, ...rest } = job;
  if (scheduleKey === "suspended") return { ...rest, scheduleKey };
  if (spec.schedule === undefined) return { ...rest, scheduleKey, triggeringRuns: handledSuccesses(context) };
  const handledTimes = runs
    .map(({ scheduledAtMs = 0 }) => scheduledAtMs)
    .filter((scheduledAtMs) => scheduledAtMs <= nowMs + MAX_CLOCK_SETBACK_MS);
  const next = nextRunTime(spec.schedule, Math.max(nowMs, ...handledTimes));
  return { ...rest, scheduleKey, ...(next === undefined ? {} : { nextScheduledAtMs: next }) };
}

/**
 * Returns the successes of `after` jobs that count as already handled. For a newly listed job, all earlier successes
 * count as handled. After a suspension, that applies to every listed job.
 */
function handledSuccesses({ builder, spec, job }: JobContext): JobState["triggeringRuns"] {
  const previouslyHandled = job.scheduleKey === "suspended" ? {} : job.triggeringRuns;
  return { ...builder.view.lastSuccessfulRunsOf(spec.after), ...previouslyHandled };
}

function planScheduledRun(context: JobContext): void {
  const { builder, spec, job, nextRunTime } = context;
  const { nowMs } = builder.view;
  const { schedule } = spec;
  if (schedule === undefined || job.nextScheduledAtMs === undefined || !builder.view.isDue(job.nextScheduledAtMs))
    return;
  const { scheduledAtMs, missedCount } = latestDueTime(nextRunTime, schedule, job.nextScheduledAtMs, nowMs);
  const next = nextRunTime(schedule, nowMs);
  const { nextScheduledAtMs: _, ...rest } = job;
  const updatedContext: JobContext = {
    ...context,
    job: { ...rest, ...(next === undefined ? {} : { nextScheduledAtMs: next }) },
  };
  const scheduleFields = { scheduledAtMs, ...(missedCount === 0 ? {} : { missedRunCount: missedCount }) };
  const lateMs = nowMs - scheduledAtMs;
  if (lateMs > spec.startingDeadlineMs)
    return skipRun(
      updatedContext,
      scheduleFields,
      `it was ${Math.round(lateMs / 1_000)} s late, and the limit is ${spec.startingDeadlineMs / 1_000} s`,
    );
  const [activeRun] = blockingRunsOf(context);
  if (activeRun !== undefined && spec.overlap === "forbid")
    return skipRun(updatedContext, scheduleFields, `run ${activeRun.number} was still running`);
  startRun(updatedContext, "scheduled", {}, scheduleFields);
}

/**
 * Returns the latest scheduled time that has passed, and how many were missed since `firstDueMs`. The count is capped.
 */
function latestDueTime(
  nextRunTime: NextRunTime,
  schedule: JobSchedule,
  firstDueMs: number,
  nowMs: number,
): { readonly scheduledAtMs: number; readonly missedCount: number } {
  let scheduledAtMs = firstDueMs;
  for (let missedCount = 0; missedCount < MAX_MISSED_COUNT; missedCount++) {
    const next = nextRunTime(schedule, scheduledAtMs);
    if (next === undefined || next > nowMs) return { scheduledAtMs, missedCount };
    scheduledAtMs = next;
  }
  // Binary search for the latest scheduled time up to now.
  let [from, to] = [scheduledAtMs, nowMs];
  while (to - from > SCHEDULE_RESOLUTION_MS) {
    const middle = Math.floor((from + to) / 2);
    const next = nextRunTime(schedule, middle);
    if (next === undefined || next > nowMs) to = middle;
    else [from, scheduledAtMs] = [middle, next];
  }
  return { scheduledAtMs, missedCount: MAX_MISSED_COUNT };
}

function skipRun(context: JobContext, scheduleFields: Partial<JobRun>, reason: string): void {
  createRun(
    context,
    { cause: "scheduled", state: "skipped", message: reason, endedAtMs: context.builder.view.nowMs, ...scheduleFields },
    {},
  );
}

/** Starts a run when all jobs in the `after` list have succeeded again. Removed jobs do not count. */
function planRunAfterJobs(context: JobContext): void {
  const { builder, spec, job } = context;
  const successes = builder.view.lastSuccessfulRunsOf(spec.after);
  const entries = Object.entries(successes);
  if (
    entries.length === 0 ||
    !entries.every(([id, lastSucceededRun]) => lastSucceededRun > (job.triggeringRuns[id] ?? 0))
  )
    return;
  // While a run is active, leave the successes unhandled, so that they trigger a run later.
  if (spec.overlap === "forbid" && blockingRunsOf(context).length > 0) return;
  startRun(context, "after", { triggeringRuns: successes });
}

/** Returns the runs that a new one would overlap with. */
function blockingRunsOf(context: JobContext): readonly JobRun[] {
  return context.runs.filter((run) => run.state === "running" && !waitsOnlyForLostEdgeNodes(context, run));
}

/** Says which limit keeps a run from starting beside the active ones, if any. */
function reasonAgainstOverlap({ builder, snapshot, spec }: JobContext, activeCount: number): string | undefined {
  if (activeCount >= MAX_ACTIVE_RUNS) return `${activeCount} runs are active, which is the limit`;
  if (activeCount === 0 || spec.overlap !== "allow") return undefined;
  const limit = builder.view.reserveOverlappingRun(snapshot.service);
  return limit === undefined ? undefined : `one more active run would exceed the limit of ${limit} (\`davit limits\`)`;
}

function startRun(
  context: JobContext,
  cause: RunCause,
  changes: Partial<JobState>,
  scheduleFields: Partial<JobRun> = {},
): void {
  const { spec, runs, job } = context;
  const { service, version } = context.snapshot;
  const { view } = context.builder;
  const number = job.lastRunNumber + 1;
  const activeRuns = runs.filter(({ state }) => state === "running");
  // A deployment cancels older runs, unless runs may overlap.
  const cancelsActiveRuns = spec.overlap === "replace" || (cause === "deployed" && spec.overlap === "forbid");
  if (cancelsActiveRuns)
    for (const run of activeRuns) finishRun(context, run, "cancelled", `run ${number} replaces it`);
  if (cause === "deployed" && isRunSkipped(service)) {
    const message = `version ${version.version} had already completed, and was not run again`;
    createRun(context, { cause, state: "succeeded", message, endedAtMs: view.nowMs }, changes);
    return;
  }
  const [first] = blockingRunsOf(context);
  if (!cancelsActiveRuns && first !== undefined && spec.overlap === "forbid") {
    createRun(
      context,
      {
        cause,
        state: "skipped",
        message: `run ${first.number} was still running`,
        endedAtMs: view.nowMs,
        ...scheduleFields,
      },
      changes,
    );
    return;
  }
  const refusal = cancelsActiveRuns ? undefined : reasonAgainstOverlap(context, activeRuns.length);
  if (refusal !== undefined) {
    createRun(
      context,
      { cause, state: "skipped", message: refusal, endedAtMs: view.nowMs, ...scheduleFields },
      changes,
    );
    return;
  }
  const nodeIds = version.spec.mode.kind === "global-job" ? view.eligibleNodes(version, []) : undefined;
  if (nodeIds?.length === 0) {
    const message = `no eligible node for ${service.name} can be reached`;
    createRun(context, { cause, state: "failed", message, endedAtMs: view.nowMs, ...scheduleFields }, changes);
    return;
  }
  createRun(
    context,
    { cause, state: "running", message: "", ...scheduleFields, ...(nodeIds === undefined ? {} : { nodeIds }) },
    changes,
  );
}
