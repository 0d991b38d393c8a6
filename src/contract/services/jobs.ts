// Defines the API schemas and endpoints for jobs and their runs. A job's `index` is its version counter, which is used
// as its ETag.

import { z } from "@hono/zod-openapi";
import { endpoint, integerParam } from "../base/endpoint.ts";
import type { Infer } from "../base/infer.ts";
import { optional, text, timestamp, integer } from "../base/response-fields.ts";
import { jobSpecSchema, modeSchema } from "./service-spec.ts";
import { logQuery } from "./tasks.ts";

const runSchema = z
  .object({
    number: integer,
    version: integer,
    cause: z.enum(["deployed", "scheduled", "requested", "after"]),
    state: z.enum(["running", "succeeded", "failed", "cancelled", "skipped"]),
    createdAt: timestamp,
    endedAt: optional(timestamp),
    /** The run's scheduled time. */
    tickAt: optional(timestamp),
    /** The number of earlier scheduled times that were missed. This run replaces the missed runs. */
    missed: optional(integer),
    message: text,
    /** The number of completed tasks. */
    completed: integer,
    /** The number of tasks that must complete. */
    wanted: integer,
  })
  .openapi("Run");
export type RunView = Infer<typeof runSchema>;

/** The fields that the list view and the detail view of a job share. */
const jobFields = {
  id: text,
  index: integer,
  name: text,
  stack: optional(text),
  image: text,
  mode: modeSchema,
  schedule: optional(z.object({ cron: text, timezone: text })),
  /** Full names of the jobs that this job runs after. */
  after: z.array(text),
  suspended: z.boolean(),
  /** Set if a user has stopped the job. */
  stopped: optional(z.literal(true)),
  nextRunAt: optional(timestamp),
  lastRun: optional(runSchema),
  /** The numbers of the runs in progress. */
  active: z.array(integer),
} as const;

const jobSchema = z.object(jobFields).openapi("Job");
/** A job (a service that runs to completion) and the state of its runs. */
export type JobView = Infer<typeof jobSchema>;

const jobDetailSchema = z
  .object({
    ...jobFields,
    /** The stored runs, newest first. */
    runs: z.array(runSchema),
    spec: jobSpecSchema,
  })
  .openapi("JobDetail");
export type JobDetailView = Infer<typeof jobDetailSchema>;

export const listJobs = endpoint("GET /v1/jobs", {
  summary: "Lists the jobs, with their last and next run",
  access: "read",
  query: z.strictObject({ stack: z.exactOptional(z.string()) }),
  answer: z.array(jobSchema),
  isCached: true,
});

export const getJob = endpoint("GET /v1/jobs/{ref}", {
  summary: "One job with its runs, newest first",
  access: "read",
  answer: jobDetailSchema,
  isCached: true,
  etag: true,
});

export const runJob = endpoint("POST /v1/jobs/{ref}/run", {
  summary: "Starts a run now",
  access: "deploy",
  ifMatch: true,
  answer: jobSchema,
  etag: true,
});

export const cancelJob = endpoint("POST /v1/jobs/{ref}/cancel", {
  summary: "Cancels the active runs of a job, and stops their tasks",
  access: "deploy",
  ifMatch: true,
  query: z.strictObject({ run: integerParam("cancel only this run") }),
  answer: jobSchema,
  etag: true,
});

export const suspendJob = endpoint("POST /v1/jobs/{ref}/suspend", {
  summary: "Suspends a job: no scheduled runs start; an active run continues",
  access: "deploy",
  ifMatch: true,
  answer: jobSchema,
  etag: true,
});

export const resumeJob = endpoint("POST /v1/jobs/{ref}/resume", {
  summary: "Resumes a job; missed runs are not started",
  access: "deploy",
  ifMatch: true,
  answer: jobSchema,
  etag: true,
});

export const getJobLogs = endpoint("GET /v1/jobs/{ref}/logs", {
  summary: "Logs of one run, by default the latest: server-sent events of the types `log` and `note`",
  access: "read",
  query: logQuery.extend({ run: integerParam("number of the run") }),
  sends: "events",
});
