// Validates a stack's jobs. Each schedule must have a next run time, and the jobs listed in `after` must exist and form
// no cycle. Pure.

import { DavitError } from "../model/errors.ts";
import { type JobSpec, MAX_KEPT_RUNS, type NextTick } from "../model/job.ts";
import { isJobMode, type ServiceMode, type ServiceSpec } from "../model/service-spec.ts";
import { type Fault, invalid } from "./fault.ts";

const MAX_COMPLETIONS = 10_000;

/** Returns the errors in the job settings of a service. */
export function jobFaults(
  spec: ServiceSpec,
  { nowMs, nextTick }: { readonly nowMs: number; readonly nextTick: NextTick },
): readonly Fault[] {
  const { name: where, mode, job } = spec;
  if (!isJobMode(mode))
    return job === undefined ? [] : [invalid(where, `is ${mode.kind} and has job options, which only jobs can have`)];
  if (job === undefined) return [invalid(where, `is a ${mode.kind} and needs 'job'`)];
  const faults: Fault[] = [...countFaults(where, mode), ...numberFaults(where, job)];
  if (job.schedule !== undefined && job.after.length > 0)
    faults.push(invalid(where, "runs on a schedule and after other jobs: only one of them is possible"));
  if (job.schedule !== undefined) faults.push(...scheduleFaults(where, job.schedule, nowMs, nextTick));
  if (spec.template.ports.length > 0) faults.push(invalid(where, "is a job, and jobs cannot publish ports"));
  return faults;
}

/** Returns errors for jobs that run after a missing service, after a service that is not a job, or in a cycle. */
export function orderFaults(services: readonly ServiceSpec[], outside: readonly ServiceSpec[]): readonly Fault[] {
  const known = new Map([...outside, ...services].map((service) => [service.name, service]));
  const faults = services.flatMap((service) =>
    (service.job?.after ?? []).flatMap((name) => {
      const before = known.get(name);
      if (before === undefined) return [invalid(service.name, `runs after '${name}', and there is no such service`)];
      return isJobMode(before.mode) ? [] : [invalid(service.name, `runs after '${name}', which is not a job`)];
    }),
  );
  const circle = circleIn(
    known,
    services.map((service) => service.name),
  );
  if (circle !== undefined)
    faults.push(invalid(circle[0] ?? "services", `jobs that wait for each other never run: ${circle.join(" → ")}`));
  return faults;
}

function countFaults(where: string, mode: ServiceMode): readonly Fault[] {
  if (mode.kind !== "replicated-job") return [];
  const { completions, concurrency } = mode;
  if (completions < 1 || completions > MAX_COMPLETIONS)
    return [invalid(where, `${completions} completions: must be from 1 to ${MAX_COMPLETIONS}`)];
  return concurrency > completions
    ? [invalid(where, `runs ${concurrency} tasks at once, but needs only ${completions} completions`)]
    : [];
}

function numberFaults(where: string, job: JobSpec): readonly Fault[] {
  const faults: Fault[] = [];
  if (!Number.isSafeInteger(job.keptRuns) || job.keptRuns < 1 || job.keptRuns > MAX_KEPT_RUNS)
    faults.push(invalid(where, `keeps ${job.keptRuns} runs: must be from 1 to ${MAX_KEPT_RUNS}`));
  if (!(job.timeoutMs >= 0) || !(job.startingDeadlineMs >= 0))
    faults.push(invalid(where, "timeout and starting deadline must not be negative"));
  return faults;
}

function scheduleFaults(
  where: string,
  schedule: NonNullable<JobSpec["schedule"]>,
  nowMs: number,
  nextTick: NextTick,
): readonly Fault[] {
  try {
    return nextTick(schedule, nowMs) === undefined
      ? [invalid(where, `schedule '${schedule.cron}' never fires: there is no such date`)]
      : [];
  } catch (error) {
    if (!(error instanceof DavitError)) throw error;
    const fault = invalid(where, error.message);
    return [error.wayOut === undefined ? fault : { ...fault, wayOut: error.wayOut }];
  }
}

/** Returns the first cycle found, as a path from a job back to itself. */
function circleIn(known: ReadonlyMap<string, ServiceSpec>, names: readonly string[]): readonly string[] | undefined {
  const cleared = new Set<string>();
  const walk = (name: string, path: readonly string[]): readonly string[] | undefined => {
    const at = path.indexOf(name);
    if (at !== -1) return [...path.slice(at), name];
    if (cleared.has(name)) return undefined;
    for (const next of known.get(name)?.job?.after ?? []) {
      const circle = walk(next, [...path, name]);
      if (circle !== undefined) return circle;
    }
    cleared.add(name);
    return undefined;
  };
  for (const name of names) {
    const circle = walk(name, []);
    if (circle !== undefined) return circle;
  }
  return undefined;
}
