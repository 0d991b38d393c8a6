// Binds handlers to the endpoints of the contract. Checks authorization before the input is read, passes validated
// input to the handler, and serializes its result as JSON. Responses of cacheable endpoints come from the view cache.

import type { OpenAPIHono, z } from "@hono/zod-openapi";
import type { Next } from "hono";
import { confinementOfScopes, isAllowed, mayDeployAnyStack, roleOfScopes, stackOfScopes } from "#auth/roles.ts";
import type { Access, AnyEndpoint, ParamsOf } from "#contract/base/endpoint.ts";
import type { Infer } from "#contract/base/infer.ts";
import { DavitError } from "#core/base/errors.ts";
import { recordDeletedVolumes } from "#core/commands/backups/deleted-volumes.ts";
import type { IfMatch } from "#core/commands/base/change-set.ts";
import { truncateAuditEntry, type Command, withAudit } from "#core/commands/base/command.ts";
import { guardDataRollbacks } from "#core/commands/stacks/guard-data-rollbacks.ts";
import { recordDeployments } from "#core/commands/stacks/record-deployment.ts";
import { otherStackError } from "#core/model/services/stack-name.ts";
import type { MutationResult } from "../backend/backend.ts";
import { confinedRefusalOf, type Refusal } from "./confined-endpoints.ts";
import type { Actor, ApiContext, ApiEnv } from "./context.ts";
import { withConsent } from "./dangers.ts";
import type { ApiDependencies } from "./dependencies.ts";
import { problemResponse } from "./errors.ts";
import { openapiRoute } from "./openapi.ts";
import type { ReceivedBody } from "./request-body.ts";
import { commitAfterBackups } from "./update-backups.ts";
import type { ViewCache } from "./view-cache.ts";

/** A validated request to one endpoint. */
type HandlerInput<Params, Query, Body> = {
  readonly params: Params;
  readonly query: Query;
  readonly body: Body;
  readonly actor: Actor;
  readonly c: ApiContext;
  /** From the If-Match header: the index (ETag) of the record that the caller last saw. */
  readonly ifMatch: IfMatch | undefined;
};
type Handler<Params, Query, Body, Result> = (input: HandlerInput<Params, Query, Body>) => Result | Promise<Result>;
/**
 * One handler for each endpoint of a contract module. The handler returns the type of the endpoint's response schema
 * (`answer`). Handlers of non-JSON endpoints (`sends`), such as streams and WebSockets, return a Response themselves.
 */
export type Handlers<Module> = {
  readonly [
    Name in keyof Module as Module[Name] extends AnyEndpoint ? Module[Name]["route"] : never
  ]: Module[Name] extends AnyEndpoint
    ? Handler<
        ParamsOf<Module[Name]["route"]>,
        Infer<Module[Name]["query"]>,
        Module[Name]["body"] extends z.ZodType ? Infer<Module[Name]["body"]> : undefined,
        Module[Name]["sends"] extends undefined ? Infer<Module[Name]["answer"]> : Response
      >
    : never;
};
type AnyHandler = Handler<unknown, unknown, unknown, unknown>;

type BindContext = { readonly app: OpenAPIHono<ApiEnv>; readonly cache: ViewCache; readonly deps: ApiDependencies };

/**
 * Registers an endpoint and its handler with the application.
 */
export function bindEndpoint(api: BindContext, name: string, endpoint: AnyEndpoint, handle: AnyHandler): void {
  const { access } = endpoint;
  const route = openapiRoute(name, endpoint);
  api.app.use(route.getRoutingPath(), async (c, next) => {
    // A HEAD request is handled by the GET endpoint of the same path.
    const method = c.req.method === "HEAD" ? "GET" : c.req.method;
    if (method !== endpoint.method) return await next();
    checkConfinement(api, c, endpoint, name);
    checkAccess(api, c, access, name);
    return method === "GET" || endpoint.takes !== undefined ? await next() : await readBodyAndHandle(api.deps, c, next);
  });
  api.app.openapi(route, async (c) => {
    const validated = (part: "param" | "query" | "json"): unknown => c.req.valid(part as never);
    const input = {
      params: validated("param"),
      query: validated("query"),
      body: endpoint.body === undefined ? undefined : validated("json"),
      actor: c.get("actor"),
      c,
      ifMatch: parseIfMatch(c, name, endpoint),
    };
    return endpoint.sends === undefined
      ? await respondWithJson(api.cache, endpoint, input, handle)
      : ((await handle(input)) as Response);
  });
}

async function respondWithJson(
  cache: ViewCache,
  endpoint: AnyEndpoint,
  input: HandlerInput<unknown, unknown, unknown>,
  handle: AnyHandler,
): Promise<Response> {
  // The cache key includes the scopes, because viewers see less than other roles.
  const key = endpoint.isCached ? `${input.actor.scopes.join(" ")} ${pathAndQueryOf(input.c.req.url)}` : undefined;
  const cached = key === undefined ? undefined : cache.get(key);
  if (cached !== undefined) return jsonResponse(cached.text, cached.etag, endpoint.status);
  const result = await handle(input);
  if (endpoint.status === 204) return new Response(null, { status: 204 });
  const text = JSON.stringify(result);
  const index = endpoint.etag ? (result as { readonly index?: number }).index : undefined;
  const etag = index === undefined ? undefined : `"${index}"`;
  if (key !== undefined) cache.put(key, text, etag);
  return jsonResponse(text, etag, endpoint.status);
}

/**
 * Reads the body of an authorized request, then runs the handler. A request that is repeated with the same
 * Idempotency-Key runs only once.
 */
async function readBodyAndHandle(
  { bodyReader, largeBodies, idempotencyCache, streams }: ApiDependencies,
  c: ApiContext,
  next: Next,
): Promise<Response | void> {
  const actor = c.get("actor");
  let body: ReceivedBody;
  try {
    body = await bodyReader.read(c.req.raw, actor);
  } catch (error) {
    if (error instanceof DavitError && error.code === "timeout") return errorResponseAndClose(error, 408);
    if (error instanceof DavitError && error.code === "too_large") return errorResponseAndClose(error, 413);
    throw error;
  }
  try {
    return await largeBodies.handle(actor, body.bytes, async () => {
      // The body and its turn can take long, and the token may have expired or been revoked meanwhile.
      const authError = streams.tokenErrorOf(actor);
      if (authError !== undefined) throw authError;
      const { url, method, headers } = c.req.raw;
      if (body.bytes.length > 0) c.req.raw = new Request(url, { method, headers, body: body.bytes });
      return await idempotencyCache.handle(c, body.bytes, next);
    });
  } finally {
    body.release();
  }
}

/** Returns an error response that closes the connection, because the rest of the body will not be read. */
function errorResponseAndClose(error: DavitError, status: number): Response {
  const response = problemResponse(error, status);
  response.headers.set("connection", "close");
  return response;
}

/**
 * Throws `forbidden` if the caller lacks the required access. Runs before input validation, so that validation errors
 * reveal nothing to an unauthorized caller.
 */
function checkAccess(api: BindContext, c: ApiContext, access: Access, action: string): void {
  if (access === "none") return;
  const actor = c.get("actor");
  const allowed =
    access === "deploy"
      ? mayDeployAnyStack(actor.scopes)
      : isAllowed(actor.scopes, access === "read" ? "api:read" : "api:admin");
  if (!allowed) throw auditAndCreateForbiddenError(api.deps, actor, action, new URL(c.req.url).pathname);
}

/** Throws `forbidden` if the caller is confined and the endpoint refuses such callers. */
function checkConfinement({ deps }: BindContext, c: ApiContext, { route }: AnyEndpoint, action: string): void {
  const refusal = confinedRefusalOf(route);
  if (refusal !== undefined) refuseIfConfined(deps, c.get("actor"), { action, subject: c.req.path, ...refusal });
}

/** Throws `forbidden` if the caller is confined. */
export function refuseIfConfined(
  deps: ApiDependencies,
  actor: Actor,
  { action, subject, reason, hint }: Refusal & { readonly action: string; readonly subject: string },
): void {
  const pattern = confinementOfScopes(actor.scopes);
  if (pattern === undefined) return;
  const message = `the token '${actor.name}' is confined to the stack ${pattern}, but ${reason}`;
  deps.backend.auditDeniedRequest(
    truncateAuditEntry({ actor: actor.name, action, subject, outcome: "refused", message }),
  );
  throw new DavitError("forbidden", `permission denied: ${message}`, { hint: hint(pattern) });
}

/**
 * Throws `forbidden` unless the caller may change this stack. `stack` is undefined for an object that belongs to no
 * stack.
 */
export function requireStackAccess(
  deps: ApiDependencies,
  actor: Actor,
  action: string,
  stack: string | undefined,
  missingStackHint?: (ownStack: string) => string,
): void {
  if (isAllowed(actor.scopes, "api:deploy", stack)) return;
  const error = auditAndCreateForbiddenError(deps, actor, action, stack ?? "no stack");
  const ownStack = stackOfScopes(actor.scopes);
  if (ownStack === undefined) throw error;
  throw otherStackError({ name: actor.name, stack: ownStack }, stack, {
    hint: (stack === undefined ? missingStackHint?.(ownStack) : undefined) ?? otherTokenHint(actor, stack),
  });
}

function otherTokenHint(actor: Actor, stack: string | undefined): string {
  const command = `davit token create NAME --role deployer${stack === undefined ? "" : ` --stack ${stack}`}`;
  if (confinementOfScopes(actor.scopes) === undefined) return `use another token: \`${command}\``;
  if (stack === undefined) return "name your stack in the request, or ask an admin";
  if (stack.startsWith("fn-"))
    return `\`davit function deploy\` always uses the stack fn-NAME. Declare the function with x-davit.function in your own stack's Compose file, or ask an admin for another token: \`${command} --confined\``;
  return `name your own stack, or ask an admin for another token: \`${command} --confined\`. A deployment takes the stack's name from --name, from 'name' in the Compose file, or from the folder`;
}

function auditAndCreateForbiddenError(
  deps: ApiDependencies,
  actor: Actor,
  action: string,
  subject: string,
): DavitError {
  const message = `the scopes of ${actor.name} are ${actor.scopes.join(" ")}`;
  deps.backend.auditDeniedRequest(
    truncateAuditEntry({ actor: actor.name, action, subject, outcome: "refused", message }),
  );
  return new DavitError(
    "forbidden",
    `permission denied: the token '${actor.name}' is not allowed to do this, because its role is ${roleOfScopes(actor.scopes)}`,
    {
      hint:
        confinementOfScopes(actor.scopes) === undefined
          ? "use a token with another role: `davit token create NAME --role ROLE`"
          : "ask an admin",
    },
  );
}

/** Runs a command through the coordinator's commit queue, unless a danger lacks consent, and audits it. */
export function mutate<Result>(
  deps: ApiDependencies,
  actor: Actor,
  action: string,
  command: Command<Result>,
  subject?: string,
): Promise<MutationResult<Result>> {
  const recorded = withConsent(
    deps.backend,
    actor,
    recordDeployments(guardDataRollbacks(recordDeletedVolumes(command))),
  );
  const withPerson: Command<Result> = (state, context) => recorded(state, { ...context, person: actor.person });
  return commitAfterBackups(deps, actor, withAudit(actor.name, action, withPerson, subject));
}

/** Writes an audit entry for an action that does not run through `mutate`. */
export async function writeAuditEntry(
  deps: ApiDependencies,
  actor: Actor,
  action: string,
  subject: string,
  message: string,
): Promise<void> {
  const audit = [truncateAuditEntry({ actor: actor.name, action, subject, outcome: "ok", message })];
  await deps.backend.mutate(() => ({ changes: [], preconditions: [], events: [], audit, result: undefined }));
}

function jsonResponse(text: string, etag: string | undefined, status: number): Response {
  const headers: Record<string, string> = { "content-type": "application/json", "cache-control": "no-store" };
  if (etag !== undefined) headers["etag"] = etag;
  return new Response(text, { status, headers });
}

function pathAndQueryOf(url: string): string {
  return url.slice(url.indexOf("/", url.indexOf("//") + 2));
}

/**
 * Parses If-Match: `"5"`, `W/"5"`, `5`, or `*` for any existing record. Throws `invalid_input` for other values, and if
 * the endpoint does not support the header.
 */
function parseIfMatch({ req }: ApiContext, name: string, { ifMatch, method }: AnyEndpoint): IfMatch | undefined {
  const header = req.header("if-match");
  if (header === undefined || method === "GET") return undefined;
  if (!ifMatch)
    throw new DavitError("invalid_input", `invalid If-Match: ${name} does not support this header`, {
      hint: "leave out the header",
    });
  if (header === "*") return "any";
  const match = /^(?:W\/)?"?(\d{1,15})"?$/.exec(header.trim());
  if (match === null)
    throw new DavitError("invalid_input", `invalid If-Match: '${header.slice(0, 80)}' is not an index`, {
      hint: "send the ETag of the last response",
    });
  return Number(match[1]);
}
