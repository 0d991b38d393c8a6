// Defines the API schemas and endpoints about the coordinator itself: health, version, events, audit log, backup, and
// the progress stream that CLI commands wait on.

import { z } from "@hono/zod-openapi";
import { optional, text, time, whole } from "./answer-fields.ts";
import { endpoint, flag, number } from "./endpoint.ts";
import { taskSchema } from "./tasks.ts";
import type { Of } from "./of.ts";

export const healthSchema = z.object({ status: z.literal("ok"), revision: whole }).openapi("Health");
/** The response of the health check, for load balancers and scripts. */
export type HealthView = Of<typeof healthSchema>;

export const versionSchema = z
  .object({
    version: text,
    protocol: whole,
    clusterId: text,
    epoch: whole,
    revision: whole,
    addressPool: text,
    /** The caller of this request. The owner of the Unix socket is an admin. */
    caller: optional(z.object({ name: text, role: z.enum(["admin", "deployer", "viewer"]), stack: optional(text) })),
  })
  .openapi("Version");
export type VersionView = Of<typeof versionSchema>;

const subject = z.object({ kind: text, id: text, name: text });

const recoverySchema = z
  .object({
    key: text,
    /** The state backup on each node. `at` is absent until this coordinator has sent a backup since it started. */
    copies: z.array(z.object({ node: text, at: optional(time), sizeBytes: optional(whole), problem: optional(text) })),
  })
  .openapi("Recovery");
export type RecoveryView = Of<typeof recoverySchema>;

const eventSchema = z
  .object({
    seq: whole,
    revision: whole,
    at: time,
    type: text,
    subject,
    message: text,
    data: optional(z.record(text, z.union([text, z.number(), z.boolean()]))),
  })
  .openapi("Event");
export type EventView = Of<typeof eventSchema>;

const auditSchema = z
  .object({
    seq: whole,
    revision: whole,
    at: time,
    actor: text,
    action: text,
    subject: text,
    outcome: z.enum(["ok", "refused"]),
    message: text,
    count: optional(whole),
    firstAt: optional(time),
  })
  .openapi("AuditEntry");
export type AuditView = Of<typeof auditSchema>;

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
    /** What the service is waiting for, or why it failed. Never empty while `done` is false. */
    message: text,
    desired: whole,
    healthy: whole,
    updated: whole,
    tasks: z.array(taskSchema),
  })
  .openapi("Progress");
/** A service's progress towards its desired state. A waiting CLI command ends when `done` is true. */
export type ProgressView = Of<typeof progressSchema>;

/** A query parameter can be given once (a string) or several times (an array). */
const ids = z
  .union([z.string(), z.array(z.string()).max(500)])
  .openapi({ type: "array", items: { type: "string" }, description: "IDs of services" });

const last = optional(
  z.coerce.number().pipe(z.int().min(1).max(1_000)).openapi({
    type: "integer",
    description: "begin with the newest N that are stored, at most 1000; not with `since`",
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
    "Follows new events, after `since` or Last-Event-ID; 410 if these are no longer stored. With `past`, only the stored events",
  access: "read",
  query: z.strictObject({
    since: number("sequence number of the last event seen"),
    last,
    past: flag("end the stream after the stored events"),
    type: z.exactOptional(z.string().max(255).openapi({ description: "prefix of the event's type, such as task." })),
  }),
  answer: eventSchema,
  sends: "events",
});

export const getAudit = endpoint("GET /v1/audit", {
  summary: "Who changed what, oldest first",
  access: "admin",
  query: z.strictObject({
    since: number("start after this sequence number"),
    last,
    limit: number("number of entries, at most 1000"),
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
  summary: "Key that opens the copies of the coordinator's state on the nodes, and how old they are",
  access: "admin",
  answer: recoverySchema,
});

export const getProgress = endpoint("GET /v1/progress", {
  summary: "Follows the progress of services (`progress`) until all are done (`end`)",
  access: "read",
  query: z.strictObject({ service: ids, waitMonitor: flag("also wait for the monitor period") }),
  answer: z.array(progressSchema),
  sends: "events",
});
