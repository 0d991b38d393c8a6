// Defines mutants (deliberate bugs) for jobs, modelled on bugs of other schedulers in schedules, overlapping runs,
// dependent jobs and run history.

import type { Mutant } from "./mutant.ts";

const COORDINATOR_OUTAGES = [
  "coordinator killed",
  "coordinator loses power",
  "coordinator killed after a commit",
] as const;

/** With three jobs per stack, the third sometimes depends on both others. */
const JOBS = 3;

export const JOB_MUTANTS: readonly Mutant[] = [
  {
    name: "the next tick is not written down with the run",
    in: "planTick",
    find: 'start(answered, "scheduled", {}, tick);',
    replace: 'start(context, "scheduled", {}, tick);',
    jobs: JOBS,
  },
  {
    name: "ticks that were missed are dropped",
    in: "planTick",
    find: "const lateMs = nowMs - tickAtMs;",
    replace:
      'const lateMs = nowMs - tickAtMs;\n  if (missed > 0) return void builder.steps.push({ kind: "job", job: answered.job });',
    faults: COORDINATOR_OUTAGES,
    jobs: JOBS,
  },
  {
    name: "missed ticks are run without saying how many they are",
    in: "planTick",
    find: "const tick = { tickAtMs, ...(missed === 0 ? {} : { missed }) };",
    replace: "const tick = { tickAtMs };",
    faults: COORDINATOR_OUTAGES,
    jobs: JOBS,
  },
  {
    name: "the starting deadline is not looked at",
    in: "planTick",
    find: "if (lateMs > spec.startingDeadlineMs)",
    replace: "if (lateMs > -1 && spec.startingDeadlineMs < 20_000)",
    jobs: JOBS,
  },
  {
    name: "a suspended job follows others",
    in: "planStarts",
    find: "if (asked.suspended) return;",
    replace: "",
    jobs: JOBS,
  },
  {
    name: "a run that replaces another leaves it running",
    in: "start",
    find: "if (makesWay) for (const run of active) finish(",
    replace: "if (makesWay) for (const run of active.slice(1)) finish(",
    jobs: JOBS,
  },
  {
    name: "a request is answered over and over",
    in: "planStarts",
    find: 'return start(context, "requested", { requested: asked.requested });',
    replace: 'return start(context, "requested", {});',
    jobs: JOBS,
  },
  {
    name: "what a run followed is followed again",
    in: "planAfter",
    find: 'start(context, "after", { followed: successes });',
    replace: 'start(context, "after", {});',
    jobs: JOBS,
  },
  {
    name: "a failed run is followed like one that succeeded",
    in: "finish",
    find: 'if (state === "succeeded") {',
    replace: 'if (state === "succeeded" || state === "failed") {',
    jobs: JOBS,
  },
  {
    name: "one of two jobs before it is enough",
    in: "planAfter",
    find: "!before.every(",
    replace: "!before.some(",
    jobs: JOBS,
  },
  {
    name: "a run succeeds with one completion too few",
    in: "slotsOf",
    find: "return Array.from({ length: mode.completions }, (_, at) => ({",
    replace: "return Array.from({ length: Math.max(1, mode.completions - 1) }, (_, at) => ({",
    jobs: JOBS,
  },
  {
    name: "a task that is done is made again",
    in: "decideRetry",
    find: "if (ended.succeeded && (ended.isJob || ",
    replace: "if (ended.succeeded && (",
    jobs: JOBS,
  },
  {
    name: "a run never times out",
    in: "planRun",
    find: "if (timeoutMs > 0 && view.isDue(",
    replace: "if (timeoutMs > 1_000_000 && view.isDue(",
    jobs: JOBS,
  },
  {
    name: "runs are kept for ever",
    in: "planRunHistory",
    find: "list.slice(0, Math.max(0, list.length - spec.keptRuns))",
    replace: "list.slice(0, Math.max(0, list.length - spec.keptRuns - 50))",
    jobs: JOBS,
  },
];
