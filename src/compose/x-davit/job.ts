// Reads `x-davit.schedule`, `x-davit.after` and `x-davit.job`, which define when and how a job runs. A service is a job
// if it has one of these keys, or if `deploy.mode` is replicated-job or global-job.

import { DavitError } from "../../core/model/errors.ts";
import { type JobSchedule, type JobSpec, MAX_KEPT_RUNS, type NextTick } from "../../core/model/job.ts";
import type { RestartPolicy, ServiceMode } from "../../core/model/service-spec.ts";
import { type ComposeNode, get, type MapNode, type Place } from "../tree/node.ts";
import { type KeyTable, under, v } from "../keys/row.ts";
import type { Reader } from "../spec/reader.ts";

const PATTERN = "services.*.x-davit";

export const JOB_KEYS: KeyTable = {
  [`${PATTERN}.schedule`]: v(
    "davit",
    "a cron expression with five fields, or six with seconds first; makes the service a job",
  ),
  ...under(`${PATTERN}.schedule`, v("davit"), "cron"),
  [`${PATTERN}.schedule.timezone`]: v("davit", "default: UTC"),
  [`${PATTERN}.after`]: v("davit", "runs each time after these jobs have succeeded; makes the service a job"),
  [`${PATTERN}.job`]: v("davit", "options of its runs; makes the service a job"),
  [`${PATTERN}.job.completions`]: v("davit", "how many tasks must succeed; deploy.replicas is how many run at once"),
  [`${PATTERN}.job.overlap`]: v(
    "davit",
    "what to do if a run is due while another one runs: forbid (default), allow or replace",
  ),
  [`${PATTERN}.job.starting_deadline`]: v("davit", "how late a run may start; default: 1h"),
  [`${PATTERN}.job.timeout`]: v("davit", "a run that takes longer fails; default: no limit"),
  [`${PATTERN}.job.history`]: v("davit", "how many ended runs are kept with their logs; default: 10"),
};
const COUNT = { min: 1, max: 10_000, whole: true } as const;
const KEPT = { min: 1, max: MAX_KEPT_RUNS, whole: true } as const;

/** A nightly run is still useful if it starts an hour late. */
const DEFAULT_STARTING_DEADLINE_MS = 3_600_000;
const DEFAULT_KEPT_RUNS = 10;
const DEFAULT_TIMEZONE = "UTC";
/** The default restart policy of jobs. A task that has failed six times is unlikely to succeed. */
export const JOB_RESTART: RestartPolicy = { condition: "on-failure", delayMs: 1_000, maxAttempts: 5, windowMs: 0 };

export type JobKeys = {
  readonly schedule: ComposeNode | undefined;
  readonly after: ComposeNode | undefined;
  readonly job: MapNode | undefined;
};

/** Extracts the x-davit keys that make a service a job. */
export function jobKeys(reader: Reader, extension: MapNode | undefined, path: string): JobKeys {
  return {
    schedule: get(extension, "schedule"),
    after: get(extension, "after"),
    job: reader.section(get(extension, "job"), `${path}.x-davit.job`, `${PATTERN}.job`),
  };
}

export function asksForJob({ schedule, after, job }: JobKeys): boolean {
  return schedule !== undefined || after !== undefined || job !== undefined;
}

/** Builds the mode of a replicated job from `deploy.replicas` and `x-davit.job.completions`. */
export function readJobMode(reader: Reader, { job }: JobKeys, replicas: number | undefined, path: string): ServiceMode {
  const completions = reader.number(get(job, "completions"), `${path}.x-davit.job.completions`, COUNT);
  if (completions === undefined) return { kind: "replicated-job", completions: replicas ?? 1, concurrency: 0 };
  return { kind: "replicated-job", completions, concurrency: Math.min(replicas ?? 1, completions) };
}

export type JobReading = {
  readonly reader: Reader;
  readonly nextTick: NextTick;
  /** Returns the full name of a service in this file. Other names are returned unchanged. */
  readonly serviceName: (key: string) => string;
};

/** Reads the triggers of a job and the options of its runs. */
export function readJob(context: JobReading, keys: JobKeys, path: string): JobSpec {
  const { reader, serviceName } = context;
  const where = `${path}.x-davit`;
  const { job } = keys;
  const schedule = keys.schedule === undefined ? undefined : readSchedule(context, keys.schedule, `${where}.schedule`);
  if (schedule !== undefined && keys.after !== undefined)
    reader.problem(
      keys.after.at,
      `${where}.after`,
      "cannot be combined with schedule: a job runs on a schedule or after other jobs",
    );
  return {
    after: reader.texts(keys.after, `${where}.after`).map(serviceName).toSorted(),
    overlap: reader.word(get(job, "overlap"), `${where}.job.overlap`, ["forbid", "allow", "replace"]) ?? "forbid",
    startingDeadlineMs:
      reader.duration(get(job, "starting_deadline"), `${where}.job.starting_deadline`) ?? DEFAULT_STARTING_DEADLINE_MS,
    timeoutMs: reader.duration(get(job, "timeout"), `${where}.job.timeout`) ?? 0,
    keptRuns: reader.number(get(job, "history"), `${where}.job.history`, KEPT) ?? DEFAULT_KEPT_RUNS,
    ...(schedule === undefined ? {} : { schedule }),
  };
}

/** Reads a cron expression such as "0 3 * * *", or a mapping {cron, timezone}. */
export function readSchedule(
  context: Pick<JobReading, "reader" | "nextTick">,
  node: ComposeNode,
  path: string,
  pattern = `${PATTERN}.schedule`,
): JobSchedule | undefined {
  const { reader } = context;
  const map = node.kind === "map" ? reader.section(node, path, pattern) : undefined;
  const cronNode = map === undefined ? node : get(map, "cron");
  if (cronNode === undefined) return reader.problem(node.at, path, 'lacks cron, such as "0 3 * * *"');
  const cron = reader.text(cronNode, map === undefined ? path : `${path}.cron`)?.trim();
  const timezone = reader.text(get(map, "timezone"), `${path}.timezone`) ?? DEFAULT_TIMEZONE;
  if (cron === undefined) return undefined;
  checkFires(context, cronNode.at, path, { cron, timezone });
  return { cron, timezone };
}

function checkFires(
  { reader, nextTick }: Pick<JobReading, "reader" | "nextTick">,
  at: Place,
  path: string,
  schedule: JobSchedule,
): void {
  try {
    if (nextTick(schedule, 0) === undefined)
      reader.problem(at, path, `'${schedule.cron}' never fires: there is no such date`);
  } catch (error) {
    if (!(error instanceof DavitError)) throw error;
    reader.problem(at, path, `${error.message}${error.wayOut === undefined ? "" : `; ${error.wayOut}`}`);
  }
}
