// Defines the API schemas and endpoints for the CPU, memory and network usage of nodes, services and tasks, both
// current and for the last 24 hours.

import { z } from "@hono/zod-openapi";
import { endpoint } from "../base/endpoint.ts";
import { shortText } from "../base/fields.ts";
import type { Infer } from "../base/infer.ts";
import { optional, text, timestamp, integer } from "../base/response-fields.ts";

/** A measured value. Absent if it is not measured. */
const metric = optional(z.number());
const resourceFields = {
  /** 1 means one fully used core. */
  cpuCores: metric,
  /** Excludes the file cache that the kernel can reclaim. */
  memoryBytes: metric,
  receivedBytesPerSecond: metric,
  sentBytesPerSecond: metric,
};
const usageMetricsSchema = z.object({
  ...resourceFields,
  /** Requests through the ingress. Absent for a service without ingress routes. */
  requestsPerSecond: metric,
  /** Responses with a status of 500 or more. */
  errorsPerSecond: metric,
  /** The number of tasks that an autoscaled service should have. Absent for other services. */
  replicas: metric,
});
export type UsageMetrics = Infer<typeof usageMetricsSchema>;

/** Set while the tasks are frozen, because their whole stack is idle. */
const stackAsleep = optional(z.literal(true));

const usageSchema = z
  .object({
    at: timestamp,
    /** The usage of each whole host, including processes that davit did not start. */
    nodes: z.array(
      z.object({ id: text, name: text, ...resourceFields, cpus: z.number(), memoryTotalBytes: z.number() }),
    ),
    /** Sums over the nodes that answered. */
    services: z.array(
      z.object({ id: text, name: text, stack: optional(text), stackAsleep, ...usageMetricsSchema.shape }),
    ),
    tasks: z.array(z.object({ id: text, name: text, serviceId: text, nodeId: text, stackAsleep, ...resourceFields })),
    /** The nodes whose usage could not be collected. */
    missing: z.array(z.object({ node: text, reason: text })),
  })
  .openapi("Usage");
export type UsageView = Infer<typeof usageSchema>;

/** One value for each time step, oldest first. Null if nothing was measured in that step. */
const timeSeries = z.array(z.number().nullable());

const usageHistorySchema = z
  .object({
    /** The start of the first time step. */
    start: timestamp,
    stepSeconds: integer,
    cpuCores: timeSeries,
    memoryBytes: timeSeries,
    receivedBytesPerSecond: timeSeries,
    sentBytesPerSecond: timeSeries,
    requestsPerSecond: timeSeries,
    errorsPerSecond: timeSeries,
    replicas: timeSeries,
  })
  .openapi("UsageHistory");
export type UsageHistoryView = Infer<typeof usageHistorySchema>;

export const getUsage = endpoint("GET /v1/usage", {
  summary: "Current resource usage of nodes, services and tasks: CPU, memory, network, requests",
  access: "read",
  answer: usageSchema,
});

export const getUsageHistory = endpoint("GET /v1/usage/history", {
  summary: "Past usage of a service, of a node, or of the whole cluster, for up to 24 hours",
  access: "read",
  query: z.strictObject({
    service: optional(shortText.openapi({ description: "name or ID" })),
    node: optional(shortText.openapi({ description: "name or ID" })),
    seconds: optional(
      z.coerce
        .number()
        .pipe(z.int().min(1).max(86_400))
        .openapi({ type: "integer", description: "length of the history in seconds; default: 3600, maximum: 86400" }),
    ),
  }),
  answer: usageHistorySchema,
});
