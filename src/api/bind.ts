// Binds handlers to the endpoints of the contract. Checks authorization before the input is read, passes validated
// input to the handler, and serializes its result as JSON. Responses of cacheable endpoints come from the view cache.

import type { OpenAPIHono, z } from "@hono/zod-openapi";
import type { Next } from "hono";
import type { Access, AnyEndpoint, ParamsOf } from "../contract/endpoint.ts";
import type { Of } from "../contract/of.ts";
import { isAllowed, mayDeploySomething } from "../auth/roles.ts";
import { auditEntry, type Command, withAudit } from "../core/commands/command.ts";
import type { IfMatch } from "../core/commands/draft.ts";
import { DavitError } from "../core/model/errors.ts";
import type { Mutated } from "./backend.ts";
import type { Actor, ApiContext, ApiEnv } from "./context.ts";
import { openapiRoute } from "./document.ts";
import { problemResponse } from "./errors.ts";
import type { Parts } from "./parts.ts";
import type { ReceivedBody } from "./request-body.ts";
import type { ViewCache } from "./view-cache.ts";

/** A validated request to one endpoint. */
type Call<Params, Query, Body> = {
  readonly params: Params;
  readonly query: Query;
  readonly body: Body;
  readonly actor: Actor;
  readonly c: ApiContext;
  /** From the If-Match header: the index (ETag) of the record that the caller last saw. */
  readonly ifMatch: IfMatch | undefined;
};
type Handler<Params, Query, Body, Result> = (call: Call<Params, Query, Body>) => Result | Promise<Result>;
/**
 * One handler for each endpoint of a contract module. Handlers of non-JSON endpoints, such as streams and WebSockets,
 * return a Response themselves.
 */
export type Handlers<Noun> = {
  readonly [
    Name in keyof Noun as Noun[Name] extends AnyEndpoint ? Noun[Name]["route"] : never
  ]: Noun[Name] extends AnyEndpoint
    ? Handler<
        ParamsOf<Noun[Name]["route"]>,
        Of<Noun[Name]["query"]>,
        Noun[Name]["body"] extends z.ZodType ? Of<Noun[Name]["body"]> : undefined,
        Noun[Name]["sends"] extends undefined ? Of<Noun[Name]["answer"]> : Response
      >
    : never;
};
type AnyHandler = Handler<unknown, unknown, unknown, unknown>;

type Api = { readonly app: OpenAPIHono<ApiEnv>; readonly cache: ViewCache; readonly parts: Parts };

/** Registers an endpoint and its handler with the application. */
export function bind(api: Api, name: string, endpoint: AnyEndpoint, handle: AnyHandler): void {
  const { access } = endpoint;
  const route = openapiRoute(name, endpoint);
  api.app.use(route.getRoutingPath(), async (c, next) => {
    // A HEAD request is handled by the GET endpoint of the same path.
    const method = c.req.method === "HEAD" ? "GET" : c.req.method;
    if (method !== endpoint.method) return await next();
    checkAccess(api, c, access, name);
    return method === "GET" || endpoint.takes !== undefined ? await next() : await withBody(api.parts, c, next);
  });
  api.app.openapi(route, async (c) => {
    const valid = (part: "param" | "query" | "json"): unknown => c.req.valid(part as never);
    const call = {
      params: valid("param"),
      query: valid("query"),
      body: endpoint.body === undefined ? undefined : valid("json"),
      actor: c.get("actor"),
      c,
      ifMatch: ifMatchOf(c, name, endpoint),
    };
    return endpoint.sends === undefined
      ? await answerJson(api.cache, endpoint, call, handle)
      : ((await handle(call)) as Response);
  });
}

async function answerJson(
  cache: ViewCache,
  endpoint: AnyEndpoint,
  call: Call<unknown, unknown, unknown>,
  handle: AnyHandler,
): Promise<Response> {
  // The cache key includes the scopes, because viewers see less than other roles.
  const key = endpoint.isCached ? `${call.actor.scopes.join(" ")} ${pathOf(call.c.req.url)}` : undefined;
  const hit = key === undefined ? undefined : cache.get(key);
  if (hit !== undefined) return json(hit.text, hit.etag, endpoint.status);
  const answer = await handle(call);
  if (endpoint.status === 204) return new Response(null, { status: 204 });
  const text = JSON.stringify(answer);
  const index = endpoint.etag ? (answer as { readonly index?: number }).index : undefined;
  const etag = index === undefined ? undefined : `"${index}"`;
  if (key !== undefined) cache.put(key, text, etag);
  return json(text, etag, endpoint.status);
}

/**
 * Reads the body of an authorized request, then runs the handler. A request that is repeated with the same
 * Idempotency-Key runs only once.
 */
async function withBody({ bodies, answers, streams }: Parts, c: ApiContext, next: Next): Promise<Response | void> {
  const actor = c.get("actor");
  let body: ReceivedBody;
  try {
    body = await bodies.read(c.req.raw, actor);
  } catch (error) {
    if (error instanceof DavitError && error.code === "timeout") return unreadBody(error, 408);
    if (error instanceof DavitError && error.code === "too_large") return unreadBody(error, 413);
    throw error;
  }
  try {
    // Reading the body can take long, and the token may have expired or been revoked meanwhile.
    const refusal = streams.refusalOf(actor);
    if (refusal !== undefined) throw refusal;
    const { url, method, headers } = c.req.raw;
    if (body.bytes.length > 0) c.req.raw = new Request(url, { method, headers, body: body.bytes });
    return await answers.answer(c, body.bytes, next);
  } finally {
    body.release();
  }
}

/** Returns an error response that closes the connection, because the rest of the body will not be read. */
function unreadBody(error: DavitError, status: number): Response {
  const response = problemResponse(error, status);
  response.headers.set("connection", "close");
  return response;
}

/**
 * Throws `forbidden` if the caller lacks the required access. Runs before input validation, so that validation errors
 * reveal nothing to an unauthorized caller.
 */
function checkAccess(api: Api, c: ApiContext, access: Access, id: string): void {
  if (access === "none") return;
  const actor = c.get("actor");
  const allowed =
    access === "deploy"
      ? mayDeploySomething(actor.scopes)
      : isAllowed(actor.scopes, access === "read" ? "api:read" : "api:admin");
  if (!allowed) throw forbidden(api.parts, actor, id, new URL(c.req.url).pathname);
}

/**
 * Throws `forbidden` unless the caller may change this stack. `stack` is undefined for an object that belongs to no
 * stack.
 */
export function requireStack(parts: Parts, actor: Actor, action: string, stack: string | undefined): void {
  if (isAllowed(actor.scopes, "api:deploy", stack)) return;
  throw forbidden(parts, actor, action, stack ?? "no stack");
}

function forbidden(parts: Parts, actor: Actor, action: string, subject: string): DavitError {
  const message = `the scopes of ${actor.name} are ${actor.scopes.join(" ")}`;
  parts.backend.refused(auditEntry({ actor: actor.name, action, subject, outcome: "refused", message }));
  return new DavitError(
    "forbidden",
    `permission denied: the token '${actor.name}' is not allowed to do this (${action})`,
    {
      wayOut: "use a token with another role: `davit token create --role …`",
    },
  );
}

/** Runs a command through the coordinator's commit queue and adds an entry to the audit log. */
export function mutate<Result>(
  parts: Parts,
  actor: Actor,
  action: string,
  command: Command<Result>,
  subject?: string,
): Promise<Mutated<Result>> {
  return parts.backend.mutate(withAudit(actor.name, action, command, subject));
}

/** Writes an audit entry for an action that does not run through `mutate`. */
export async function note(
  parts: Parts,
  actor: Actor,
  action: string,
  subject: string,
  message: string,
): Promise<void> {
  const audit = [auditEntry({ actor: actor.name, action, subject, outcome: "ok", message })];
  await parts.backend.mutate(() => ({ changes: [], guards: [], events: [], audit, result: undefined }));
}

function json(text: string, etag: string | undefined, status: number): Response {
  const headers: Record<string, string> = { "content-type": "application/json", "cache-control": "no-store" };
  if (etag !== undefined) headers["etag"] = etag;
  return new Response(text, { status, headers });
}

function pathOf(url: string): string {
  return url.slice(url.indexOf("/", url.indexOf("//") + 2));
}

/**
 * Parses If-Match: `"5"`, `W/"5"`, `5`, or `*` for any existing record. Throws `invalid_input` for other values, and if
 * the endpoint does not support the header.
 */
function ifMatchOf({ req }: ApiContext, name: string, { ifMatch, method }: AnyEndpoint): IfMatch | undefined {
  const header = req.header("if-match");
  if (header === undefined || method === "GET") return undefined;
  if (!ifMatch)
    throw new DavitError("invalid_input", `invalid If-Match: ${name} changes nothing that has an index`, {
      wayOut: "leave out the header",
    });
  if (header === "*") return "any";
  const match = /^(?:W\/)?"?(\d{1,15})"?$/.exec(header.trim());
  if (match === null)
    throw new DavitError("invalid_input", `invalid If-Match: '${header.slice(0, 80)}' is not an index`, {
      wayOut: "send the ETag of the last answer",
    });
  return Number(match[1]);
}
