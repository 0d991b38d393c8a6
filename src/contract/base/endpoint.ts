// Provides `endpoint()`, which defines an API endpoint. Handlers, the typed client and the OpenAPI document all
// derive from this one definition. An endpoint's name is the name of the constant that exports it.

import { z } from "@hono/zod-openapi";

/** The access level that a caller needs: no token, or the role viewer, deployer or admin. */
export type Access = "none" | "read" | "deploy" | "admin";
type Method = "GET" | "POST" | "PUT" | "PATCH" | "DELETE";
/** Method and path, with parameters as `{ref}`. */
export type Route = `${Method} /v1/${string}`;
/** The path parameters of a route: "/v1/services/{ref}" → { ref: string } */
export type ParamsOf<Path extends string> = Path extends `${string}{${infer Name}}${infer Rest}`
  ? { readonly [Key in Name]: string } & ParamsOf<Rest>
  : Readonly<Record<never, never>>;
/**
 * The formats of non-JSON responses: server-sent events, plain text, a gzipped archive, a tar archive of any size, or a
 * WebSocket.
 */
export type ResponseFormat = "events" | "text" | "archive" | "tar" | "socket";

type EndpointOptions<Params, Query, Body, Answer, Sends> = {
  readonly summary: string;
  readonly access: Access;
  readonly params?: z.ZodType<Params>;
  readonly query?: Query;
  readonly body?: Body;
  /** Set if the request body is a streamed tar archive of any size instead of JSON. */
  readonly takes?: "tar";
  /** The response schema. If absent, the response is 204 No Content, or has the format in `sends`. */
  readonly answer?: Answer;
  readonly status?: 201;
  /** The format of the response, if it is not JSON. */
  readonly sends?: Sends;
  /**
   * Set if the endpoint honours If-Match. The header is compared with the `index` (version counter) of the record that
   * the endpoint changes. Write endpoints without this option reject the header.
   */
  readonly ifMatch?: true;
  /**
   * Set if the response may be cached: either it depends only on the cluster's state, or a slightly stale response is
   * acceptable.
   */
  readonly isCached?: true;
  /** Send the `index` field of the response as the ETag header. */
  readonly etag?: true;
};

export type Endpoint<R extends Route, Query, Body, Answer, Sends> = {
  readonly route: R;
  readonly method: Method;
  /** The path, with parameters as `{ref}`. */
  readonly path: string;
  readonly summary: string;
  readonly access: Access;
  readonly params: z.ZodType<ParamsOf<R>>;
  readonly query: Query;
  /** The schema of the request body, or undefined if the endpoint has none. */
  readonly body: Body;
  /** The format of the request body, if it is not JSON. */
  readonly takes: "tar" | undefined;
  /** The response schema. */
  readonly answer: Answer;
  readonly status: 200 | 201 | 204;
  /** The format of the response, if it is not JSON. */
  readonly sends: Sends;
  readonly ifMatch: boolean;
  readonly isCached: boolean;
  readonly etag: boolean;
};
export type AnyEndpoint = Endpoint<Route, z.ZodType, z.ZodType | undefined, z.ZodType, ResponseFormat | undefined>;

const emptySchema = z.strictObject({});
const nameSchema = z.string().min(1).max(260);
/** The schemas of the known path parameters. */
const PATH_PARAM_SCHEMAS: Readonly<Record<string, z.ZodType>> = {
  ref: z
    .string()
    .min(1)
    .max(255)
    .openapi({ description: "name, ID, or unique start of the ID (4 characters or more)" }),
  name: nameSchema,
  host: nameSchema,
};

/** Defines an endpoint. An omitted query, body or response is empty. */
export function endpoint<
  const R extends Route,
  Query extends z.ZodType = typeof emptySchema,
  Body extends z.ZodType | undefined = undefined,
  Answer extends z.ZodType = z.ZodUndefined,
  Sends extends ResponseFormat | undefined = undefined,
>(
  route: R,
  options: EndpointOptions<ParamsOf<R>, Query, Body, Answer, Sends>,
): Endpoint<R, Query, Body, Answer, Sends> {
  const { summary, access, answer, sends } = options;
  const [method = "", path = ""] = route.split(" ");
  const paramNames = [...path.matchAll(/\{(\w+)\}/g)].map(([, paramName = ""]) => paramName);
  const params =
    paramNames.length === 0
      ? emptySchema
      : z.object(Object.fromEntries(paramNames.map((paramName) => [paramName, PATH_PARAM_SCHEMAS[paramName]])));
  const defaultResponseSchema = sends === undefined ? z.undefined() : z.string();
  return {
    route,
    method: method as Method,
    path,
    summary,
    access,
    params: options.params ?? (params as unknown as z.ZodType<ParamsOf<R>>),
    query: options.query ?? (emptySchema as unknown as Query),
    body: options.body as Body,
    takes: options.takes,
    answer: answer ?? (defaultResponseSchema as unknown as Answer),
    status: answer === undefined && sends === undefined ? 204 : (options.status ?? 200),
    sends: sends as Sends,
    ifMatch: options.ifMatch ?? false,
    isCached: options.isCached ?? false,
    etag: options.etag ?? false,
  };
}

/** Returns the schema of an optional boolean query parameter: 1, 0, true or false. */
export function booleanParam(description: string) {
  return z.exactOptional(
    z
      .stringbool({ truthy: ["1", "true"], falsy: ["0", "false"] })
      .openapi({ type: "string", enum: ["0", "1"], description }),
  );
}

/** Returns the schema of an optional query parameter that is a non-negative integer. */
export function integerParam(description: string) {
  return z.exactOptional(z.coerce.number().pipe(z.int().min(0)).openapi({ type: "integer", description }));
}
