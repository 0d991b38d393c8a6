// Defines the API schemas and endpoints for log retention: the age and size limits for logs of removed containers.

import { z } from "@hono/zod-openapi";
import { endpoint } from "../base/endpoint.ts";
import { integer, optional } from "../base/response-fields.ts";

/** `maxBytes` counts compressed bytes on each node. If either limit is 0, no logs are kept. */
const logRetentionSchema = z.object({ maxAgeMs: integer, maxBytes: integer }).openapi("LogRetention");

export const getLogRetention = endpoint("GET /v1/log-retention", {
  summary: "How long, and how many bytes per node, the logs of removed containers are kept",
  access: "read",
  answer: logRetentionSchema,
});

export const updateLogRetention = endpoint("PATCH /v1/log-retention", {
  summary: "Changes the limits on the logs of removed containers. With a limit of 0, nodes delete all of them",
  access: "admin",
  body: z
    .strictObject({ maxAgeMs: optional(z.int().min(0)), maxBytes: optional(z.int().min(0)) })
    .openapi("LogRetentionChange"),
  answer: logRetentionSchema,
});
