// Reports a job's progress to waiting CLI commands. A command that starts a run waits until the run ends. For runs that
// start on a schedule or after other jobs, the command does not wait, and only reports when the job runs next.

import type { ProgressView } from "#contract/cluster/system.ts";
import { currentVersion } from "#core/facts/services/current-version.ts";
import { deploymentKey, runsOf } from "#core/facts/services/jobs.ts";
import { taskName } from "#core/facts/services/tasks.ts";
import type { Service, Task } from "#core/model/records.ts";
import type { JobRun } from "#core/model/services/job.ts";
import type { World } from "#core/model/world.ts";
import { toIsoTime } from "../base/view-helpers.ts";
import { mayFitSoon } from "../diagnosis/unplaced-tasks.ts";
import { runView } from "./job-views.ts";

export type JobProgress = Pick<ProgressView, "state" | "done" | "ok" | "message" | "desired" | "healthy" | "updated">;

const ZERO_COUNTS = { desired: 0, healthy: 0, updated: 0 } as const;

/**
 * Returns the progress of the run that a user waits for, or a finished result if there is no such run. `tasks` are all
 * tasks of the job. `blocked` is the outcome if the job has an unmet dependency.
 */
export function jobProgress(
  world: World,
  service: Service,
  tasks: readonly Task[],
  blocked: Omit<JobProgress, keyof typeof ZERO_COUNTS> | undefined,
): JobProgress {
  // A run that a user has requested does not wait for dependencies.
  if (blocked !== undefined && isRunPending(world, service) && !isRunRequested(world, service))
    return { ...ZERO_COUNTS, ...blocked };
  if (isRunPending(world, service))
    return { ...ZERO_COUNTS, state: "converging", done: false, ok: true, message: "its run is about to start" };
  const lastRun = runToReport(runsOf(world, service));
  if (lastRun === undefined || isAutomaticRun(lastRun))
    return { ...ZERO_COUNTS, state: "converged", done: true, ok: true, message: describeNextRun(world, service) };
  const { completed, wanted: requiredCompletions } = runView(world, lastRun);
  const counts = { desired: requiredCompletions, healthy: completed, updated: completed };
  if (lastRun.state === "running")
    return {
      ...counts,
      ...activeRunProgress(world, service, lastRun, tasks, `${completed} of ${requiredCompletions}`),
    };
  const ok = lastRun.state === "succeeded";
  const message = `run ${lastRun.number} ${lastRun.state}${lastRun.message === "" ? "" : `: ${lastRun.message}`}`;
  const result = lastRun.state === "cancelled" ? ({ result: "cancelled" } as const) : {};
  return { ...counts, state: "converged", done: true, ok, ...result, message };
}

/**
 * Returns the newest active run that a user started, even if a later automatic run was created or skipped. If there is
 * no such run, returns the newest run.
 */
function runToReport(runs: readonly JobRun[]): JobRun | undefined {
  return runs.findLast((run) => run.state === "running" && !isAutomaticRun(run)) ?? runs.at(-1);
}

function isAutomaticRun({ cause }: JobRun): boolean {
  return cause === "scheduled" || cause === "after";
}

/**
 * Whether a manual request or a deploy needs a run that the control loop has not created yet. `requestedRunCount`
 * counts manual requests; `deploymentKey` identifies the last deployment that started a run.
 */
function isRunPending(world: World, service: Service): boolean {
  const { state } = world;
  const version = currentVersion(state, service);
  const { job: spec } = version.spec;
  const jobState = state.job.get(service.id);
  if (isRunRequested(world, service)) return true;
  const runsAtDeploy = spec?.schedule === undefined && spec?.after.length === 0 && service.job?.suspended !== true;
  return runsAtDeploy && jobState?.deploymentKey !== deploymentKey(service, version);
}

function isRunRequested({ state }: World, { id, job }: Service): boolean {
  return (job?.requestedRunCount ?? 0) > (state.job.get(id)?.requestedRunCount ?? 0);
}

function activeRunProgress(
  world: World,
  service: Service,
  run: JobRun,
  tasks: readonly Task[],
  completedText: string,
): Pick<JobProgress, "state" | "done" | "ok" | "message"> {
  const activeTasks = tasks.filter((task) => task.run === run.number && task.desired === "running");
  const unscheduledTask = activeTasks.find((task) => task.nodeId === undefined && task.waitReason !== undefined);
  const hasPlacedTask = activeTasks.some((task) => task.nodeId !== undefined);
  if (unscheduledTask !== undefined && !hasPlacedTask)
    return {
      state: "unplaceable",
      done: !mayFitSoon(world, currentVersion(world.state, service).spec.template, activeTasks),
      ok: false,
      message: `${taskName(unscheduledTask, world.state)}: ${unscheduledTask.waitReason}`,
    };
  const taskWithReason = activeTasks.find((task) => (world.state.taskStatus.get(task.id)?.reason ?? "") !== "");
  const reason = taskWithReason === undefined ? "" : world.state.taskStatus.get(taskWithReason.id)?.reason;
  const reasonSuffix = taskWithReason === undefined ? "" : `; ${taskName(taskWithReason, world.state)}: ${reason}`;
  return {
    state: "converging",
    done: false,
    ok: true,
    message: `run ${run.number}: ${completedText} tasks have completed${reasonSuffix}`,
  };
}

function describeNextRun(world: World, service: Service): string {
  if (service.job?.suspended === true) return "it is suspended";
  const { job } = currentVersion(world.state, service).spec;
  const nextTickAtMs = world.state.job.get(service.id)?.nextScheduledAtMs;
  if (job !== undefined && job.after.length > 0) return `it runs after ${job.after.join(", ")}`;
  return nextTickAtMs === undefined ? "it has a schedule" : `it runs next at ${toIsoTime(nextTickAtMs)}`;
}
