// Defines the API schemas and endpoints for services.

import { z } from "@hono/zod-openapi";
import { ROLLOUT_STATES } from "../base/constants.ts";
import { endpoint, booleanParam } from "../base/endpoint.ts";
import { MAX_ITEMS, patchMap } from "../base/fields.ts";
import type { Infer } from "../base/infer.ts";
import { optional, text, timestamp, integer } from "../base/response-fields.ts";
import { autoscaleSpecSchema, modeSchema, portSchema, serviceSpecSchema, volumeSpecSchema } from "./service-spec.ts";
import { hostPortSchema, logQuery, taskSchema } from "./tasks.ts";
import { policyPatchSchema } from "./update-policy.ts";

const endpointsSchema = z
  .object({
    service: text,
    /** The service's virtual IP. Absent if its names resolve directly to its tasks. */
    address: optional(text),
    /** The published ports, once nodes accept connections on them. */
    ports: z.array(hostPortSchema),
    endpoints: z.array(
      z.object({
        task: text,
        taskId: text,
        node: text,
        address: text,
        weight: integer,
        /**
         * The load-balancing state. `in`: the task gets new connections. `waiting`: it is not ready. `out`: it is being
         * removed and gets no new connections.
         */
        standing: z.enum(["in", "waiting", "out"]),
      }),
    ),
  })
  .openapi("Endpoints");
/** A service's endpoints: the tasks that its traffic is routed to, according to the coordinator's stored state. */
export type EndpointsView = Infer<typeof endpointsSchema>;

/** A node label that a placement constraint requires. */
const nodeLabelSchema = z.object({ name: text, value: text });

export const failureCauseSchema = z.enum([
  "node_lost",
  "engine_down",
  "placement",
  "not_listening",
  "image",
  "container_start",
  "health_check",
  "exit",
  "dependency",
  "update_paused",
  "ended",
  "replacement_blocked",
  "slow_start",
  "disk_full",
]);
/** The reason why a service or a job is not running correctly. */
export type FailureCause = Infer<typeof failureCauseSchema>;

const serviceExplainSchema = z
  .object({
    service: text,
    serviceId: text,
    /** The waiting task that is explained. If absent, the explanation is for one additional task. */
    task: optional(text),
    /** One sentence that says where the task would be placed, or why it cannot be placed. */
    summary: text,
    /** The reasons why tasks are waiting, most frequent first, each with the names of its tasks. */
    waiting: z.array(z.object({ reason: text, tasks: z.array(text) })),
    /**
     * All nodes. Those that can run the task (`takes` is true) come first, sorted by rank. The others follow, sorted by
     * name.
     */
    nodes: z.array(
      z.object({
        node: text,
        nodeId: text,
        takes: z.boolean(),
        /** Why the node cannot run the task. Empty if the node can run it. */
        reason: text,
        /** The label that the node lacks, if that is the reason. */
        missingLabel: optional(nodeLabelSchema),
        /** A placement constraint that the node does not meet, even if `reason` names another cause. */
        unmetConstraint: optional(text),
        /** The rank among the eligible nodes, where 1 is the best. */
        rank: optional(integer),
        /** The scores that rank the eligible nodes, most important first. Lower is better. */
        scores: z.array(z.object({ name: text, value: z.number() })),
        /** The number of the service's tasks that should run on this node. */
        tasks: integer,
      }),
    ),
  })
  .openapi("ServiceExplain");
/** Explains for each node whether a task of the service could be placed there, and why. */
export type ServiceExplainView = Infer<typeof serviceExplainSchema>;
export type NodeExplainView = ServiceExplainView["nodes"][number];

const updateStatusSchema = z.object({
  state: z.enum(["updating", "paused", "completed", "rollback_started", "rollback_paused", "rollback_completed"]),
  startedAt: timestamp,
  completedAt: optional(timestamp),
  message: text,
  /** Set if the service has changed again, and the status does not describe that change yet. */
  isOutdated: optional(z.literal(true)),
});
export type UpdateStatusView = Infer<typeof updateStatusSchema>;

const serviceFields = {
  id: text,
  index: integer,
  name: text,
  stack: optional(text),
  image: text,
  /** The digest that the tag in `image` was resolved to. */
  imageDigest: optional(text),
  mode: modeSchema,
  version: integer,
  previousVersion: optional(integer),
  desired: integer,
  running: integer,
  healthy: integer,
  /** The service's virtual IP. */
  address: optional(text),
  ports: z.array(portSchema),
  /** The ports on which every node accepts connections for the service. Absent if there are none. */
  publishedPorts: optional(z.array(hostPortSchema)),
  /** The number of tasks that have ended successfully and are not restarted. Absent if there are none. */
  completed: optional(integer),
  updateStatus: optional(updateStatusSchema),
  rolloutState: optional(z.enum(ROLLOUT_STATES)),
  /** Set if the service is scaled down because it was idle (scale to zero). */
  asleep: optional(z.literal(true)),
  /** Set while its tasks are frozen, because their whole stack is idle. They still count as healthy. */
  stackAsleep: optional(z.literal(true)),
  /** Set if the number of replicas follows the load. */
  autoscale: optional(autoscaleSpecSchema),
  /** The names of the nodes that the service stays on, because its data is in their folders. */
  folderNodes: optional(z.array(text)),
  /** The data that davit cannot copy. `source` is the host's folder, or the Docker volume for an image's VOLUME. */
  hostData: optional(
    z.array(z.object({ kind: z.enum(["hostFolder", "imageVolume"]), source: text, target: text, node: text })),
  ),
  /** Set if a user has stopped the service. */
  stopped: optional(z.literal(true)),
  /** The reasons why tasks have no node, most frequent first. */
  waiting: z.array(text),
  /**
   * The reason why the service is not running correctly, with a hint and the ID of an affected task. Absent while tasks
   * are merely starting.
   */
  problem: optional(
    z.object({
      cause: failureCauseSchema,
      reason: text,
      hint: text,
      taskId: optional(text),
      /** A label that the task needs and no node has. */
      missingLabel: optional(nodeLabelSchema),
      /** Set while a task keeps failing and being restarted, also in the moments when it runs. */
      isCrashLoop: optional(z.literal(true)),
      /** Set while an update is paused because it has failed. */
      hasFailedUpdate: optional(z.literal(true)),
      /** The routes (host name and path) on whose port no task listens. */
      unservedRoutes: optional(z.array(text)),
    }),
  ),
  /** Set if the service's ingress routes show the maintenance page. */
  maintenance: optional(z.literal(true)),
  createdAt: timestamp,
  updatedAt: timestamp,
};

export const serviceSchema = z.object(serviceFields).openapi("Service");
export type ServiceView = Infer<typeof serviceSchema>;

/** `warnings` says what the change does to the service's data. Absent if there are no warnings. */
export const changedServiceSchema = z
  .object({ ...serviceFields, warnings: optional(z.array(text)) })
  .openapi("ChangedService");

/** `laggingNodes` have not applied the change within a few seconds, and answer as before until they do. */
export const maintainedServiceSchema = z
  .object({ ...serviceFields, laggingNodes: optional(z.array(text)) })
  .openapi("MaintainedService");

const serviceVersionSchema = z.object({
  version: integer,
  hash: text,
  /** Hash of the task template. Tasks are replaced only if this hash changes. */
  templateHash: text,
  /** True once the version has been rolled out and its monitor period has passed without a failure. */
  stable: z.boolean(),
  createdAt: timestamp,
  spec: serviceSpecSchema,
});
export type ServiceVersionView = Infer<typeof serviceVersionSchema>;

const serviceDetailSchema = z
  .object({
    ...serviceFields,
    spec: serviceSpecSchema,
    versions: z.array(serviceVersionSchema),
    tasks: z.array(taskSchema),
  })
  .openapi("ServiceDetail");
export type ServiceDetailView = Infer<typeof serviceDetailSchema>;

const scaleSchema = z.strictObject({ replicas: z.number() }).openapi("Scale");

const servicePatchSchema = z
  .strictObject({
    force: optional(z.boolean()),
    image: optional(z.string().max(4_096)),
    replicas: optional(z.number()),
    command: optional(z.array(z.string().max(131_072)).max(1_000)),
    env: optional(patchMap),
    labels: optional(patchMap),
    update: optional(policyPatchSchema),
    rollback: optional(policyPatchSchema),
  })
  .openapi("ServicePatch");
/**
 * The changes that `service update` can make. An entry of `env` or `labels` with the value null is removed. `force`
 * replaces the tasks even if nothing else changed.
 */
export type ServicePatch = Infer<typeof servicePatchSchema>;

const serviceRequestSchema = z
  .strictObject({
    /**
     * The service's networks and secrets must exist. Each config mount must have the ID of a named config, or be a
     * mount that the service already has.
     */
    spec: serviceSpecSchema,
    /** The volumes to create if they do not exist. Existing volumes are not changed. */
    volumes: optional(z.array(volumeSpecSchema).max(MAX_ITEMS)),
  })
  .openapi("ServiceRequest");
export type ServiceRequest = Infer<typeof serviceRequestSchema>;

export const sharedDatabaseParam = booleanParam("add replicas even on the directory of a database server");
const pullParam = booleanParam("look for a newer image of the tag in its registry");

const rollbackSchema = z.strictObject({ to: optional(z.int().min(1)) }).openapi("Rollback");

export const listServices = endpoint("GET /v1/services", {
  summary: "Lists the services",
  access: "read",
  query: z.strictObject({ stack: z.exactOptional(z.string()) }),
  answer: z.array(serviceSchema),
  isCached: true,
});

export const createService = endpoint("POST /v1/services", {
  summary: "Creates one service, which needs no stack",
  access: "deploy",
  query: z.strictObject({ pull: pullParam, allowSharedDatabase: sharedDatabaseParam }),
  body: serviceRequestSchema,
  answer: changedServiceSchema,
  status: 201,
  etag: true,
});

export const replaceService = endpoint("PUT /v1/services/{ref}", {
  summary: "Replaces the whole specification of a service. An equal one changes nothing",
  access: "deploy",
  ifMatch: true,
  query: z.strictObject({
    pull: pullParam,
    force: booleanParam("replace the tasks even if nothing changes"),
    allowSharedDatabase: sharedDatabaseParam,
  }),
  body: serviceRequestSchema,
  answer: changedServiceSchema,
  etag: true,
});

export const getService = endpoint("GET /v1/services/{ref}", {
  summary: "One service with its specification, versions and tasks",
  access: "read",
  answer: serviceDetailSchema,
  isCached: true,
  etag: true,
});

export const explainService = endpoint("GET /v1/services/{ref}/explain", {
  summary: "Shows for each node whether it can run a task of the service, and why",
  access: "read",
  answer: serviceExplainSchema,
});

export const getEndpoints = endpoint("GET /v1/services/{ref}/endpoints", {
  summary: "The address of a service, and which of its tasks get new connections",
  access: "read",
  answer: endpointsSchema,
});

export const scaleService = endpoint("POST /v1/services/{ref}/scale", {
  summary: "Sets the number of replicas",
  access: "deploy",
  ifMatch: true,
  query: z.strictObject({ allowSharedDatabase: sharedDatabaseParam }),
  body: scaleSchema,
  answer: changedServiceSchema,
  etag: true,
});

export const updateService = endpoint("POST /v1/services/{ref}/update", {
  summary: "Changes parts of the specification, or replaces all tasks (`force`)",
  access: "deploy",
  ifMatch: true,
  query: z.strictObject({ allowSharedDatabase: sharedDatabaseParam }),
  body: servicePatchSchema,
  answer: serviceSchema,
  etag: true,
});

export const restartService = endpoint("POST /v1/services/{ref}/restart", {
  summary: "Replaces all tasks with new ones of the same version, as in an update",
  access: "deploy",
  ifMatch: true,
  answer: serviceSchema,
  etag: true,
});

export const stopService = endpoint("POST /v1/services/{ref}/stop", {
  summary: "Stops all tasks and keeps the number of replicas. A job starts no runs",
  access: "deploy",
  ifMatch: true,
  answer: serviceSchema,
  etag: true,
});

export const startService = endpoint("POST /v1/services/{ref}/start", {
  summary: "Starts a service that is stopped, or scaled down because it is idle",
  access: "deploy",
  ifMatch: true,
  answer: serviceSchema,
  etag: true,
});

export const rollbackService = endpoint("POST /v1/services/{ref}/rollback", {
  summary: "Returns to an earlier version, by default the previous one",
  access: "deploy",
  ifMatch: true,
  body: rollbackSchema,
  answer: changedServiceSchema,
  etag: true,
});

export const removeService = endpoint("DELETE /v1/services/{ref}", {
  summary: "Removes a service, and returns its last state",
  access: "deploy",
  ifMatch: true,
  answer: serviceSchema,
});

export const listServiceTasks = endpoint("GET /v1/services/{ref}/tasks", {
  summary: "Lists the tasks of a service",
  access: "read",
  query: z.strictObject({ all: booleanParam("include ended tasks") }),
  answer: z.array(taskSchema),
  isCached: true,
});

export const getServiceLogs = endpoint("GET /v1/services/{ref}/logs", {
  summary: "Logs of all tasks of a service: server-sent events of the types `log` and `note`",
  access: "read",
  query: logQuery,
  sends: "events",
});

export const getLogs = endpoint("GET /v1/logs", {
  summary:
    "Combined logs of several services (default: all services): server-sent events of the types `log` and `note`",
  access: "read",
  query: logQuery.extend({
    stack: z.exactOptional(z.string().max(255).openapi({ description: "only services of this stack" })),
    services: z.exactOptional(z.string().max(16_384).openapi({ description: "names or IDs, separated by commas" })),
  }),
  sends: "events",
});
