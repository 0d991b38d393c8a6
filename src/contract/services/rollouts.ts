// Defines the API schemas and endpoints for rollouts and for a service's version history.

import { z } from "@hono/zod-openapi";
import { ROLLOUT_STATES } from "../base/constants.ts";
import { endpoint } from "../base/endpoint.ts";
import type { Infer } from "../base/infer.ts";
import { optional, text, timestamp, integer } from "../base/response-fields.ts";
import { versionSourceSchema } from "./service-spec.ts";
import { changedServiceSchema, serviceSchema } from "./services.ts";

const rolloutStateSchema = z.enum(ROLLOUT_STATES);

const rolloutSchema = z
  .object({
    service: text,
    serviceId: text,
    stack: optional(text),
    fromVersion: integer,
    toVersion: integer,
    strategy: z.enum(["rolling", "canary", "blue-green", "rollback"]),
    state: rolloutStateSchema,
    /**
     * The same as `state`, except that a paused rollout shows the state in which it was paused. `isUnderWay` is true
     * while the rollout is in progress, even if it is paused.
     */
    phase: rolloutStateSchema,
    isUnderWay: z.boolean(),
    /** True if the rollout continues only when a user promotes it. */
    waitsForPromotion: z.boolean(),
    message: text,
    progress: optional(z.object({ done: integer, of: integer })),
    startedAt: timestamp,
    completedAt: optional(timestamp),
    /** When the rollout is promoted automatically, provided that its new tasks stay healthy. */
    promotesAt: optional(timestamp),
    /** The time until which the old tasks are kept for a rollback. */
    keptUntil: optional(timestamp),
  })
  .openapi("Rollout");
/** The latest rollout of a service. A first deploy does not count. */
export type RolloutView = Infer<typeof rolloutSchema>;

/** A version is `stable` once it was fully rolled out and its monitor period passed without a failure. */
const versionSchema = z.object({
  version: integer,
  /** True if the service should run this version. After a failed update, its tasks may still run another version. */
  isCurrent: z.boolean(),
  /** The number of running tasks with this version. */
  running: optional(integer),
  stable: z.boolean(),
  image: text,
  /** The digest that the tag in `image` was resolved to. */
  imageDigest: optional(text),
  by: optional(text),
  /** If `by` is "socket": who used it, as their client says, such as "ann@laptop". */
  person: optional(text),
  reason: optional(text),
  source: optional(versionSourceSchema),
  createdAt: timestamp,
  outcome: optional(z.object({ state: rolloutStateSchema, message: text, at: timestamp })),
  /** Set if a manual or automatic rollback has replaced this version. */
  wasRolledBack: optional(z.literal(true)),
  /** Set if no rollback can return to this version: what it needs and has been removed, such as "image app:1@0a1b". */
  lacks: optional(text),
  /** The version that this one replaced, if it is stored. `changes` lists how this version differs from that one. */
  comparedTo: optional(integer),
  changes: z.array(text),
});
/** A stored version of a service: who created it (`by`) and why, and the outcome of its rollout. */
export type VersionHistoryView = Infer<typeof versionSchema>;

const rolloutDetailSchema = z
  .object({
    service: text,
    serviceId: text,
    rollout: optional(rolloutSchema),
    /** Newest first. */
    versions: z.array(versionSchema),
  })
  .openapi("RolloutDetail");
export type RolloutDetailView = Infer<typeof rolloutDetailSchema>;

export const listRollouts = endpoint("GET /v1/rollouts", {
  summary: "Lists the latest rollout of each service, with running rollouts first",
  access: "read",
  query: z.strictObject({ stack: z.exactOptional(z.string()) }),
  answer: z.array(rolloutSchema),
  isCached: true,
});

export const getRollout = endpoint("GET /v1/rollouts/{ref}", {
  summary: "The latest rollout of a service, and its versions with their results, newest first",
  access: "read",
  answer: rolloutDetailSchema,
  isCached: true,
});

export const pauseRollout = endpoint("POST /v1/rollouts/{ref}/pause", {
  summary: "Pauses a rollout: task updates in progress finish, no new task updates start",
  access: "deploy",
  ifMatch: true,
  answer: serviceSchema,
  etag: true,
});

export const resumeRollout = endpoint("POST /v1/rollouts/{ref}/resume", {
  summary: "Resumes a paused rollout and ignores its failures so far",
  access: "deploy",
  ifMatch: true,
  answer: serviceSchema,
  etag: true,
});

export const abortRollout = endpoint("POST /v1/rollouts/{ref}/abort", {
  summary: "Cancels a rollout and returns to the previous version",
  access: "deploy",
  ifMatch: true,
  answer: changedServiceSchema,
  etag: true,
});

export const promoteRollout = endpoint("POST /v1/rollouts/{ref}/promote", {
  summary:
    "Continues a canary or blue-green rollout; if a blue-green rollout has already switched the traffic, removes the old tasks",
  access: "deploy",
  ifMatch: true,
  answer: serviceSchema,
  etag: true,
});
