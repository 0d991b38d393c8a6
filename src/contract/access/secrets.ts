// Defines the API schemas and endpoints for secrets. Responses contain names and the services that use a secret, but
// never a value. A secret's `index` field is a version counter, and serves as the ETag.

import { z } from "@hono/zod-openapi";
import { endpoint } from "../base/endpoint.ts";
import type { Infer } from "../base/infer.ts";
import { optional, text, timestamp, integer } from "../base/response-fields.ts";
import { secretInputSchema } from "../services/container.ts";

const secretSchema = z
  .object({
    id: text,
    name: text,
    /** The stack whose Compose file declares the secret. Absent for a secret that stacks share. */
    stack: optional(text),
    labels: optional(z.record(text, text)),
    createdAt: timestamp,
    /** When the value last changed. */
    updatedAt: timestamp,
    /** Names of the services that use the secret. */
    services: z.array(text),
    /** Names of the volumes whose backups need the secret. Absent if there are none. */
    volumes: optional(z.array(text)),
    /** Set if a deployment has dropped the secret, and its values stay only for stored versions of services. */
    isRetained: optional(z.boolean()),
    index: integer,
  })
  .openapi("Secret");
export type SecretView = Infer<typeof secretSchema>;

const secretRequestSchema = z
  .strictObject({
    /** The value in base64, less than 500 KB. */
    data: secretInputSchema.shape.data,
    /** The secret's labels. If absent, an existing secret keeps its labels. */
    labels: secretInputSchema.shape.labels,
    /** Replace the value if the secret already exists. */
    replace: optional(z.boolean()),
  })
  .openapi("SecretRequest");

export const listSecrets = endpoint("GET /v1/secrets", {
  summary: "All secrets by name, without their values",
  access: "read",
  answer: z.array(secretSchema),
});

export const getSecret = endpoint("GET /v1/secrets/{name}", {
  summary: "One secret with the services that use it, without its value",
  access: "read",
  answer: secretSchema,
  etag: true,
});

export const putSecret = endpoint("PUT /v1/secrets/{name}", {
  summary: "Creates a shared secret, or changes its value and updates the services that use it",
  access: "deploy",
  ifMatch: true,
  body: secretRequestSchema,
  answer: secretSchema,
  etag: true,
});

export const putStackSecret = endpoint("POST /v1/stacks/{name}/secrets", {
  summary: "Creates a secret of a stack, or changes its value and updates the stack's services that use it",
  access: "deploy",
  body: secretInputSchema.extend({ replace: optional(z.boolean()) }).openapi("StackSecretRequest"),
  answer: secretSchema,
});

export const removeSecret = endpoint("DELETE /v1/secrets/{name}", {
  summary: "Removes a secret that no service uses",
  access: "deploy",
  ifMatch: true,
});
