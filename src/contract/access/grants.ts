// Defines the API schemas and endpoints for grants. A confined token may use only the resources of its own stacks. A
// grant permits a stack one more thing, such as a host name or a published port.

import { z } from "@hono/zod-openapi";
import { endpoint } from "../base/endpoint.ts";
import type { Infer } from "../base/infer.ts";
import { optional, text } from "../base/response-fields.ts";

const stackGrantsSchema = z
  .object({
    /** The name of a stack, or a pattern such as `shop-pr-*`. */
    stack: text,
    grants: z.array(text),
    /** The grants that the stack's services and old tasks need and lack. Confined tokens cannot keep those settings. */
    missing: z.array(text),
    /** Only after a change, and only if there are any. */
    warnings: optional(z.array(text)),
  })
  .openapi("StackGrants");
export type StackGrantsView = Infer<typeof stackGrantsSchema>;

const grantListSchema = optional(z.array(z.string().max(1_024)).max(1_000));

export const listGrants = endpoint("GET /v1/grants", {
  summary: "Lists the grants of each stack, and those that stacks with a confined token lack",
  access: "read",
  answer: z.array(stackGrantsSchema),
});

export const changeGrants = endpoint("PATCH /v1/grants/{name}", {
  summary: "Adds and removes grants of a stack, or of all stacks that match a pattern",
  access: "admin",
  body: z.strictObject({ add: grantListSchema, remove: grantListSchema }).openapi("GrantChange"),
  answer: stackGrantsSchema,
});
