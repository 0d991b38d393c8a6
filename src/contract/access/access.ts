// Defines the API schemas and endpoints for user tokens and registry logins. A record's `index` is its version counter,
// which is used as its ETag.

import { z } from "@hono/zod-openapi";
import { endpoint } from "../base/endpoint.ts";
import { shortText } from "../base/fields.ts";
import type { Infer } from "../base/infer.ts";
import { optional, text, timestamp, integer } from "../base/response-fields.ts";

const tokenFields = {
  id: text,
  name: text,
  role: z.enum(["admin", "deployer", "viewer"]),
  stack: optional(text),
  confined: optional(z.literal(true)),
  createdAt: timestamp,
  expiresAt: timestamp,
  revokedAt: optional(timestamp),
  lastUsedAt: optional(timestamp),
  index: integer,
};

export const tokenSchema = z.object(tokenFields).openapi("Token");
export type TokenView = Infer<typeof tokenSchema>;

const tokenCreatedSchema = z.object({ ...tokenFields, token: text }).openapi("TokenCreated");
export type TokenCreated = Infer<typeof tokenCreatedSchema>;

const tokenRequestSchema = z
  .strictObject({
    name: z.string(),
    role: z.enum(["admin", "deployer", "viewer"]),
    /**
     * Limits a deployer token to one stack. With `confined`, the role may also be `viewer`, and the value may be a
     * pattern such as `shop-pr-*`.
     */
    stack: optional(z.string()),
    /** The token sees and changes only its own stacks. It can use only what an admin has granted to those stacks. */
    confined: optional(z.boolean()),
    /** Default: 90 days. */
    expiresInSeconds: optional(z.number()),
  })
  .openapi("TokenRequest");
export type TokenRequest = Infer<typeof tokenRequestSchema>;

const registrySchema = z
  .object({
    host: text,
    username: text,
    index: integer,
    /** Only in the answer to a login that could not be checked. */
    warning: optional(text),
  })
  .openapi("Registry");
export type RegistryView = Infer<typeof registrySchema>;

const registryRequestSchema = z
  .strictObject({ username: shortText, password: z.string().min(1).max(65_536) })
  .openapi("RegistryRequest");
export type RegistryRequest = Infer<typeof registryRequestSchema>;

export const listTokens = endpoint("GET /v1/tokens", {
  summary: "Lists the tokens, with their last use",
  access: "admin",
  answer: z.array(tokenSchema),
});

export const createToken = endpoint("POST /v1/tokens", {
  summary: "Creates a token. Only this response contains the token string",
  access: "admin",
  body: tokenRequestSchema,
  answer: tokenCreatedSchema,
  status: 201,
});

export const revokeToken = endpoint("DELETE /v1/tokens/{ref}", {
  summary: "Revokes a token",
  access: "admin",
  ifMatch: true,
  answer: tokenSchema,
  etag: true,
});

export const listRegistries = endpoint("GET /v1/registries", {
  summary: "Lists the registries with a login",
  access: "read",
  answer: z.array(registrySchema),
});

export const putRegistry = endpoint("PUT /v1/registries/{host}", {
  summary: "Saves the login of a registry, encrypted, unless the registry refuses it",
  access: "admin",
  ifMatch: true,
  body: registryRequestSchema,
  answer: registrySchema,
  etag: true,
});

export const removeRegistry = endpoint("DELETE /v1/registries/{host}", {
  summary: "Removes the login of a registry",
  access: "admin",
  ifMatch: true,
});
