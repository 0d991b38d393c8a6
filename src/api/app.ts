// Builds the HTTP API application: authentication and request limits run first, then the endpoint handlers. It opens no
// sockets; serve.ts does that.

import { OpenAPIHono } from "@hono/zod-openapi";
import packageJson from "../../package.json" with { type: "json" };
import { scopesOfRole } from "../auth/roles.ts";
import { KnownTokens, refusedToken } from "../auth/user-tokens.ts";
import { type Contract, ENDPOINTS } from "../contract/api.ts";
import { DavitError } from "../core/model/errors.ts";
import { accessHandlers } from "./access.ts";
import type { Backend } from "./backend.ts";
import { bind, type Handlers } from "./bind.ts";
import type { Actor, ApiContext, ApiEnv } from "./context.ts";
import { makeDocument } from "./document.ts";
import { asDavitError, problemResponse } from "./errors.ts";
import { checkHost } from "./host-check.ts";
import { imageHandlers } from "./images.ts";
import { ingressHandlers } from "./ingress.ts";
import { jobHandlers } from "./jobs.ts";
import { KeptAnswers } from "./kept-answers.ts";
import { NodeStreamLimits, RequestLimits } from "./limits.ts";
import { nodeHandlers } from "./nodes.ts";
import { OpenStreams } from "./open-streams.ts";
import type { ApiOptions, Parts } from "./parts.ts";
import { RequestBodies } from "./request-body.ts";
import { rolloutHandlers } from "./rollouts.ts";
import { secretHandlers } from "./secrets.ts";
import { serviceHandlers } from "./services.ts";
import { stackHandlers } from "./stacks.ts";
import { statusHandlers } from "./status.ts";
import { systemHandlers } from "./system.ts";
import { taskHandlers } from "./tasks.ts";
import { usageHandlers } from "./usage.ts";
import { ViewCache } from "./view-cache.ts";
import { volumeBackupHandlers } from "./volume-backups.ts";
import { volumeHandlers } from "./volumes.ts";
import { watchHandlers } from "./watch.ts";

const OWNER: Actor = { id: "socket", name: "socket", scopes: ["api:read", "api:deploy", "api:admin"] };
/** Paths that need no token. They reveal no cluster data. */
const OPEN_PATHS: readonly string[] = ["/v1/health", "/v1/openapi.json"];

export type ApiApp = {
  readonly fetch: (request: Request, bindings: ApiEnv["Bindings"]) => Response | Promise<Response>;
};

/** Creates the API application for a backend. */
export function createApi(backend: Backend, options: ApiOptions): ApiApp {
  const app = new OpenAPIHono<ApiEnv>({
    defaultHook: (result) => {
      if (!result.success) throw invalidInput(result.target, result.error.issues);
    },
  });
  const parts: Parts = {
    backend,
    options,
    streams: new OpenStreams(backend, options.clock),
    nodeStreams: new NodeStreamLimits(),
    bodies: new RequestBodies(options.clock),
    answers: new KeptAnswers(() => backend.nowMs()),
  };
  const cache = new ViewCache(() => backend.nowMs());
  backend.onChange(() => cache.clear());
  app.onError((error) => problemResponse(asDavitError(error, options.log)));
  app.notFound((c) =>
    problemResponse(
      new DavitError("not_found", `there is no ${c.req.method} ${c.req.path}`, {
        wayOut: "see all requests: GET /v1/openapi.json",
      }),
    ),
  );
  guard(app, parts);
  const handlers = handlersOf(parts);
  for (const [name, endpoint] of ENDPOINTS)
    bind({ app, cache, parts }, name, endpoint, handlers[endpoint.route as keyof typeof handlers] as never);
  serveDocument(app, options.version ?? packageJson.version);
  return { fetch: (request, bindings) => app.fetch(request, bindings) };
}

/** Collects the handlers of all endpoints. The return type makes a missing handler a compile error. */
function handlersOf(parts: Parts): Handlers<Contract> {
  return {
    ...systemHandlers(parts),
    ...statusHandlers(parts),
    ...nodeHandlers(parts),
    ...serviceHandlers(parts),
    ...jobHandlers(parts),
    ...rolloutHandlers(parts),
    ...taskHandlers(parts),
    ...stackHandlers(parts),
    ...accessHandlers(parts),
    ...ingressHandlers(parts),
    ...volumeHandlers(parts),
    ...volumeBackupHandlers(parts),
    ...imageHandlers(parts),
    ...secretHandlers(parts),
    ...usageHandlers(parts),
    ...watchHandlers(parts),
  };
}

/**
 * Adds the middleware that runs before every endpoint: it authenticates the caller and limits concurrent requests.
 * Authorization and reading the body follow in bind.ts.
 */
function guard(app: OpenAPIHono<ApiEnv>, parts: Parts): void {
  const { backend, options } = parts;
  const known = new KnownTokens();
  const limits = new RequestLimits();
  let keys = backend.world().state.issuerKey.size;
  app.use(async (c, next) => {
    const { transport } = c.env;
    if (transport === "tcp" && options.anyHost !== true) checkHost(c.req.header("host"));
    const places = [limits.enter(transport)];
    try {
      const { size } = backend.world().state.issuerKey;
      if (size !== keys) known.forget();
      keys = size;
      const actor = await actorOf(c, parts, known);
      if (transport === "tcp") places.push(limits.enterAs(actor));
      c.set("actor", actor);
      await next();
    } finally {
      for (const giveBack of places) giveBack();
    }
  });
}

async function actorOf(c: ApiContext, { backend, options }: Parts, known: KnownTokens): Promise<Actor> {
  if (c.env.transport === "socket") return OWNER;
  if (OPEN_PATHS.includes(c.req.path)) return { id: "anybody", name: "anybody", scopes: [] };
  const token = /^Bearer ([\w.-]+)$/i.exec(c.req.header("authorization") ?? "")?.[1];
  if (token === undefined) throw refusedToken();
  const { state } = backend.world();
  const [cluster] = state.cluster.values();
  const record = await known.check(token, {
    verifier: options.verifier,
    issuer: cluster?.id ?? "",
    nowMs: backend.nowMs(),
    find: (id) => state.userToken.get(id),
  });
  backend.tokenUsed(record.id);
  // The audit log must not confuse a token with the socket's owner. Token names cannot contain parentheses, so the
  // suffix is unambiguous.
  const name = record.name === OWNER.name ? `${record.name} (token)` : record.name;
  return { id: record.id, name, scopes: scopesOfRole(record.role, record.stack) };
}

type Issue = { readonly path: readonly PropertyKey[]; readonly message: string };

function invalidInput(target: string, issues: readonly Issue[]): DavitError {
  const place = { json: "body", param: "path", query: "query", header: "header" }[target] ?? target;
  const details = issues
    .slice(0, 50)
    .map((issue) => ({ where: [place, ...issue.path.map(String)].join("."), message: issue.message }));
  const [first] = details;
  return new DavitError(
    "invalid_input",
    `invalid request: ${first?.where ?? place}: ${first?.message ?? "not valid"}${issues.length > 1 ? `, and ${issues.length - 1} more` : ""}`,
    { details },
  );
}

/**
 * Serves the OpenAPI document. It is generated once, because the contract does not change while the coordinator runs.
 */
function serveDocument(app: OpenAPIHono<ApiEnv>, version: string): void {
  app.openAPIRegistry.registerComponent("securitySchemes", "bearer", {
    type: "http",
    scheme: "bearer",
    bearerFormat: "JWT",
  });
  let text: string | undefined;
  app.get("/v1/openapi.json", () => {
    text ??= JSON.stringify(
      makeDocument(app, {
        openapi: "3.1.0",
        info: {
          title: "davit",
          version,
          description: "Runs containers on a small fleet of hosts.",
          license: { name: "Apache-2.0", url: "https://www.apache.org/licenses/LICENSE-2.0" },
        },
      }),
    );
    return new Response(text, { headers: { "content-type": "application/json" } });
  });
}
