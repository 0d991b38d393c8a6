// Reads `x-davit.schedule`, `x-davit.after` and `x-davit.job`, which define when and how a job runs. A service is a job
// if it has one of these keys, or if `deploy.mode` is replicated-job or global-job.

import { type JobSpec, MAX_RUN_HISTORY, type NextRunTime } from "#core/model/services/job.ts";
import type { RestartPolicy, ServiceMode } from "#core/model/services/service-spec.ts";
import { type ComposeNode, get, type MapNode } from "../tree/node.ts";
import { type KeyTable, rowsForChildKeys, keyRow, X_DAVIT_PATH } from "../values/key-row.ts";
import type { ComposeReader } from "../values/reader.ts";
import { readSchedule } from "../values/schedule.ts";

export const JOB_KEYS: KeyTable = {
  [`${X_DAVIT_PATH}.schedule`]: keyRow(
    "davit",
    "a cron expression with five fields, or six with seconds first; makes the service a job",
  ),
  ...rowsForChildKeys(`${X_DAVIT_PATH}.schedule`, keyRow("davit"), "cron"),
  [`${X_DAVIT_PATH}.schedule.timezone`]: keyRow("davit", "default: UTC"),
  [`${X_DAVIT_PATH}.after`]: keyRow("davit", "runs each time after these jobs have succeeded; makes the service a job"),
  [`${X_DAVIT_PATH}.job`]: keyRow("davit", "options for the job's runs; makes the service a job"),
  [`${X_DAVIT_PATH}.job.completions`]: keyRow(
    "davit",
    "how many tasks must succeed, deploy.replicas at a time; default: deploy.replicas",
  ),
  [`${X_DAVIT_PATH}.job.overlap`]: keyRow(
    "davit",
    "what to do if a run is due while another run is active: forbid (default), allow or replace",
  ),
  [`${X_DAVIT_PATH}.job.starting_deadline`]: keyRow("davit", "how late a run may start; default: 1h"),
  [`${X_DAVIT_PATH}.job.timeout`]: keyRow("davit", "a run that takes longer fails; default: no limit"),
  [`${X_DAVIT_PATH}.job.history`]: keyRow("davit", "how many ended runs are kept with their logs; default: 10"),
};
const COMPLETIONS_RANGE = { min: 1, max: 10_000, integerOnly: true } as const;
const HISTORY_RANGE = { min: 1, max: MAX_RUN_HISTORY, integerOnly: true } as const;

/** The default settings of a job. */
export const DEFAULT_JOB: JobSpec = {
  after: [],
  overlap: "forbid",
  // A nightly run is still useful if it starts an hour late.
  startingDeadlineMs: 3_600_000,
  timeoutMs: 0,
  keptRuns: 10,
};
/** The default restart policy of jobs. A task that still fails after five restarts is unlikely to succeed. */
export const DEFAULT_JOB_RESTART_POLICY: RestartPolicy = {
  condition: "on-failure",
  delayMs: 1_000,
  maxAttempts: 5,
  windowMs: 0,
};

export type JobKeys = {
  readonly schedule: ComposeNode | undefined;
  readonly after: ComposeNode | undefined;
  readonly job: MapNode | undefined;
};

export type JobContext = {
  readonly reader: ComposeReader;
  readonly nextRunTime: NextRunTime;
  /** Returns the full name of a service in the same Compose file. Other names are returned unchanged. */
  readonly fullServiceNameOf: (key: string) => string;
};

/** Extracts the x-davit keys that make a service a job. */
export function readJobKeys(reader: ComposeReader, extension: MapNode | undefined, path: string): JobKeys {
  return {
    schedule: get(extension, "schedule"),
    after: get(extension, "after"),
    job: reader.section(get(extension, "job"), `${path}.x-davit.job`, `${X_DAVIT_PATH}.job`),
  };
}

export function hasJobKeys({ schedule, after, job }: JobKeys): boolean {
  return schedule !== undefined || after !== undefined || job !== undefined;
}

/** Builds the mode of a replicated job from `deploy.replicas` and `x-davit.job.completions`. */
export function readJobMode(
  reader: ComposeReader,
  { job }: JobKeys,
  replicas: number | undefined,
  path: string,
): ServiceMode {
  const completions = reader.number(get(job, "completions"), `${path}.x-davit.job.completions`, COMPLETIONS_RANGE);
  if (completions === undefined) return { kind: "replicated-job", completions: replicas ?? 1, concurrency: 0 };
  return { kind: "replicated-job", completions, concurrency: Math.min(replicas ?? 1, completions) };
}

/** Reads the triggers of a job and the options of its runs. */
export function readJob(context: JobContext, keys: JobKeys, path: string): JobSpec {
  const { reader, fullServiceNameOf } = context;
  const keyPath = `${path}.x-davit`;
  const { job } = keys;
  const schedule =
    keys.schedule === undefined ? undefined : readSchedule(context, keys.schedule, `${keyPath}.schedule`);
  if (schedule !== undefined && keys.after !== undefined)
    reader.reportProblem(
      keys.after.at,
      `${keyPath}.after`,
      "cannot be combined with 'schedule': a job runs either on a schedule or after other jobs",
    );
  return {
    after: reader.textList(keys.after, `${keyPath}.after`).map(fullServiceNameOf).toSorted(),
    overlap:
      reader.oneOf(get(job, "overlap"), `${keyPath}.job.overlap`, ["forbid", "allow", "replace"]) ??
      DEFAULT_JOB.overlap,
    startingDeadlineMs:
      reader.duration(get(job, "starting_deadline"), `${keyPath}.job.starting_deadline`) ??
      DEFAULT_JOB.startingDeadlineMs,
    timeoutMs: reader.duration(get(job, "timeout"), `${keyPath}.job.timeout`) ?? DEFAULT_JOB.timeoutMs,
    keptRuns: reader.number(get(job, "history"), `${keyPath}.job.history`, HISTORY_RANGE) ?? DEFAULT_JOB.keptRuns,
    ...(schedule === undefined ? {} : { schedule }),
  };
}
