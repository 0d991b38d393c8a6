// Defines the API schemas and endpoints for listing, deploying and removing stacks.

import { z } from "@hono/zod-openapi";
import { endpoint, booleanParam } from "../base/endpoint.ts";
import type { Infer } from "../base/infer.ts";
import { dangersField } from "../base/problem.ts";
import { optional, text, integer, timestamp } from "../base/response-fields.ts";
import { stackInputsSchema, stackProjectSchema, stackSpecSchema, versionSourceSchema } from "./service-spec.ts";
import { serviceSchema, sharedDatabaseParam } from "./services.ts";
import { taskSchema } from "./tasks.ts";

const stackSchema = z
  .object({
    name: text,
    services: integer,
    desired: integer,
    healthy: integer,
    /** The number of tasks that have ended successfully. They count as desired, but not as healthy. */
    completed: optional(integer),
    /** The number of services that a user has stopped. */
    stopped: optional(integer),
    state: z.enum(["healthy", "converging", "waiting"]),
    /** Set while the stack's tasks are frozen, because it is idle. That does not change `state`. */
    asleep: optional(z.literal(true)),
    /** Set for a preview (a temporary stack): the time at which the stack and its own volumes are removed. */
    expiresAt: optional(timestamp),
  })
  .openapi("Stack");
export type StackView = Infer<typeof stackSchema>;

const stackDetailSchema = z
  .object({ stack: stackSchema, services: z.array(serviceSchema), tasks: z.array(taskSchema), index: integer })
  .openapi("StackDetail");
export type StackDetailView = Infer<typeof stackDetailSchema>;

export const deployStepSchema = z.object({
  kind: z.enum(["create", "update", "remove", "unchanged"]),
  subject: z.object({ kind: z.enum(["service", "volume", "network", "secret", "config"]), name: text }),
  /** For example "image web:v1 → web:v2, replicas 2 → 3". */
  description: text,
  /** The type of the event that the step emits. Absent for `unchanged`. */
  eventType: optional(text),
  replacesTasks: z.boolean(),
  /** How healthy tasks are replaced, as far as that is known now. */
  order: optional(
    z.object({
      kind: z.enum(["start-first", "stop-first"]),
      reason: text,
      overrulesFile: z.boolean(),
      holdsRequests: z.boolean(),
    }),
  ),
});

const deploySchema = z
  .object({
    stack: text,
    revision: integer,
    dryRun: z.boolean(),
    steps: z.array(deployStepSchema),
    warnings: z.array(text),
    /** For a dry run: what the request would need consent for. */
    dangers: dangersField,
    /**
     * The stack's version counter, for use in If-Match. Absent if the stack does not exist. A dry run returns the
     * current value.
     */
    index: optional(integer),
    /** Set for a preview (a temporary stack): the time at which the stack and its own volumes are removed. */
    expiresAt: optional(timestamp),
    /** For a rollback: the deployment to which it returns. */
    returnsTo: optional(z.object({ number: integer, createdAt: timestamp })),
  })
  .openapi("Deploy");
export type DeployView = Infer<typeof deploySchema>;
/** One step of a deploy, as text and as data. A dry run lists exactly the steps that the deploy will emit as events. */
export type UpdateOrderView = NonNullable<DeployStepView["order"]>;
export type DeployStepView = DeployView["steps"][number];

const deployedServiceSchema = z
  .object({
    name: text,
    version: integer,
    /** `repeated`: it was restarted, or its update was tried again. Unchanged services do not count for the outcome. */
    change: z.enum(["added", "updated", "repeated", "unchanged"]),
    fromVersion: optional(integer),
    /** The version to which davit has gone back by itself. */
    returnedTo: optional(integer),
    /** Absent, and `differences` is empty, once the version is no longer stored. */
    image: optional(text),
    differences: z.array(text),
  })
  .openapi("DeployedService");
export type DeployedServiceView = Infer<typeof deployedServiceSchema>;

const deploymentSchema = z
  .object({
    number: integer,
    createdAt: timestamp,
    /** A token's name, or "socket". `person` says who used the socket. */
    by: optional(text),
    person: optional(text),
    source: optional(versionSourceSchema),
    isRollback: z.boolean(),
    /** The number of the deployment to which this rollback returned. */
    returnsTo: optional(integer),
    /** `replaced`: the next deployment came before this one had a result. */
    outcome: z.enum(["running", "succeeded", "failed", "replaced"]),
    failedServices: z.array(text),
    /** Whether a rollback of the stack would now return to this deployment. */
    isRollbackTarget: z.boolean(),
    services: z.array(deployedServiceSchema),
    removed: z.array(z.object({ name: text, version: integer })),
  })
  .openapi("Deployment");
export type DeploymentView = Infer<typeof deploymentSchema>;

const recordedProjectSchema = z
  .object({ ...stackProjectSchema.shape, inputs: optional(stackInputsSchema) })
  .openapi("RecordedProject");
export type RecordedProjectView = Infer<typeof recordedProjectSchema>;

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

export const getStackProject = endpoint("GET /v1/stacks/{name}/project", {
  summary: "The project that a stack was deployed from",
  access: "read",
  answer: recordedProjectSchema,
  params,
});

export const listDeployments = endpoint("GET /v1/stacks/{name}/deployments", {
  summary: "Lists the last deployments of a stack, newest first",
  access: "read",
  answer: z.array(deploymentSchema),
  params,
});

export const deployStack = endpoint("PUT /v1/stacks/{name}", {
  summary: "Deploys or updates a stack. Unchanged services are not touched",
  access: "deploy",
  ifMatch: true,
  query: z.strictObject({
    pull: booleanParam("update the services whose tag has a newer image in its registry"),
    partial: booleanParam("deploy only the services in the body, and remove nothing"),
    keepServices: z
      .string()
      .max(65_536)
      .optional()
      .openapi({ description: "names of services that stay although the body lacks them, separated by commas" }),
    dryRun: booleanParam("only show the plan"),
    allowSharedDatabase: sharedDatabaseParam,
    expiresIn: z
      .string()
      .regex(/^(?:[1-9]\d{0,8}|never)$/, "write a number of seconds, or never")
      .optional()
      .openapi({
        description:
          "makes a new stack a preview, which is removed with its own volumes after this many seconds. For an existing preview it sets a new expiry time; `never` keeps the stack",
      }),
  }),
  body: stackSpecSchema,
  answer: deploySchema,
  params,
  etag: true,
});

export const rollbackStack = endpoint("POST /v1/stacks/{name}/rollback", {
  summary: "Returns a stack to its last good deployment",
  access: "deploy",
  ifMatch: true,
  query: z.strictObject({
    all: booleanParam("agree to undo earlier changes to other services, and to remove added services that have data"),
    dryRun: booleanParam("only show the plan"),
  }),
  answer: deploySchema,
  params,
});

export const removeStack = endpoint("DELETE /v1/stacks/{name}", {
  summary: "Removes a stack with its services and networks",
  access: "deploy",
  ifMatch: true,
  query: z.strictObject({
    volumes: booleanParam("also remove its volumes, and delete their data on all nodes"),
    keepVolumes: z
      .string()
      .max(65_536)
      .optional()
      .openapi({ description: "names of volumes to keep, separated by commas" }),
    dryRun: booleanParam("only show the plan"),
  }),
  answer: deploySchema,
  params,
});
