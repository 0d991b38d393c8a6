// Defines the API schemas and endpoints for user tokens and registry logins.

import { z } from "@hono/zod-openapi";
import { optional, text, time, whole } from "./answer-fields.ts";
import { endpoint } from "./endpoint.ts";
import { short } from "./fields.ts";
import type { Of } from "./of.ts";

const tokenFields = {
  id: text,
  name: text,
  role: z.enum(["admin", "deployer", "viewer"]),
  stack: optional(text),
  createdAt: time,
  expiresAt: time,
  revokedAt: optional(time),
  lastUsedAt: optional(time),
  index: whole,
};

const tokenSchema = z.object(tokenFields).openapi("Token");
export type TokenView = Of<typeof tokenSchema>;

const tokenCreatedSchema = z.object({ ...tokenFields, token: text }).openapi("TokenCreated");
export type TokenCreated = Of<typeof tokenCreatedSchema>;

const tokenRequestSchema = z
  .strictObject({
    name: z.string(),
    role: z.enum(["admin", "deployer", "viewer"]),
    /** Limits a deployer token to one stack. */
    stack: optional(z.string()),
    /** Default: 90 days. */
    expiresInSeconds: optional(z.number()),
  })
  .openapi("TokenRequest");
export type TokenRequest = Of<typeof tokenRequestSchema>;

const registrySchema = z.object({ host: text, username: text, index: whole }).openapi("Registry");
export type RegistryView = Of<typeof registrySchema>;

const registryRequestSchema = z
  .strictObject({ username: short, password: z.string().min(1).max(65_536) })
  .openapi("RegistryRequest");
export type RegistryRequest = Of<typeof registryRequestSchema>;

export const listTokens = endpoint("GET /v1/tokens", {
  summary: "Lists the tokens, with their last use",
  access: "admin",
  answer: z.array(tokenSchema),
});

export const createToken = endpoint("POST /v1/tokens", {
  summary: "Creates a token. Only this answer contains its text",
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
  summary: "Saves the login of a registry, encrypted",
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
