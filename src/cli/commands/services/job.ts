// Defines the `davit job` commands: list, run and cancel jobs, show their runs and logs, suspend and resume them.

import { buildCommand } from "@stricli/core";
import { formatAge, formatDuration } from "#client/units.ts";
import type { JobView, RunView } from "#contract/services/jobs.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { DavitError } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { MAX_MISSED_COUNT } from "#core/model/services/job.ts";
import { type CliContext, type Commands, JSON_FLAG, printInfo, printResult, printJson } from "../../base/context.ts";
import { parseDuration } from "../../base/durations.ts";
import { booleanFlag, ordinalParser, parsedFlag } from "../../base/flags.ts";
import { waitForOperation } from "../../base/poll.ts";
import { completeJobNames } from "../../base/refs.ts";
import { printEmptyList, STACK_FLAG } from "../../base/stack-filter.ts";
import { HISTORY_HELP, LOG_ALIASES, LOG_FLAGS, type LogFlags } from "../../operations/logs/flags.ts";
import { printLogs } from "../../operations/logs/print.ts";
import { singleServiceArgument } from "../../operations/project/short-names.ts";
import { DEFAULT_TIMEOUT_MS, WAIT_FLAGS, type WaitFlags, waitUnlessDetached } from "../../operations/wait/wait.ts";
import { renderTable, tableWidth, truncatedInPipe } from "../../render/table.ts";

type LsFlags = { readonly stack?: string; readonly graph: boolean; readonly json: boolean };

/** davit job ls [--graph] */
const jobLs = buildCommand<LsFlags, [], CliContext>({
  docs: { brief: "list the jobs, with their schedule and last run" },
  parameters: {
    flags: {
      stack: STACK_FLAG,
      graph: booleanFlag("show which jobs run after which"),
      json: JSON_FLAG,
    },
  },
  async func({ stack, graph, json }) {
    const client = await this.client();
    const jobs = await client("GET /v1/jobs", optionalField("stack", stack));
    if (json) return printJson(this, jobs);
    if (jobs.length === 0)
      return await printEmptyList(
        this,
        stack,
        "jobs",
        "there are no jobs yet. A service with x-davit.schedule, x-davit.after or x-davit.job is a job",
      );
    printResult(this, graph ? renderGraph(jobs) : renderJobs(jobs, this.nowMs(), tableWidth(this)));
  },
});

export function renderJobs(jobs: readonly JobView[], nowMs: number, width?: number): string {
  const rows = jobs.map((job) => {
    const { lastRun } = job;
    return [
      job.name,
      describeTrigger(job),
      describeState(job),
      job.suspended || job.nextRunAt === undefined ? "" : job.nextRunAt.replace(/:\d\d\.\d{3}Z$/, "Z"),
      lastRun === undefined ? "" : `${lastRun.number} ${lastRun.state} ${formatAge(lastRun.createdAt, nowMs)} ago`,
      truncatedInPipe(lastRun?.message ?? "", 80),
    ];
  });
  return renderTable(["NAME", "RUNS", "NOW", "NEXT", "LAST RUN", "MESSAGE"], rows, width);
}

function describeState({ stopped, suspended, active }: JobView): string {
  if (stopped === true) return "stopped";
  if (suspended) return "suspended";
  return active.length > 0 ? `running (${active.join(", ")})` : "idle";
}

function describeTrigger({ schedule, after }: JobView): string {
  if (schedule !== undefined)
    return schedule.timezone === "UTC" ? schedule.cron : `${schedule.cron} (${schedule.timezone})`;
  return after.length > 0 ? `after ${after.join(", ")}` : "when deployed";
}

/**
 * Renders the jobs as a tree, each under the jobs that it runs after. A job with several predecessors appears under
 * each of them, but its successors appear only under the first.
 */
export function renderGraph(jobs: readonly JobView[]): string {
  const lines: string[] = [];
  const visited = new Set<string>();
  const draw = (job: JobView, depth: number): void => {
    const lastState = job.lastRun === undefined ? "" : `  ${job.lastRun.state}`;
    const predecessors = depth > 0 && job.after.length > 1 ? `  (after ${job.after.join(", ")})` : "";
    lines.push(
      `${"   ".repeat(Math.max(0, depth - 1))}${depth > 0 ? "└─ " : ""}${job.name}${lastState}${predecessors}`,
    );
    if (visited.has(job.name)) return;
    visited.add(job.name);
    for (const next of jobs) if (next.after.includes(job.name)) draw(next, depth + 1);
  };
  const names = new Set(jobs.map((job) => job.name));
  for (const job of jobs) if (!job.after.some((name) => names.has(name))) draw(job, 0);
  return lines.join("\n");
}

type RunFlags = { readonly detach: boolean; readonly timeout: number };

/** davit job run JOB: requests a run and waits until it ends. */
const jobRun = buildCommand<RunFlags, [string], CliContext>({
  docs: { brief: "run a job now, and wait until it has ended" },
  parameters: {
    positional: singleServiceArgument("change", "JOB", "name, ID or start of the ID", completeJobNames),
    flags: {
      detach: WAIT_FLAGS.detach,
      timeout: { kind: "parsed", parse: parseDuration, brief: "how long to wait", default: "1h", placeholder: "TIME" },
    },
  },
  async func(flags, ref) {
    const client = await this.client();
    const job = await client("POST /v1/jobs/{ref}/run", { ref });
    printResult(this, `${job.name}: run requested`);
    await waitUnlessDetached(this, [job], { ...flags, waitMonitor: false });
  },
});

/** davit job history JOB */
const jobHistory = buildCommand<{ readonly json: boolean }, [string], CliContext>({
  docs: { brief: "list the runs of a job, newest first" },
  parameters: {
    positional: singleServiceArgument("read", "JOB", "name, ID or start of the ID", completeJobNames),
    flags: { json: JSON_FLAG },
  },
  async func({ json }, ref) {
    const client = await this.client();
    const job = await client("GET /v1/jobs/{ref}", { ref });
    if (json) return printJson(this, job.runs);
    if (job.runs.length === 0)
      return printResult(
        this,
        `${job.name} has not run yet${job.nextRunAt === undefined ? "" : `; it runs next at ${job.nextRunAt}`}`,
      );
    printResult(this, renderRuns(job.runs, this.nowMs(), tableWidth(this)));
  },
});

/**
 * Renders the table of runs. `wanted` is the number of tasks that must complete. `missed` counts the earlier scheduled
 * times that passed without a run. If `missed` is 3, the CAUSE column shows "scheduled (3 missed)".
 */
export function renderRuns(runs: readonly RunView[], nowMs: number, width?: number): string {
  const rows = runs.map((run) => [
    String(run.number),
    run.state,
    run.cause === "scheduled" && run.missed !== undefined
      ? `scheduled (${formatMissedCount(run.missed)} missed)`
      : run.cause,
    `${run.completed}/${run.wanted}`,
    `${formatAge(run.createdAt, nowMs)} ago`,
    formatDuration((run.endedAt === undefined ? nowMs : Date.parse(run.endedAt)) - Date.parse(run.createdAt)),
    `v${run.version}`,
    truncatedInPipe(run.message, 100),
  ]);
  return renderTable(["RUN", "STATE", "CAUSE", "DONE", "BEGAN", "TOOK", "VERSION", "MESSAGE"], rows, width);
}

function formatMissedCount(missed: number): string {
  return missed < MAX_MISSED_COUNT ? String(missed) : `${MAX_MISSED_COUNT} or more`;
}

type JobLogFlags = LogFlags & { readonly run?: number };

/** davit job logs JOB [--run N] */
const jobLogs = buildCommand<JobLogFlags, [string], CliContext>({
  docs: {
    brief: "show the output of a job's latest run, or of an earlier one",
    fullDescription: `Shows the latest run, or the one that --run names. ${HISTORY_HELP}`,
  },
  parameters: {
    aliases: LOG_ALIASES,
    positional: singleServiceArgument("read", "JOB", "name, ID or start of the ID", completeJobNames),
    flags: {
      ...LOG_FLAGS,
      run: parsedFlag("N", ordinalParser("a run"), "the run's number (davit job history)"),
    },
  },
  async func(flags, ref) {
    const run = optionalField("run", flags.run);
    await printLogs(this, flags, async (client, query, signal) => client.jobLogs(ref, { ...query, ...run }, signal));
  },
});

const positional = singleServiceArgument("change", "JOB", "name, ID or start of the ID", completeJobNames);

/** davit job cancel JOB [--run N] */
const jobCancel = buildCommand<Omit<WaitFlags, "waitMonitor"> & { readonly run?: number }, [string], CliContext>({
  docs: { brief: "cancel a job's active runs, and wait until their tasks have stopped; its schedule continues" },
  parameters: {
    positional,
    flags: {
      run: parsedFlag("N", ordinalParser("a run"), "cancel only this run"),
      detach: WAIT_FLAGS.detach,
      timeout: WAIT_FLAGS.timeout,
    },
  },
  async func({ run, detach, timeout = DEFAULT_TIMEOUT_MS }, ref) {
    const client = await this.client();
    const activeBefore = (await client("GET /v1/jobs/{ref}", { ref })).active;
    const job = await client("POST /v1/jobs/{ref}/cancel", { ref, ...optionalField("run", run) });
    const runs = run === undefined ? [...new Set([...activeBefore, ...job.active])] : [run];
    printResult(this, `cancelling run ${runs.join(", ")} of ${job.name}`);
    if (detach) return;
    const isDone = (tasks: readonly TaskView[]): boolean => !tasks.some((task) => isActiveTaskOf(runs, task));
    const progressCommand = `\`davit service ps ${job.name}\``;
    const tasks = await waitForOperation(this, {
      read: () => client("GET /v1/services/{ref}/tasks", { ref: job.id, all: true }),
      isDone,
      timeoutMs: timeout,
      operation: "the cancellation",
      progressCommand,
    });
    if (tasks !== undefined && !isDone(tasks))
      throw new DavitError("timeout", `tasks of ${job.name} still run after ${formatDuration(timeout)}`, {
        hint: `they stop in the background: see ${progressCommand}`,
      });
    if (tasks !== undefined) printInfo(this, `${job.name}: cancelled`);
  },
});

function isActiveTaskOf(runs: readonly number[], { run = 0, state, node, desired }: TaskView): boolean {
  const hasEnded = ["complete", "shutdown", "failed", "rejected", "remove"].includes(state);
  return runs.includes(run) && !hasEnded && (node !== undefined || desired === "running");
}

/** davit job suspend JOB, davit job resume JOB */
const jobSuspend = buildCommand<Readonly<Record<never, never>>, [string], CliContext>({
  docs: { brief: "suspend automatic runs (by schedule or after other jobs); davit job run still works" },
  parameters: { positional },
  async func(_flags, ref) {
    const client = await this.client();
    const job = await client("POST /v1/jobs/{ref}/suspend", { ref });
    const activeRunsSuffix = job.active.length === 0 ? "" : `; run ${job.active.join(", ")} continues`;
    printResult(this, `${job.name} is suspended${activeRunsSuffix}`);
  },
});

const jobResume = buildCommand<Readonly<Record<never, never>>, [string], CliContext>({
  docs: { brief: "resume automatic runs; missed runs are skipped" },
  parameters: { positional },
  async func(_flags, ref) {
    const client = await this.client();
    const job = await client("POST /v1/jobs/{ref}/resume", { ref });
    const outcome = job.stopped
      ? `is not suspended, but stays stopped: \`davit start ${job.name}\` lets it run`
      : "runs again as scheduled";
    printResult(this, `${job.name} ${outcome}`);
  },
});

export const JOB_COMMANDS: Commands = {
  ls: jobLs,
  run: jobRun,
  cancel: jobCancel,
  history: jobHistory,
  logs: jobLogs,
  suspend: jobSuspend,
  resume: jobResume,
};
