// Defines the API schemas and endpoints for named configs: files that are stored before a service mounts them, as with
// `docker config create`. The configs of a Compose file are sent with their stack instead, and are not listed here.

import { z } from "@hono/zod-openapi";
import { endpoint } from "../base/endpoint.ts";
import { shortText, textMap } from "../base/fields.ts";
import type { Infer } from "../base/infer.ts";
import { integer, optional, text, timestamp } from "../base/response-fields.ts";
import { configFileSchema } from "./container.ts";

const configSchema = z
  .object({
    id: text,
    index: integer,
    name: text,
    stack: optional(text),
    labels: z.record(text, text),
    createdAt: timestamp,
    updatedAt: timestamp,
    /** Names of the services that mount the config's current contents. */
    services: z.array(text),
    /** The contents in base64. Only in the response for one config, and only for a caller who may change it. */
    data: optional(text),
  })
  .openapi("Config");
export type ConfigView = Infer<typeof configSchema>;

const configRequestSchema = z
  .strictObject({ data: configFileSchema.shape.data, labels: optional(textMap), stack: optional(shortText) })
  .openapi("ConfigRequest");
export type ConfigRequest = Infer<typeof configRequestSchema>;

export const listConfigs = endpoint("GET /v1/configs", {
  summary: "All named configs, without their contents",
  access: "read",
  answer: z.array(configSchema),
});

export const getConfig = endpoint("GET /v1/configs/{name}", {
  summary: "One named config. Viewers do not get its contents",
  access: "read",
  answer: configSchema,
  etag: true,
});

export const putConfig = endpoint("PUT /v1/configs/{name}", {
  summary: "Creates a named config. With If-Match, changes it and updates the services that mount it",
  access: "deploy",
  ifMatch: true,
  body: configRequestSchema,
  answer: configSchema,
  etag: true,
});

export const removeConfig = endpoint("DELETE /v1/configs/{name}", {
  summary: "Removes a named config that no service mounts",
  access: "deploy",
  ifMatch: true,
});
