// Defines the API schemas and endpoints about the coordinator itself: health, version, events, audit log, backup, and
// the progress stream that CLI commands wait on.

import { z } from "@hono/zod-openapi";
import { endpoint, booleanParam, integerParam } from "../base/endpoint.ts";
import type { Infer } from "../base/infer.ts";
import { optional, text, timestamp, integer } from "../base/response-fields.ts";
import { taskSchema } from "../services/tasks.ts";

export const healthSchema = z
  .object({
    status: z.literal("ok"),
    revision: integer,
    /** False for a new cluster. A coordinator that has lost its data also starts with a new cluster. */
    hasNodes: z.boolean(),
  })
  .openapi("Health");
/** The response of the health check, for load balancers and scripts. */
export type HealthView = Infer<typeof healthSchema>;

export const versionSchema = z
  .object({
    version: text,
    protocol: integer,
    clusterId: text,
    epoch: integer,
    revision: integer,
    addressPool: text,
    /** The caller of this request. The owner of the Unix socket is an admin. */
    caller: optional(
      z.object({
        name: text,
        role: z.enum(["admin", "deployer", "viewer"]),
        stack: optional(text),
        /** Set if the caller's token may see and change only the stacks that match `stack`. */
        confined: optional(z.literal(true)),
      }),
    ),
  })
  .openapi("Version");
export type VersionView = Infer<typeof versionSchema>;

const eventSubjectSchema = z.object({ kind: text, id: text, name: text });

/** `key` is the recovery key, which decrypts the backups of the coordinator's state that are stored on the nodes. */
const recoverySchema = z
  .object({
    key: text,
    /**
     * The state backup on each node. `at` is absent if this coordinator has sent no backup to the node since it
     * started.
     */
    copies: z.array(
      z.object({ node: text, at: optional(timestamp), sizeBytes: optional(integer), problem: optional(text) }),
    ),
  })
  .openapi("Recovery");
export type RecoveryView = Infer<typeof recoverySchema>;

const eventSchema = z
  .object({
    seq: integer,
    revision: integer,
    at: timestamp,
    type: text,
    subject: eventSubjectSchema,
    /** The stack that the subject belongs to. Absent in the oldest stored events. */
    stack: optional(text),
    message: text,
    /**
     * The event of a crash has the type `task.failed` and the fields `service` (name), `task` (ID), `attempt` and
     * `node`. The first three select the crashed container in `GET /v1/services/{ref}/logs`.
     */
    data: optional(z.record(text, z.union([text, z.number(), z.boolean()]))),
  })
  .openapi("Event");
export type EventView = Infer<typeof eventSchema>;

const auditSchema = z
  .object({
    seq: integer,
    revision: integer,
    at: timestamp,
    actor: text,
    action: text,
    subject: text,
    outcome: z.enum(["ok", "refused"]),
    message: text,
    /** For an added node: the user that davit logged in as. */
    sshUser: optional(text),
    /** Repeated refusals share one entry. `count` is the number of refusals, and `firstAt` is the time of the first. */
    count: optional(integer),
    firstAt: optional(timestamp),
  })
  .openapi("AuditEntry");
export type AuditView = Infer<typeof auditSchema>;

/**
 * In state "trial", canary or blue-green tasks run beside the old ones. In "switched", a blue-green update has moved
 * the traffic to the new tasks. In "watching", all new tasks are healthy and are still being monitored for failures.
 */
export const progressSchema = z
  .object({
    service: text,
    serviceId: text,
    state: z.enum([
      "converging",
      "converged",
      "trial",
      "switched",
      "watching",
      "paused",
      "rolling_back",
      "rolled_back",
      "unplaceable",
      "removed",
      "removing",
    ]),
    done: z.boolean(),
    ok: z.boolean(),
    /** Set if the service has converged without running tasks: it is stopped, has completed, or its run was cancelled. */
    result: optional(z.enum(["stopped", "completed", "cancelled"])),
    /** Set if the change has failed only because of this service, which it depends on. */
    failedDependency: optional(text),
    /** The dependency that the service waits for. */
    awaitedDependency: optional(text),
    /** Set for a job. Its counts are those of completed tasks. */
    isJob: optional(z.boolean()),
    /** Set while a service that others wait for has failed, and has attempts left. */
    isRetrying: optional(z.boolean()),
    /**
     * Set if davit has undone the update, or is doing so. `task` is a task of the failed version that has logs.
     * `updatedServices` are the other services of the same deployment, which keep their new versions.
     */
    failedUpdate: optional(z.object({ task: optional(taskSchema), updatedServices: z.array(text) })),
    /**
     * Set while a service of the newest deployment fails. `mixture` says in words what else is no longer as in the last
     * good deployment, and `rollbackCommand` returns to that.
     */
    deployment: optional(z.object({ mixture: z.array(text), rollbackCommand: optional(text) })),
    /** Set while the service fails, if its stack has a backup from before the update: the way back, and its cost. */
    dataRollback: optional(text),
    /** Set while a worker is monitored that has not waited for its image's ports: the time that it has skipped. */
    skippedWaitMs: optional(integer),
    /** How many connections were still in use when the update stopped the old tasks. Absent if there were none. */
    cutConnections: optional(integer),
    /** Set if the tasks are as wanted, but no node serves the service's HTTP routes. */
    isUnserved: optional(z.boolean()),
    /** The host names of the service's routes that have no certificate yet. Absent if there are none. */
    hostsWithoutCertificate: optional(z.array(text)),
    /** What the service is waiting for, or why it failed. Never empty while `done` is false. */
    message: text,
    desired: integer,
    healthy: integer,
    updated: integer,
    tasks: z.array(taskSchema),
  })
  .openapi("Progress");
/** A service's progress towards its desired state. A waiting CLI command ends when `done` is true. */
export type ProgressView = Infer<typeof progressSchema>;

/** A query parameter can be given once (a string) or several times (an array). */
const serviceIdsParam = z
  .union([z.string(), z.array(z.string()).max(500)], { error: "name from 1 to 500 services" })
  .openapi({ type: "array", items: { type: "string" }, description: "IDs or names of services" });

const lastParam = optional(
  z.coerce.number().pipe(z.int().min(1).max(1_000)).openapi({
    type: "integer",
    description: "start with the newest N stored entries, at most 1000; cannot be combined with `since`",
  }),
);

export const getHealth = endpoint("GET /v1/health", {
  summary: "Checks whether the coordinator answers",
  access: "none",
  answer: healthSchema,
});

export const getVersion = endpoint("GET /v1/version", {
  summary: "Version, cluster, epoch, revision, and the caller's role",
  access: "read",
  answer: versionSchema,
});

export const getEvents = endpoint("GET /v1/events", {
  summary:
    "Streams new events, starting after `since` or Last-Event-ID; responds with 410 if the requested events are no longer stored. With `past`, only the stored events",
  access: "read",
  query: z.strictObject({
    since: z.exactOptional(
      z.union([z.coerce.number().pipe(z.int().min(0)), z.string().max(64)]).openapi({
        type: ["integer", "string"],
        description:
          "sequence number of the last event seen, a time such as 2026-01-31T12:00:00Z, or a duration such as 12h",
      }),
    ),
    last: lastParam,
    past: booleanParam("end the stream after the stored events"),
    type: z.exactOptional(z.string().max(255).openapi({ description: "prefix of the event's type, such as task." })),
  }),
  answer: eventSchema,
  sends: "events",
});

export const getAudit = endpoint("GET /v1/audit", {
  summary: "The audit log, oldest first",
  access: "admin",
  query: z.strictObject({
    since: integerParam("start after this sequence number"),
    last: lastParam,
    limit: integerParam("number of entries, at most 1000"),
  }),
  answer: z.array(auditSchema),
});

export const getBackup = endpoint("GET /v1/backup", {
  summary: "Backup of the coordinator with its keys, as a tar.gz archive. Whoever has it controls the cluster",
  access: "admin",
  answer: z.string().openapi({ format: "binary" }),
  sends: "archive",
});

export const getRecovery = endpoint("GET /v1/recovery", {
  summary: "The recovery key, which decrypts the state backups on the nodes, and the age of each backup",
  access: "admin",
  answer: recoverySchema,
});

export const getProgress = endpoint("GET /v1/progress", {
  summary: "Follows the progress of services (`progress`) until all are done (`end`)",
  access: "read",
  query: z.strictObject({
    service: serviceIdsParam,
    waitMonitor: booleanParam("also wait until the monitoring period after an update has ended"),
  }),
  answer: z.array(progressSchema),
  sends: "events",
});
