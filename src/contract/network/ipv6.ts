// Defines the API schemas and endpoints that show and set whether the cluster answers clients over IPv6.

import { z } from "@hono/zod-openapi";
import { endpoint } from "../base/endpoint.ts";
import type { Infer } from "../base/infer.ts";
import { text } from "../base/response-fields.ts";

const ipv6Schema = z
  .object({
    enabled: z.boolean(),
    /** The sorted names of the nodes whose agents are too old to answer over IPv6. */
    olderNodes: z.array(text),
  })
  .openapi("Ipv6");
export type Ipv6View = Infer<typeof ipv6Schema>;

export const getIpv6 = endpoint("GET /v1/ipv6", {
  summary: "Whether the ingress and published ports answer on the hosts' IPv6 addresses",
  access: "read",
  answer: ipv6Schema,
});

export const setIpv6 = endpoint("PUT /v1/ipv6", {
  summary: "Turns IPv6 on or off for the ingress and published ports",
  access: "admin",
  body: z.strictObject({ enabled: z.boolean() }).openapi("Ipv6Change"),
  answer: ipv6Schema,
});
