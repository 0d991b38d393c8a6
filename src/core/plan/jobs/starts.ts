// Starts a job's next run: on request, after a deployment, on schedule, or after other jobs have succeeded. The trigger
// is marked as handled in the same commit that creates the run, so that no run starts twice. Pure.

import { madeFor } from "../../facts/jobs.ts";
import {
  type JobRun,
  type JobSchedule,
  type JobState,
  MAX_MISSED_COUNT,
  type NextTick,
  type RunCause,
} from "../../model/job.ts";
import { finish, type JobContext, makeRun } from "./run.ts";

/** Scheduled times are whole seconds. */
const TICK_MS = 1_000;
/**
 * The maximum number of active runs of a job whose runs may overlap. Runs that never end would otherwise fill the
 * nodes.
 */
const MAX_ACTIVE_RUNS = 50;

/** Starts at most one run. The next planner pass sees it. */
export function planStarts(context: JobContext): void {
  const { builder, snapshot, spec, job } = context;
  const { service, version } = snapshot;
  const asked = service.job ?? { suspended: false, requested: 0 };
  if (asked.requested > job.requested) return start(context, "requested", { requested: asked.requested });
  const scheduleKey = keyOf(context, asked.suspended);
  if (scheduleKey !== job.scheduleKey)
    return void builder.steps.push({ kind: "job", job: rescheduled(context, scheduleKey) });
  if (asked.suspended) return;
  if (spec.schedule !== undefined) return planTick(context);
  if (spec.after.length > 0) return planAfter(context);
  const made = madeFor(service, version);
  if (made === job.made || builder.view.unmetDependency(snapshot) !== undefined) return;
  start(context, "deployed", { made });
}

function keyOf({ spec }: JobContext, suspended: boolean): string {
  const { schedule } = spec;
  if (suspended) return "suspended";
  return schedule === undefined ? `after ${spec.after.join(" ")}`.trim() : `${schedule.cron} ${schedule.timezone}`;
}

/**
 * Runs with a scheduled time up to this far ahead were handled before the clock was set back. For runs further ahead,
 * the clock was wrong at that time.
 */
const SET_BACK_MS = 86_400_000;

/**
 * Returns the job state after its schedule was changed, suspended or resumed. A new or resumed schedule starts now:
 * earlier scheduled times and successes trigger no run.
 */
function rescheduled(context: JobContext, scheduleKey: string): JobState {
  const { job, builder, runs, spec, nextTick } = context;
  const { nowMs } = builder.view;
  const { nextTickAtMs: _, ...rest } = job;
  if (scheduleKey === "suspended") return { ...rest, scheduleKey };
  if (spec.schedule === undefined) return { ...rest, scheduleKey, followed: followedFromNow(context) };
  const answered = runs.map(({ tickAtMs = 0 }) => tickAtMs).filter((tickAtMs) => tickAtMs <= nowMs + SET_BACK_MS);
  const next = nextTick(spec.schedule, Math.max(nowMs, ...answered));
  return { ...rest, scheduleKey, ...(next === undefined ? {} : { nextTickAtMs: next }) };
}

/**
 * Returns the successes of `after` jobs that count as already handled. Earlier successes of newly listed jobs trigger
 * no run, and after a suspension no earlier success does.
 */
function followedFromNow({ builder, spec, job }: JobContext): JobState["followed"] {
  const known = job.scheduleKey === "suspended" ? {} : job.followed;
  return { ...builder.view.successesOf(spec.after), ...known };
}

function planTick(context: JobContext): void {
  const { builder, spec, job, runs, nextTick } = context;
  const { nowMs } = builder.view;
  const { schedule } = spec;
  if (schedule === undefined || job.nextTickAtMs === undefined || !builder.view.isDue(job.nextTickAtMs)) return;
  const { tickAtMs, missed } = newestTick(nextTick, schedule, job.nextTickAtMs, nowMs);
  const next = nextTick(schedule, nowMs);
  const { nextTickAtMs: _, ...rest } = job;
  const answered: JobContext = { ...context, job: { ...rest, ...(next === undefined ? {} : { nextTickAtMs: next }) } };
  const tick = { tickAtMs, ...(missed === 0 ? {} : { missed }) };
  const lateMs = nowMs - tickAtMs;
  if (lateMs > spec.startingDeadlineMs)
    return skip(
      answered,
      tick,
      `it was ${Math.round(lateMs / 1_000)} s late, and may be ${spec.startingDeadlineMs / 1_000} s`,
    );
  const active = runs.find(({ state }) => state === "running");
  if (active !== undefined && spec.overlap === "forbid")
    return skip(answered, tick, `run ${active.number} was still running`);
  start(answered, "scheduled", {}, tick);
}

/** Returns the latest scheduled time that has passed, and how many were missed since `first`. The count is capped. */
function newestTick(
  nextTick: NextTick,
  schedule: JobSchedule,
  first: number,
  nowMs: number,
): { readonly tickAtMs: number; readonly missed: number } {
  let tickAtMs = first;
  for (let missed = 0; missed < MAX_MISSED_COUNT; missed++) {
    const next = nextTick(schedule, tickAtMs);
    if (next === undefined || next > nowMs) return { tickAtMs, missed };
    tickAtMs = next;
  }
  // Binary search for the latest scheduled time up to now.
  let [from, to] = [tickAtMs, nowMs];
  while (to - from > TICK_MS) {
    const middle = Math.floor((from + to) / 2);
    const next = nextTick(schedule, middle);
    if (next === undefined || next > nowMs) to = middle;
    else [from, tickAtMs] = [middle, next];
  }
  return { tickAtMs, missed: MAX_MISSED_COUNT };
}

function skip(context: JobContext, tick: Partial<JobRun>, why: string): void {
  makeRun(
    context,
    { cause: "scheduled", state: "skipped", message: why, endedAtMs: context.builder.view.nowMs, ...tick },
    {},
  );
}

/** Starts a run when all jobs in the `after` list have succeeded again. Removed jobs do not count. */
function planAfter(context: JobContext): void {
  const { builder, spec, job, runs } = context;
  const successes = builder.view.successesOf(spec.after);
  const before = Object.entries(successes);
  if (before.length === 0 || !before.every(([id, succeeded]) => succeeded > (job.followed[id] ?? 0))) return;
  // The successes stay pending while a run is active.
  if (spec.overlap === "forbid" && runs.some(({ state }) => state === "running")) return;
  start(context, "after", { followed: successes });
}

function start(context: JobContext, cause: RunCause, changes: Partial<JobState>, tick: Partial<JobRun> = {}): void {
  const { spec, runs, job } = context;
  const { service, version } = context.snapshot;
  const { view } = context.builder;
  const number = job.runs + 1;
  const active = runs.filter(({ state }) => state === "running");
  // A deployment cancels older runs, unless runs may overlap.
  const makesWay = spec.overlap === "replace" || (cause === "deployed" && spec.overlap === "forbid");
  if (makesWay) for (const run of active) finish(context, run, "cancelled", `run ${number} replaces it`);
  if (!makesWay && active.length > 0 && spec.overlap === "forbid") {
    const [first] = active;
    makeRun(
      context,
      {
        cause,
        state: "skipped",
        message: `run ${first?.number} was still running`,
        endedAtMs: view.nowMs,
        ...tick,
      },
      changes,
    );
    return;
  }
  if (!makesWay && active.length >= MAX_ACTIVE_RUNS) {
    const message = `${active.length} runs are active, which is the limit`;
    makeRun(context, { cause, state: "skipped", message, endedAtMs: view.nowMs, ...tick }, changes);
    return;
  }
  const nodeIds = version.spec.mode.kind === "global-job" ? view.eligibleNodes(version, []) : undefined;
  if (nodeIds?.length === 0) {
    const message = `no node that ${service.name} is for can be reached`;
    makeRun(context, { cause, state: "failed", message, endedAtMs: view.nowMs, ...tick }, changes);
    return;
  }
  makeRun(
    context,
    { cause, state: "running", message: "", ...tick, ...(nodeIds === undefined ? {} : { nodeIds }) },
    changes,
  );
}
