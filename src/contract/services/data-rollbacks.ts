// Defines the API schemas and endpoints for undoing an update: the backup before it, and the rollback of code and data.

import { z } from "@hono/zod-openapi";
import { booleanParam, endpoint } from "../base/endpoint.ts";
import type { Infer } from "../base/infer.ts";
import { dangersField } from "../base/problem.ts";
import { integer, optional, text, timestamp } from "../base/response-fields.ts";
import { deployStepSchema } from "./stacks.ts";

const updateBackupSchema = z
  .object({
    /** `none`: no update waits for a backup, as after a restart of the coordinator. */
    stage: z.enum(["none", "running", "done", "failed"]),
    doneBytes: integer,
    totalBytes: integer,
    /** Why it has failed. */
    trouble: optional(text),
    /** Why it has not begun yet. */
    waitsFor: optional(text),
    warnings: z.array(text),
  })
  .openapi("UpdateBackup");
export type UpdateBackupView = Infer<typeof updateBackupSchema>;

const dataRollbackSchema = z
  .object({
    stack: text,
    /** Nothing changes before `stopping`, and only `preparing` can end as `failed`. `done` does not mean healthy. */
    stage: z.enum(["preparing", "stopping", "swapping", "starting", "done", "failed"]),
    /** Why it has failed, or what it waits for. */
    message: optional(text),
    /** Set for a restore, which changes no code: the stack that has written the backup. */
    restoresFrom: optional(text),
    /** For a restore: the names of the migrations that run again. */
    migrations: optional(z.array(text)),
    /** The number of the deployment that has written the backup. For a restore, that of the one that runs. */
    returnsTo: integer,
    /** Identifies the backup. */
    backup: text,
    backupAt: timestamp,
    items: z.array(
      z.object({
        kind: z.enum(["volume", "host_folder", "image_volume"]),
        name: text,
        node: text,
        /** The volume, or the path on the host, that has the newer data. */
        keptAs: optional(text),
        /** Set if a user has removed or replaced the data or its node before it could go back. */
        isGivenUp: optional(z.boolean()),
      }),
    ),
  })
  .openapi("DataRollback");
export type DataRollbackView = Infer<typeof dataRollbackSchema>;

export const planSchema = z
  .object({
    rollback: dataRollbackSchema,
    /** Set if an earlier request is still running, or has done the same. This one has then changed nothing. */
    isRepeated: z.boolean(),
    steps: z.array(deployStepSchema),
    warnings: z.array(text),
    /** The data that does not go back, each with the reason. */
    staying: z.array(text),
    dangers: dangersField,
  })
  .openapi("DataRollbackPlan");
export type DataRollbackPlanView = Infer<typeof planSchema>;

const params = z.object({ name: z.string().min(1).max(255) });

export const getUpdateBackup = endpoint("GET /v1/stacks/{name}/update-backup", {
  summary: "The backup for which an update of the stack waits. The answer comes when it ends, or after a second",
  access: "deploy",
  answer: updateBackupSchema,
  params,
});

export const requestDataRollback = endpoint("POST /v1/stacks/{name}/data-rollback", {
  summary: "Returns a stack and its data to the backup from before its last update. The newer data is kept",
  access: "deploy",
  query: z.strictObject({ dryRun: booleanParam("only show the plan") }),
  body: z.strictObject({
    include: z
      .exactOptional(z.array(z.string().min(1).max(4_096)).max(256))
      .openapi({ description: "folders of hosts that go back too; for admins" }),
    snapshot: z
      .exactOptional(z.string().min(4).max(64))
      .openapi({ description: "return to the backup from before an update that has this snapshot" }),
    allowNewerData: z.exactOptional(z.boolean()).openapi({ description: "go on although some data cannot go back" }),
    backup: z
      .exactOptional(z.string().max(64))
      .openapi({ description: "refuse unless this is still the backup of the plan" }),
  }),
  answer: planSchema,
  params,
});

export const getDataRollback = endpoint("GET /v1/stacks/{name}/data-rollback", {
  summary: "The last rollback or restore of a stack's data",
  access: "read",
  answer: dataRollbackSchema,
  params,
});
