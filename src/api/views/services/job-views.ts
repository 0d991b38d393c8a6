// Builds the API's views of jobs and their runs.

import type { JobDetailView, JobView, RunView } from "#contract/services/jobs.ts";
import { invariant } from "#core/base/invariant.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { currentVersion } from "#core/facts/services/current-version.ts";
import { runsOf } from "#core/facts/services/jobs.ts";
import type { Service } from "#core/model/records.ts";
import type { JobRun } from "#core/model/services/job.ts";
import { isJobMode } from "#core/model/services/service-spec.ts";
import { versionKey, type World } from "#core/model/world.ts";
import { toIsoTime } from "../base/view-helpers.ts";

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

export function jobView(world: World, service: Service): JobView {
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

export function jobDetailView(world: World, service: Service): JobDetailView {
  const { job } = currentVersion(world.state, service).spec;
  invariant(job !== undefined, `the specification of job ${service.name} has no job settings`);
  const runs = runsOf(world, service).toReversed();
  return { ...jobView(world, service), runs: runs.map((run) => runView(world, run)), spec: job };
}

/** Builds the view of one run. */
export function runView(world: World, run: JobRun): RunView {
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
