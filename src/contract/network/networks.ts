// Defines the API schemas and endpoints for networks. A deployment creates and removes the networks of its Compose
// file. The endpoints that change one network are for clients that deploy services one by one.

import { z } from "@hono/zod-openapi";
import { endpoint } from "../base/endpoint.ts";
import { shortText, textMap } from "../base/fields.ts";
import type { Infer } from "../base/infer.ts";
import { optional, text, timestamp } from "../base/response-fields.ts";

const networkSchema = z
  .object({
    id: text,
    name: text,
    stack: optional(text),
    driver: text,
    external: z.boolean(),
    internal: optional(z.boolean()),
    labels: optional(z.record(text, text)),
    createdAt: optional(timestamp),
  })
  .openapi("Network");
export type NetworkView = Infer<typeof networkSchema>;

const networkRequestSchema = z
  .strictObject({
    name: shortText,
    stack: optional(shortText),
    internal: optional(z.boolean()),
    labels: optional(textMap),
    /** Refuse the request if the cluster does not encrypt the traffic between its nodes. */
    needsEncryption: optional(z.boolean()),
  })
  .openapi("NetworkRequest");
export type NetworkRequest = Infer<typeof networkRequestSchema>;

export const listNetworks = endpoint("GET /v1/networks", {
  summary: "All networks, sorted by name",
  access: "read",
  answer: z.array(networkSchema),
});

export const createNetwork = endpoint("POST /v1/networks", {
  summary: "Creates a network",
  access: "deploy",
  body: networkRequestSchema,
  answer: networkSchema,
  status: 201,
});

export const removeNetwork = endpoint("DELETE /v1/networks/{ref}", {
  summary: "Removes a network that no service is on",
  access: "deploy",
});
