// Defines the API schemas and endpoints for listing, deploying and removing stacks.

import { z } from "@hono/zod-openapi";
import { optional, text, whole } from "./answer-fields.ts";
import { endpoint, flag } from "./endpoint.ts";
import { stackSpecSchema } from "./service-spec.ts";
import { serviceSchema } from "./services.ts";
import { taskSchema } from "./tasks.ts";
import type { Of } from "./of.ts";

const stackSchema = z
  .object({
    name: text,
    services: whole,
    desired: whole,
    healthy: whole,
    state: z.enum(["healthy", "converging", "waiting"]),
  })
  .openapi("Stack");
export type StackView = Of<typeof stackSchema>;

const stackDetailSchema = z
  .object({ stack: stackSchema, services: z.array(serviceSchema), tasks: z.array(taskSchema), index: whole })
  .openapi("StackDetail");
export type StackDetailView = Of<typeof stackDetailSchema>;

const deploySchema = z
  .object({
    stack: text,
    revision: whole,
    dryRun: z.boolean(),
    steps: z.array(
      z.object({
        kind: z.enum(["create", "update", "remove", "unchanged"]),
        subject: z.object({ kind: z.enum(["service", "volume", "network", "secret"]), name: text }),
        /** For example "image web:v1 → web:v2, replicas 2 → 3". */
        description: text,
        /** The type of the event that the step emits. Absent for `unchanged`. */
        eventType: optional(text),
        replacesTasks: z.boolean(),
      }),
    ),
    warnings: z.array(text),
    /** The stack's index, for If-Match. Absent if the stack does not exist. A dry run returns the current index. */
    index: optional(whole),
  })
  .openapi("Deploy");
export type DeployView = Of<typeof deploySchema>;
/** One step of a deploy, as text and as data. A dry run lists exactly the steps that the deploy will emit as events. */
export type DeployStepView = DeployView["steps"][number];

const params = z.object({ name: z.string().min(1).max(255) });

export const listStacks = endpoint("GET /v1/stacks", {
  summary: "Lists the stacks",
  access: "read",
  answer: z.array(stackSchema),
  isCached: true,
});

export const getStack = endpoint("GET /v1/stacks/{name}", {
  summary: "One stack with its services and current tasks",
  access: "read",
  answer: stackDetailSchema,
  params,
  isCached: true,
  etag: true,
});

export const deployStack = endpoint("PUT /v1/stacks/{name}", {
  summary: "Deploys or updates a stack. Unchanged services are not touched",
  access: "deploy",
  ifMatch: true,
  query: z.strictObject({ dryRun: flag("only show the plan") }),
  body: stackSpecSchema,
  answer: deploySchema,
  params,
  etag: true,
});

export const removeStack = endpoint("DELETE /v1/stacks/{name}", {
  summary: "Removes a stack with its services and networks",
  access: "deploy",
  ifMatch: true,
  query: z.strictObject({ volumes: flag("also remove its volumes, and delete their data on all nodes") }),
  answer: deploySchema,
  params,
});
