// Handles the API endpoints for jobs and their runs, builds their views, and reports a job's progress to waiting CLI
// commands. A command that starts a run waits until the run ends. For runs that start on a schedule or after other
// jobs, the command does not wait, and only reports when the job runs next.

import { cancelJobRuns, resolveJob, runJob, setJobSuspended } from "../core/commands/jobs.ts";
import { currentVersion } from "../core/facts/current-version.ts";
import { deploymentKey, runsOf } from "../core/facts/jobs.ts";
import { taskName } from "../core/facts/tasks.ts";
import { DavitError } from "../core/model/errors.ts";
import { invariant } from "../core/model/invariant.ts";
import type { JobRun } from "../core/model/job.ts";
import { optionalField } from "../core/model/optional-field.ts";
import type { Service, Task } from "../core/model/records.ts";
import { isJobMode } from "../core/model/service-spec.ts";
import type { JobDetailView, JobView, RunView } from "../contract/jobs.ts";
import type { ProgressView } from "../contract/system.ts";
import { versionKey, type World } from "../core/model/world.ts";
import { type Handlers, mutate, requireStackAccess } from "./bind.ts";
import type { Actor } from "./context.ts";
import { isHistoryQuery, type LogSubject, logStream, lookUpOrFallback } from "./logs/log-stream.ts";
import type { ApiDependencies } from "./dependencies.ts";
import type * as contract from "../contract/jobs.ts";
import { mayFitSoon } from "./unplaced-tasks.ts";
import { toIsoTime } from "./view-helpers.ts";

export function jobHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend } = deps;

  const suspendHandler =
    (action: string, suspended: boolean): Handlers<typeof contract>["POST /v1/jobs/{ref}/suspend"] =>
    async ({ params, actor, ifMatch }) => {
      const ref = authorizeJob(deps, actor, action, params.ref);
      return jobViewById(
        deps,
        (await mutate(deps, actor, action, setJobSuspended({ ref, ifMatch, suspended }))).result.id,
      );
    };

  return {
    "GET /v1/jobs": ({ query }) => jobViews(backend.world(), query.stack),
    "GET /v1/jobs/{ref}": ({ params }) => jobDetailView(backend.world(), resolveJob(backend.world().state, params.ref)),
    "POST /v1/jobs/{ref}/run": async ({ params, actor, ifMatch }) => {
      const ref = authorizeJob(deps, actor, "job.run", params.ref);
      return jobViewById(deps, (await mutate(deps, actor, "job.run", runJob({ ref, ifMatch }))).result.id);
    },
    "POST /v1/jobs/{ref}/cancel": async ({ params, query, actor, ifMatch }) => {
      const ref = authorizeJob(deps, actor, "job.cancel", params.ref);
      const { result } = await mutate(deps, actor, "job.cancel", cancelJobRuns({ ref, ifMatch, run: query.run }));
      return jobViewById(deps, result.id);
    },
    "POST /v1/jobs/{ref}/suspend": suspendHandler("job.suspend", true),
    "POST /v1/jobs/{ref}/resume": suspendHandler("job.resume", false),
    "GET /v1/jobs/{ref}/logs": ({ params, query: { run, ...query }, actor }) =>
      logStream(deps, actor, query, jobLogSubject(backend.world(), params.ref, run, isHistoryQuery(query))),
  };
}

function jobViewById({ backend }: ApiDependencies, id: string): JobView {
  const world = backend.world();
  return jobView(world, resolveJob(world.state, id));
}

/** Checks that the caller may change the job, and returns its id. */
function authorizeJob(deps: ApiDependencies, actor: Actor, action: string, ref: string): string {
  const service = resolveJob(deps.backend.world().state, ref);
  requireStackAccess(deps, actor, action, service.stack);
  return service.id;
}

/** Returns all jobs, sorted by name. The temporary jobs of `davit run` are left out. */
export function jobViews(world: World, stack?: string): readonly JobView[] {
  return [...world.state.service.values()]
    .filter(
      (service) =>
        isJobMode(service.mode) &&
        service.oneOffSourceId === undefined &&
        (stack === undefined || service.stack === stack),
    )
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .map((service) => jobView(world, service));
}

function jobView(world: World, service: Service): JobView {
  const { spec } = currentVersion(world.state, service);
  const runs = runsOf(world, service);
  const lastRun = runs.at(-1);
  const nextTickAtMs = world.state.job.get(service.id)?.nextScheduledAtMs;
  return {
    id: service.id,
    index: service.index,
    name: service.name,
    ...optionalField("stack", service.stack),
    image: spec.template.container.image,
    mode: service.mode,
    ...optionalField("schedule", spec.job?.schedule),
    after: spec.job?.after ?? [],
    suspended: service.job?.suspended === true,
    ...optionalField("stopped", service.stopped),
    ...optionalField("nextRunAt", nextTickAtMs === undefined ? undefined : toIsoTime(nextTickAtMs)),
    ...optionalField("lastRun", lastRun === undefined ? undefined : runView(world, lastRun)),
    active: runs.filter(({ state }) => state === "running").map(({ number }) => number),
  };
}

function jobDetailView(world: World, service: Service): JobDetailView {
  const { job } = currentVersion(world.state, service).spec;
  invariant(job !== undefined, `the specification of job ${service.name} has no job settings`);
  const runs = runsOf(world, service).toReversed();
  return { ...jobView(world, service), runs: runs.map((run) => runView(world, run)), spec: job };
}

/** Builds the view of one run. */
function runView(world: World, run: JobRun): RunView {
  const { state } = world;
  const mode = state.serviceVersion.get(versionKey(run.serviceId, run.specVersion))?.spec.mode;
  const requiredCompletions = mode?.kind === "replicated-job" ? mode.completions : (run.nodeIds?.length ?? 0);
  const completedSlots = new Set<string | number>();
  for (const task of state.task.values()) {
    if (task.serviceId !== run.serviceId || task.run !== run.number) continue;
    if (state.taskStatus.get(task.id)?.state === "complete") completedSlots.add(task.boundNodeId ?? task.slot);
  }
  return {
    number: run.number,
    version: run.specVersion,
    cause: run.cause,
    state: run.state,
    createdAt: toIsoTime(run.createdAtMs),
    ...optionalField("endedAt", run.endedAtMs === undefined ? undefined : toIsoTime(run.endedAtMs)),
    ...optionalField("tickAt", run.scheduledAtMs === undefined ? undefined : toIsoTime(run.scheduledAtMs)),
    ...optionalField("missed", run.missedRunCount),
    message: run.message,
    completed: completedSlots.size,
    wanted: requiredCompletions,
  };
}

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

/** Selects the requested run. If none is requested, selects the latest run, or all runs for a history search. */
function jobLogSubject(
  world: World,
  ref: string,
  requestedRun: number | undefined,
  isHistorySearch: boolean,
): LogSubject {
  const { value: service, notFoundError } = lookUpOrFallback<Service | undefined>(
    () => resolveJob(world.state, ref),
    undefined,
  );
  if (service === undefined) {
    const run = requestedRun === undefined ? {} : { run: { number: requestedRun } };
    return { serviceRefs: [ref], ...run, ...optionalField("notFound", notFoundError) };
  }
  const runs = runsOf(world, service);
  // A skipped run has no tasks, and therefore no logs.
  const number =
    requestedRun ?? (isHistorySearch ? undefined : runs.findLast(({ state }) => state !== "skipped")?.number);
  if (number === undefined) return { serviceRefs: [service.id] };
  const subject = { serviceRefs: [service.id], run: { serviceId: service.id, number } };
  if (runs.some((run) => run.number === number)) return subject;
  return {
    ...subject,
    notFound: new DavitError("not_found", `there are no logs of run ${number} of ${service.name}`, {
      hint: `list the runs: davit job history ${service.name}`,
    }),
  };
}
