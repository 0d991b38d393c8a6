// Defines the policy for updating a service to a new version and for rolling it back. Durations are in milliseconds.

import { z } from "@hono/zod-openapi";
import { durationMs, optional } from "../base/fields.ts";
import type { Infer } from "../base/infer.ts";

/**
 * A number of a service's tasks, or a percentage of them. A percentage is rounded down, but never below one task.
 */
const countOrPercentSchema = z.union([z.strictObject({ tasks: z.number() }), z.strictObject({ percent: z.number() })]);
export type CountOrPercent = Infer<typeof countOrPercentSchema>;

/** The alternatives to a rolling update in batches. */
const strategySchema = z.discriminatedUnion("kind", [
  /** Canary: a few new tasks start beside the old ones. No old task stops until the rollout is promoted (approved). */
  z.strictObject({
    kind: z.literal("canary"),
    canaries: countOrPercentSchema,
    /**
     * How long all canaries must be healthy before the automatic promotion. If absent, a user must promote the rollout.
     */
    holdMs: optional(durationMs),
    /** The load-balancing weight of each canary until the promotion, from 0 to 100. All other tasks have 100. */
    weight: z.number(),
  }),
  /**
   * Blue-green: all new tasks start beside the old ones. Then all traffic switches at once, and the old tasks are kept
   * for `keepMs`.
   */
  z.strictObject({ kind: z.literal("blue-green"), holdMs: optional(durationMs), keepMs: durationMs }),
]);
export type UpdateStrategy = Infer<typeof strategySchema>;

const requiredFields = {
  /** The number of tasks that are updated at once. 0 means all. */
  parallelism: z.number(),
  /** The delay between batches. */
  delayMs: z.number(),
  order: z.enum(["start-first", "stop-first"]),
  failureAction: z.enum(["pause", "continue", "rollback"]),
  /** The fraction of tasks, from 0 to 1, that may fail before `failureAction` applies. */
  maxFailureRatio: z.number(),
  /**
   * The monitoring period, which starts when all tasks are updated. A failure within it still triggers `failureAction`.
   * The period does not delay the rollout.
   */
  monitorMs: z.number(),
} as const;
const optionalFields = {
  /**
   * Overrides `parallelism` with a percentage of the tasks, from 1 to 100. The result is rounded down, but never
   * below one task.
   */
  parallelismPercent: optional(z.number()),
  /** If absent, tasks are updated in batches. A rollback policy never has a strategy. */
  strategy: optional(strategySchema),
  /**
   * If a rollout makes no progress for this long, `failureAction` applies. If that action is `continue`, the rollout is
   * paused instead. Without this field, the default deadline applies.
   */
  progressDeadlineMs: optional(z.number()),
  /** Update one site after the other. `parallelism` then applies within a site. */
  bySite: optional(z.literal(true)),
} as const;

export const policySchema = z.strictObject({ ...requiredFields, ...optionalFields }).openapi("UpdatePolicy");
export type UpdatePolicy = Infer<typeof policySchema>;

/** A partial policy with the fields to change. */
export const policyPatchSchema = z.strictObject({
  parallelism: optional(requiredFields.parallelism),
  delayMs: optional(requiredFields.delayMs),
  order: optional(requiredFields.order),
  failureAction: optional(requiredFields.failureAction),
  maxFailureRatio: optional(requiredFields.maxFailureRatio),
  monitorMs: optional(requiredFields.monitorMs),
  ...optionalFields,
});
