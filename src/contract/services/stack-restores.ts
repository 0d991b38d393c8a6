// Defines the API schemas and endpoints that list the backups of a whole stack, and restore one of them.

import { z } from "@hono/zod-openapi";
import { booleanParam, endpoint } from "../base/endpoint.ts";
import type { Infer } from "../base/infer.ts";
import { integer, optional, text, timestamp } from "../base/response-fields.ts";
import { planSchema } from "./data-rollbacks.ts";

const stackSnapshotSchema = z
  .object({
    id: text,
    at: timestamp,
    /** Set if it was made before an update, and not with the whole cluster. */
    isBeforeUpdate: optional(z.literal(true)),
    /** The names of volumes, NODE:PATH for a host's folder, and SERVICE:PATH for an image's volume. */
    data: z.array(text),
    /** The part of `data` that does not show the same moment as the rest. */
    live: z.array(text),
    /** The total size of its files. With restic before 0.17, only the newest backups have it. */
    bytes: optional(integer),
    /** The number of the stack's newest deployment at that time. */
    deployment: optional(integer),
  })
  .openapi("StackSnapshot");
export type StackSnapshotView = Infer<typeof stackSnapshotSchema>;

const restorePlanSchema = planSchema
  .omit({ steps: true })
  .extend({
    /** Sentences about the code that has written the data, and about what a copy holds. */
    notes: z.array(text),
  })
  .openapi("StackRestorePlan");
export type RestorePlanView = Infer<typeof restorePlanSchema>;

const params = z.object({ name: z.string().min(1).max(255) });

export const listStackSnapshots = endpoint("GET /v1/stacks/{name}/snapshots", {
  summary: "The backups of all data of a stack, oldest first. Also for a stack that was removed",
  access: "deploy",
  answer: z.array(stackSnapshotSchema),
  params,
});

export const restoreStack = endpoint("POST /v1/stacks/{name}/restore", {
  summary: "Gives a stack the data of a backup, and changes no code. The newer data is kept",
  access: "deploy",
  query: z.strictObject({ dryRun: booleanParam("only show the plan") }),
  body: z.strictObject({
    snapshot: z
      .exactOptional(z.string().min(4).max(64))
      .openapi({ description: "the backup; the default is the newest crash-consistent one" }),
    fromStack: z
      .exactOptional(z.string().min(1).max(255))
      .openapi({ description: "take a backup of this stack, and stay stopped; for admins" }),
    allowNewerData: z.exactOptional(z.boolean()).openapi({ description: "go on although some data cannot go back" }),
  }),
  answer: restorePlanSchema,
  params,
});
