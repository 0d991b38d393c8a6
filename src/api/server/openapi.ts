// Generates the OpenAPI document from the same contract that validates requests.

import { createRoute, type OpenAPIHono, z } from "@hono/zod-openapi";
import { CONSENT_HEADER } from "#contract/base/constants.ts";
import type { Access, AnyEndpoint, ResponseFormat } from "#contract/base/endpoint.ts";
import { problemSchema } from "#contract/base/problem.ts";
import type { ApiEnv } from "./context.ts";

type DocumentInfo = Parameters<OpenAPIHono<ApiEnv>["getOpenAPI31Document"]>[0];

/**
 * Generates the document. The generator marks a field as required if its schema rejects `undefined`, and
 * `exactOptional` schemas do reject it. So they are patched to accept `undefined` while the document is generated.
 */
export function generateOpenApiDocument(
  app: OpenAPIHono<ApiEnv>,
  info: DocumentInfo,
): ReturnType<typeof app.getOpenAPI31Document> {
  const { prototype } = z.ZodExactOptional;
  const originalDescriptor = Object.getOwnPropertyDescriptor(prototype, "safeParse");
  Object.defineProperty(prototype, "safeParse", {
    configurable: true,
    value(this: z.ZodExactOptional, value: unknown) {
      return value === undefined ? { success: true, data: undefined } : z.safeParse(this, value);
    },
  });
  try {
    return app.getOpenAPI31Document(info);
  } finally {
    Reflect.deleteProperty(prototype, "safeParse");
    if (originalDescriptor !== undefined) Object.defineProperty(prototype, "safeParse", originalDescriptor);
  }
}

const ACCESS_DESCRIPTIONS: Readonly<Record<Access, string>> = {
  none: "Needs no token.",
  read: "Requires the viewer role or higher.",
  deploy:
    "Requires the deployer or admin role. A deployer token that is limited to a stack can change only that stack.",
  admin: "Requires the admin role.",
};
const TAR_CONTENT_TYPE = "application/x-tar";
const CONTENT_TYPES: Readonly<Record<ResponseFormat, string>> = {
  events: "text/event-stream",
  text: "text/plain",
  archive: "application/gzip",
  tar: TAR_CONTENT_TYPE,
  socket: "application/json",
};

/** Converts an endpoint of the contract to a route definition, for routing and for the OpenAPI document. */
export function openapiRoute(name: string, endpoint: AnyEndpoint): ReturnType<typeof createRoute> {
  const {
    method,
    path,
    summary,
    access,
    params,
    query,
    body,
    takes: requestFormat,
    answer: responseSchema,
    status,
    sends: responseFormat,
    ifMatch,
  } = endpoint;
  const headers = {
    ...((method === "POST" || method === "PUT") && requestFormat === undefined
      ? { "idempotency-key": z.string().optional() }
      : {}),
    ...(method !== "GET" && { [CONSENT_HEADER]: z.string().optional() }),
    ...(ifMatch ? { "if-match": z.string().optional() } : {}),
  };
  const contentType = responseFormat === undefined ? "application/json" : CONTENT_TYPES[responseFormat];
  return createRoute({
    method: method.toLowerCase() as "get",
    path,
    operationId: name,
    summary,
    description: ACCESS_DESCRIPTIONS[access],
    security: access === "none" ? [] : [{ bearer: [] }],
    request: {
      params: params as never,
      query: query as never,
      ...(Object.keys(headers).length === 0 ? {} : { headers: z.object(headers) }),
      ...(body === undefined ? {} : { body: { content: { "application/json": { schema: body } }, required: true } }),
      ...(requestFormat === undefined
        ? {}
        : {
            body: {
              content: { [TAR_CONTENT_TYPE]: { schema: z.string().openapi({ format: "binary" }) } },
              required: true,
            },
          }),
    },
    responses: {
      [status]: {
        description: responseFormat === "events" ? "a stream of events" : "done",
        ...(status === 204 ? {} : { content: { [contentType]: { schema: responseSchema } } }),
      },
      default: {
        description: "the error, with a hint",
        content: { "application/problem+json": { schema: problemSchema } },
      },
    },
  });
}
