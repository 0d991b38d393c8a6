// Handles the API endpoints for jobs and their runs, builds their views, and reports a job's progress to waiting CLI
// commands. A command that starts a run waits until the run ends. For a job that runs on a schedule or after other
// jobs, the command only waits until the trigger is known.

import { resolveJob, runJob, suspendJob } from "../core/commands/jobs.ts";
import { currentVersion } from "../core/commands/versions.ts";
import { heldBack } from "../core/facts/dependencies.ts";
import { madeFor, runsOf } from "../core/facts/jobs.ts";
import { taskName } from "../core/facts/tasks.ts";
import { DavitError } from "../core/model/errors.ts";
import { invariant } from "../core/model/invariant.ts";
import type { JobRun } from "../core/model/job.ts";
import type { Service, Task } from "../core/model/records.ts";
import { isJobMode } from "../core/model/service-spec.ts";
import type { JobDetailView, JobView, RunView } from "../contract/jobs.ts";
import type { ProgressView } from "../contract/system.ts";
import { versionKey, type World } from "../core/model/world.ts";
import { type Handlers, mutate, requireStack } from "./bind.ts";
import type { Actor } from "./context.ts";
import { logStream } from "./log-stream.ts";
import type { Parts } from "./parts.ts";
import type * as contract from "../contract/jobs.ts";
import { iso, maybe } from "./time.ts";

export function jobHandlers(parts: Parts): Handlers<typeof contract> {
  const { backend } = parts;

  const suspend =
    (action: string, suspended: boolean): Handlers<typeof contract>["POST /v1/jobs/{ref}/suspend"] =>
    async ({ params, actor, ifMatch }) => {
      const ref = allowed(parts, actor, action, params.ref);
      return view(parts, (await mutate(parts, actor, action, suspendJob({ ref, ifMatch, suspended }))).result.id);
    };

  return {
    "GET /v1/jobs": ({ query }) => jobViews(backend.world(), query.stack),
    "GET /v1/jobs/{ref}": ({ params }) => jobDetailView(backend.world(), resolveJob(backend.world().state, params.ref)),
    "POST /v1/jobs/{ref}/run": async ({ params, actor, ifMatch }) => {
      const ref = allowed(parts, actor, "job.run", params.ref);
      return view(parts, (await mutate(parts, actor, "job.run", runJob({ ref, ifMatch }))).result.id);
    },
    "POST /v1/jobs/{ref}/suspend": suspend("job.suspend", true),
    "POST /v1/jobs/{ref}/resume": suspend("job.resume", false),
    "GET /v1/jobs/{ref}/logs": ({ params, query, actor }) => {
      const world = backend.world();
      const service = resolveJob(world.state, params.ref);
      const { run: wanted, ...lines } = query;
      const runs = runsOf(world, service);
      // A skipped run has no tasks, and therefore no logs.
      const run = wanted ?? runs.findLast(({ state }) => state !== "skipped")?.number;
      if (wanted !== undefined && !runs.some(({ number }) => number === wanted))
        throw new DavitError("not_found", `there are no logs of run ${wanted} of ${service.name}`, {
          wayOut: `list the runs: davit job history ${service.name}`,
        });
      return logStream(parts, actor, lines, (task) => task.serviceId === service.id && task.run === run);
    },
  };
}

function view({ backend }: Parts, id: string): JobView {
  const world = backend.world();
  return jobView(world, resolveJob(world.state, id));
}

/** Checks that the caller may change the job, and returns its id. */
function allowed(parts: Parts, actor: Actor, action: string, ref: string): string {
  const service = resolveJob(parts.backend.world().state, ref);
  requireStack(parts, actor, action, service.stack);
  return service.id;
}

/** Returns all jobs, sorted by name. */
export function jobViews(world: World, stack?: string): readonly JobView[] {
  return [...world.state.service.values()]
    .filter((service) => isJobMode(service.mode) && (stack === undefined || service.stack === stack))
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .map((service) => jobView(world, service));
}

function jobView(world: World, service: Service): JobView {
  const { spec } = currentVersion(world.state, service);
  const runs = runsOf(world, service);
  const last = runs.at(-1);
  const nextTickAtMs = world.state.job.get(service.id)?.nextTickAtMs;
  return {
    id: service.id,
    index: service.index,
    name: service.name,
    ...maybe("stack", service.stack),
    image: spec.template.container.image,
    mode: service.mode,
    ...maybe("schedule", spec.job?.schedule),
    after: spec.job?.after ?? [],
    suspended: service.job?.suspended === true,
    ...maybe("nextRunAt", nextTickAtMs === undefined ? undefined : iso(nextTickAtMs)),
    ...maybe("lastRun", last === undefined ? undefined : runView(world, last)),
    active: runs.filter(({ state }) => state === "running").map(({ number }) => number),
  };
}

function jobDetailView(world: World, service: Service): JobDetailView {
  const { job } = currentVersion(world.state, service).spec;
  invariant(job !== undefined, `job ${service.name} has no job in its specification`);
  const runs = runsOf(world, service).toReversed();
  return { ...jobView(world, service), runs: runs.map((run) => runView(world, run)), spec: job };
}

function runView(world: World, run: JobRun): RunView {
  const { state } = world;
  const mode = state.serviceVersion.get(versionKey(run.serviceId, run.specVersion))?.spec.mode;
  const wanted = mode?.kind === "replicated-job" ? mode.completions : (run.nodeIds?.length ?? 0);
  const done = new Set<string | number>();
  for (const task of state.task.values()) {
    if (task.serviceId !== run.serviceId || task.run !== run.number) continue;
    if (state.taskStatus.get(task.id)?.state === "complete") done.add(task.onlyNode ?? task.slot);
  }
  return {
    number: run.number,
    version: run.specVersion,
    cause: run.cause,
    state: run.state,
    createdAt: iso(run.createdAtMs),
    ...maybe("endedAt", run.endedAtMs === undefined ? undefined : iso(run.endedAtMs)),
    ...maybe("tickAt", run.tickAtMs === undefined ? undefined : iso(run.tickAtMs)),
    ...maybe("missed", run.missed),
    message: run.message,
    completed: done.size,
    wanted,
  };
}

export type JobVerdict = Pick<ProgressView, "state" | "done" | "ok" | "message" | "desired" | "healthy" | "updated">;

const NONE = { desired: 0, healthy: 0, updated: 0 } as const;

/**
 * Returns the progress of the run that a user waits for, or a finished result if there is no such run. `tasks` are all
 * tasks of the job.
 */
export function jobProgress(world: World, service: Service, tasks: readonly Task[]): JobVerdict {
  const held = heldBack(world, service, currentVersion(world.state, service), tasks);
  if (held !== undefined && isAwaited(world, service))
    return { ...NONE, state: "converging", done: false, ok: true, message: held.reason };
  if (isAwaited(world, service))
    return { ...NONE, state: "converging", done: false, ok: true, message: "its run is about to start" };
  const last = lastOf(runsOf(world, service));
  if (last === undefined || isByItself(last))
    return { ...NONE, state: "converged", done: true, ok: true, message: whenNext(world, service) };
  const { completed, wanted } = runView(world, last);
  const counts = { desired: wanted, healthy: completed, updated: completed };
  if (last.state === "running") return { ...counts, ...underWay(world, last, tasks, `${completed} of ${wanted}`) };
  const ok = last.state === "succeeded";
  const message = `run ${last.number} ${last.state}${last.message === "" ? "" : `: ${last.message}`}`;
  return { ...counts, state: "converged", done: true, ok, message };
}

/**
 * Returns the newest active run that a user started, even if automatic runs were created or skipped since. Otherwise
 * returns the newest run.
 */
function lastOf(runs: readonly JobRun[]): JobRun | undefined {
  return runs.findLast((run) => run.state === "running" && !isByItself(run)) ?? runs.at(-1);
}

function isByItself({ cause }: JobRun): boolean {
  return cause === "scheduled" || cause === "after";
}

/** Whether a manual request or a deploy calls for a run that the control loop has not created yet. */
function isAwaited(world: World, service: Service): boolean {
  const { state } = world;
  const version = currentVersion(state, service);
  const { job: spec } = version.spec;
  const known = state.job.get(service.id);
  if ((service.job?.requested ?? 0) > (known?.requested ?? 0)) return true;
  const runsAtDeploy = spec?.schedule === undefined && spec?.after.length === 0 && service.job?.suspended !== true;
  return runsAtDeploy && known?.made !== madeFor(service, version);
}

function underWay(
  world: World,
  run: JobRun,
  tasks: readonly Task[],
  counted: string,
): Pick<JobVerdict, "state" | "done" | "ok" | "message"> {
  const live = tasks.filter((task) => task.run === run.number && task.desired === "running");
  const waiting = live.find((task) => task.nodeId === undefined && task.waiting !== undefined);
  const isMoving = live.some((task) => task.nodeId !== undefined);
  if (waiting !== undefined && !isMoving)
    return {
      state: "unplaceable",
      done: true,
      ok: false,
      message: `${taskName(waiting, world.state)}: ${waiting.waiting}`,
    };
  const troubled = live.find((task) => (world.state.taskStatus.get(task.id)?.reason ?? "") !== "");
  const reason = troubled === undefined ? "" : world.state.taskStatus.get(troubled.id)?.reason;
  const trouble = troubled === undefined ? "" : `; ${taskName(troubled, world.state)}: ${reason}`;
  return {
    state: "converging",
    done: false,
    ok: true,
    message: `run ${run.number}: ${counted} tasks have completed${trouble}`,
  };
}

function whenNext(world: World, service: Service): string {
  if (service.job?.suspended === true) return "it is suspended";
  const { job } = currentVersion(world.state, service).spec;
  const nextTickAtMs = world.state.job.get(service.id)?.nextTickAtMs;
  if (job !== undefined && job.after.length > 0) return `it runs after ${job.after.join(", ")}`;
  return nextTickAtMs === undefined ? "it has a schedule" : `it runs next at ${iso(nextTickAtMs)}`;
}
