// Validates a stack's jobs. Each schedule must have a next run time, and the jobs listed in `after` must exist and form
// no cycle. Pure.

import { DavitError } from "../../base/errors.ts";
import { type JobSpec, MAX_RUN_HISTORY, type NextRunTime } from "../../model/services/job.ts";
import { isJobMode, type ServiceMode, type ServiceSpec } from "../../model/services/service-spec.ts";
import { type ValidationError, validationError } from "./validation-error.ts";

const MAX_COMPLETIONS = 10_000;

/** Returns the errors in the job settings of a service. */
export function validateJob(
  spec: ServiceSpec,
  { nowMs, nextRunTime }: { readonly nowMs: number; readonly nextRunTime: NextRunTime },
): readonly ValidationError[] {
  const { name: serviceName, mode, job } = spec;
  if (!isJobMode(mode))
    return job === undefined
      ? []
      : [validationError(serviceName, `is ${mode.kind} and has job options, which only jobs can have`)];
  if (job === undefined) return [validationError(serviceName, `is a ${mode.kind} and needs 'job'`)];
  const errors: ValidationError[] = [...validateCompletions(serviceName, mode), ...validateJobLimits(serviceName, job)];
  if (job.schedule !== undefined && job.after.length > 0)
    errors.push(validationError(serviceName, "has both a schedule and an 'after' list: only one of them is allowed"));
  if (job.schedule !== undefined) errors.push(...validateSchedule(serviceName, job.schedule, nowMs, nextRunTime));
  if (spec.template.ports.length > 0)
    errors.push(validationError(serviceName, "is a job, and jobs cannot publish ports"));
  return errors;
}

/**
 * Returns an error if a job's `after` list names a missing service or a service that is not a job, or if these lists
 * form a cycle.
 */
export function validateJobOrder(
  services: readonly ServiceSpec[],
  otherServices: readonly ServiceSpec[],
): readonly ValidationError[] {
  const byName = new Map([...otherServices, ...services].map((service) => [service.name, service]));
  const errors = services.flatMap((service) =>
    (service.job?.after ?? []).flatMap((name) => {
      const predecessor = byName.get(name);
      if (predecessor === undefined)
        return [validationError(service.name, `runs after '${name}', and there is no such service`)];
      return isJobMode(predecessor.mode)
        ? []
        : [validationError(service.name, `runs after '${name}', which is not a job`)];
    }),
  );
  const cycle = findCycle(
    byName,
    services.map((service) => service.name),
  );
  if (cycle !== undefined)
    errors.push(
      validationError(cycle[0] ?? "services", `jobs that wait for each other never run: ${cycle.join(" → ")}`),
    );
  return errors;
}

function validateCompletions(serviceName: string, mode: ServiceMode): readonly ValidationError[] {
  if (mode.kind !== "replicated-job") return [];
  const { completions, concurrency } = mode;
  if (completions < 1 || completions > MAX_COMPLETIONS)
    return [validationError(serviceName, `${completions} completions: must be from 1 to ${MAX_COMPLETIONS}`)];
  return concurrency > completions
    ? [validationError(serviceName, `runs ${concurrency} tasks at once, but needs only ${completions} completions`)]
    : [];
}

function validateJobLimits(serviceName: string, job: JobSpec): readonly ValidationError[] {
  const errors: ValidationError[] = [];
  if (!Number.isSafeInteger(job.keptRuns) || job.keptRuns < 1 || job.keptRuns > MAX_RUN_HISTORY)
    errors.push(validationError(serviceName, `keeps ${job.keptRuns} runs: must be from 1 to ${MAX_RUN_HISTORY}`));
  if (!(job.timeoutMs >= 0) || !(job.startingDeadlineMs >= 0))
    errors.push(validationError(serviceName, "timeout and starting deadline must not be negative"));
  return errors;
}

function validateSchedule(
  serviceName: string,
  schedule: NonNullable<JobSpec["schedule"]>,
  nowMs: number,
  nextRunTime: NextRunTime,
): readonly ValidationError[] {
  try {
    return nextRunTime(schedule, nowMs) === undefined
      ? [validationError(serviceName, `schedule '${schedule.cron}' never fires: there is no such date`)]
      : [];
  } catch (error) {
    if (!(error instanceof DavitError)) throw error;
    const scheduleError = validationError(serviceName, error.message);
    return [error.hint === undefined ? scheduleError : { ...scheduleError, hint: error.hint }];
  }
}

/** Returns the first cycle found, as a path from a job back to itself. */
function findCycle(byName: ReadonlyMap<string, ServiceSpec>, names: readonly string[]): readonly string[] | undefined {
  const acyclic = new Set<string>();
  const walk = (name: string, path: readonly string[]): readonly string[] | undefined => {
    const index = path.indexOf(name);
    if (index !== -1) return [...path.slice(index), name];
    if (acyclic.has(name)) return undefined;
    for (const next of byName.get(name)?.job?.after ?? []) {
      const cycle = walk(next, [...path, name]);
      if (cycle !== undefined) return cycle;
    }
    acyclic.add(name);
    return undefined;
  };
  for (const name of names) {
    const cycle = walk(name, []);
    if (cycle !== undefined) return cycle;
  }
  return undefined;
}
