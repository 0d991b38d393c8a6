// Builds the HTTP API application: authentication and request limits run first, then the endpoint handlers. It opens no
// sockets; serve.ts does that.

import { unescape } from "node:querystring";
import { OpenAPIHono } from "@hono/zod-openapi";
import { scopesOfToken } from "#auth/roles.ts";
import { UserTokenCache, invalidTokenError } from "#auth/user-tokens.ts";
import { type Contract, ENDPOINTS } from "#contract/api.ts";
import { BACKUP_FOLLOWED_HEADER, BACKUP_HEADER, CONSENT_HEADER, PERSON_HEADER } from "#contract/base/constants.ts";
import { DavitError } from "#core/base/errors.ts";
import { findCluster } from "#core/model/world.ts";
import packageJson from "../../package.json" with { type: "json" };
import type { Backend } from "./backend/backend.ts";
import { handlersByCaller } from "./confined/handlers.ts";
import { accessHandlers } from "./handlers/access/access.ts";
import { dashboardHandlers } from "./handlers/access/dashboard.ts";
import { grantHandlers } from "./handlers/access/grants.ts";
import { secretHandlers } from "./handlers/access/secrets.ts";
import { limitHandlers } from "./handlers/access/stack-limits.ts";
import { standbyHandlers } from "./handlers/cluster/standby.ts";
import { systemHandlers } from "./handlers/cluster/system.ts";
import { watchHandlers } from "./handlers/cluster/watch.ts";
import { imageHandlers } from "./handlers/images/images.ts";
import { logRetentionHandlers } from "./handlers/logs/log-retention.ts";
import { notificationHandlers } from "./handlers/monitoring/notifications.ts";
import { statusHandlers } from "./handlers/monitoring/status.ts";
import { usageHandlers } from "./handlers/monitoring/usage.ts";
import { ingressHandlers } from "./handlers/network/ingress.ts";
import { ipv6Handlers } from "./handlers/network/ipv6.ts";
import { networkHandlers } from "./handlers/network/networks.ts";
import { nodeHandlers } from "./handlers/nodes/nodes.ts";
import { configHandlers } from "./handlers/services/configs.ts";
import { dataRollbackHandlers } from "./handlers/services/data-rollbacks.ts";
import { jobHandlers } from "./handlers/services/jobs.ts";
import { rolloutHandlers } from "./handlers/services/rollouts.ts";
import { serviceHandlers } from "./handlers/services/services.ts";
import { stackExportHandlers } from "./handlers/services/stack-export.ts";
import { stackRestoreHandlers } from "./handlers/services/stack-restores.ts";
import { stackHandlers } from "./handlers/services/stacks.ts";
import { taskStreamHandlers } from "./handlers/services/task-streams.ts";
import { taskHandlers } from "./handlers/services/tasks.ts";
import { clusterBackupHandlers } from "./handlers/volumes/cluster-backups.ts";
import { volumeBackupHandlers } from "./handlers/volumes/volume-backups.ts";
import { volumeHandlers } from "./handlers/volumes/volumes.ts";
import { bindEndpoint, type Handlers } from "./server/bind.ts";
import type { Actor, ApiContext, ApiEnv } from "./server/context.ts";
import type { ApiOptions, ApiDependencies } from "./server/dependencies.ts";
import { asDavitError, problemResponse } from "./server/errors.ts";
import { IdempotencyCache } from "./server/idempotency-cache.ts";
import { LargeBodies } from "./server/large-bodies.ts";
import { LastKnownSizes } from "./server/last-known-sizes.ts";
import { NodeStreamLimits, RequestLimits } from "./server/limits.ts";
import { NodeQueries } from "./server/node-queries.ts";
import { OpenStreams } from "./server/open-streams.ts";
import { generateOpenApiDocument } from "./server/openapi.ts";
import { RequestBodyReader } from "./server/request-body.ts";
import { UploadQuotas } from "./server/upload-quotas.ts";
import { UploadSpace } from "./server/upload-space.ts";
import { ViewCache } from "./server/view-cache.ts";

const SOCKET_OWNER: Actor = { id: "socket", name: "socket", scopes: ["api:read", "api:deploy", "api:admin"] };
/** Paths that need no token. They reveal no cluster data. */
const PUBLIC_PATHS: readonly string[] = ["/v1/health", "/v1/openapi.json"];

export type ApiApp = {
  readonly fetch: (request: Request, bindings: ApiEnv["Bindings"]) => Response | Promise<Response>;
};

/** Creates the API application for a backend. */
export function createApi(backend: Backend, options: ApiOptions): ApiApp {
  const app = new OpenAPIHono<ApiEnv>({
    defaultHook: (result) => {
      if (!result.success) throw invalidInputError(result.target, result.error.issues);
    },
  });
  const streams = new OpenStreams(backend, options.clock);
  const deps: ApiDependencies = {
    backend,
    options,
    streams,
    uploadSpace: new UploadSpace(backend, options.log),
    uploads: new UploadQuotas(backend, streams, options),
    nodeQueries: new NodeQueries(streams),
    lastKnownSizes: new LastKnownSizes({
      after: (ms, run) => options.clock.after(ms, run),
      nowMs: () => backend.nowMs(),
    }),
    nodeStreamLimits: new NodeStreamLimits(),
    bodyReader: new RequestBodyReader(options.clock),
    largeBodies: new LargeBodies(options.clock, () => backend.nowMs()),
    idempotencyCache: new IdempotencyCache(() => backend.nowMs()),
  };
  const cache = new ViewCache(() => backend.nowMs());
  backend.onChange(() => cache.clear());
  app.onError((error) => problemResponse(asDavitError(error, options.log)));
  app.notFound((c) =>
    problemResponse(
      new DavitError("not_found", `there is no ${c.req.method} ${c.req.path}`, {
        hint: "see all requests: GET /v1/openapi.json",
      }),
    ),
  );
  addAuthAndLimits(app, deps);
  const handlersOf = handlersByCaller(deps, createHandlers);
  for (const [name, endpoint] of ENDPOINTS)
    bindEndpoint({ app, cache, deps }, name, endpoint, (input) =>
      handlersOf(input.actor)[endpoint.route as keyof Handlers<Contract>](input as never),
    );
  serveOpenApiDocument(app, options.version ?? packageJson.version);
  return { fetch: (request, bindings) => app.fetch(request, bindings) };
}

/** Collects the handlers of all endpoints. The return type makes a missing handler a compile error. */
function createHandlers(deps: ApiDependencies): Handlers<Contract> {
  return {
    ...systemHandlers(deps),
    ...statusHandlers(deps),
    ...nodeHandlers(deps),
    ...networkHandlers(deps),
    ...configHandlers(deps),
    ...standbyHandlers(deps),
    ...serviceHandlers(deps),
    ...jobHandlers(deps),
    ...rolloutHandlers(deps),
    ...taskHandlers(deps),
    ...taskStreamHandlers(deps),
    ...logRetentionHandlers(deps),
    ...ipv6Handlers(deps),
    ...limitHandlers(deps),
    ...stackHandlers(deps),
    ...stackExportHandlers(deps),
    ...dataRollbackHandlers(deps),
    ...stackRestoreHandlers(deps),
    ...accessHandlers(deps),
    ...grantHandlers(deps),
    ...ingressHandlers(deps),
    ...dashboardHandlers(deps),
    ...volumeHandlers(deps),
    ...volumeBackupHandlers(deps),
    ...clusterBackupHandlers(deps),
    ...imageHandlers(deps),
    ...secretHandlers(deps),
    ...notificationHandlers(deps),
    ...usageHandlers(deps),
    ...watchHandlers(deps),
  };
}

/**
 * Adds the middleware that runs before every endpoint: it authenticates the caller and limits concurrent requests.
 * After that, bind.ts checks authorization and reads the body.
 */
function addAuthAndLimits(app: OpenAPIHono<ApiEnv>, deps: ApiDependencies): void {
  const { backend, options } = deps;
  const tokenCache = new UserTokenCache();
  const limits = new RequestLimits();
  let issuerKeyCount = backend.world().state.issuerKey.size;
  app.use(async (c, next) => {
    const { transport } = c.env;
    if (options.isActingPrimary?.() === false)
      throw new DavitError("unavailable", "this coordinator is no longer the primary", {
        kind: "no_primary",
        hint: "try again",
      });
    const releases = [limits.acquireForTransport(transport)];
    try {
      const { size } = backend.world().state.issuerKey;
      if (size !== issuerKeyCount) tokenCache.clear();
      issuerKeyCount = size;
      const actor = await authenticate(c, deps, tokenCache);
      if (transport === "tcp") releases.push(limits.acquireForToken(actor));
      c.set("actor", {
        ...actor,
        ...backupChoiceOf(c),
        hasFollowedBackup: c.req.header(BACKUP_FOLLOWED_HEADER) === "true",
        consent: c.req.header(CONSENT_HEADER)?.split(/\s*,\s*/),
      });
      await next();
    } finally {
      for (const release of releases) release();
    }
  });
}

async function authenticate(
  c: ApiContext,
  { backend, options }: ApiDependencies,
  tokenCache: UserTokenCache,
): Promise<Actor> {
  if (c.env.transport === "socket") return { ...SOCKET_OWNER, person: personOf(c) };
  if (PUBLIC_PATHS.includes(c.req.path)) return { id: "anybody", name: "anybody", scopes: [] };
  const token = /^Bearer ([\w.-]+)$/i.exec(c.req.header("authorization") ?? "")?.[1];
  if (token === undefined) throw invalidTokenError();
  const { state } = backend.world();
  const cluster = findCluster(state);
  const record = await tokenCache.check(token, {
    verifier: options.verifier,
    issuer: cluster?.id ?? "",
    nowMs: backend.nowMs(),
    findRecord: (id) => state.userToken.get(id),
  });
  backend.recordTokenUse(record.id);
  // Adds a suffix to a token named "socket", so that the audit log does not confuse it with the socket's owner. Token
  // names cannot contain parentheses, so the suffix is unambiguous.
  const name = record.name === SOCKET_OWNER.name ? `${record.name} (token)` : record.name;
  return { id: record.id, name, scopes: scopesOfToken(record) };
}

/** An unusable name does not fail the request. */
function personOf({ req }: ApiContext): string | undefined {
  const person = unescape(req.header(PERSON_HEADER) ?? "");
  return /^\P{C}{1,128}$/u.test(person) ? person : undefined;
}

function backupChoiceOf({ req }: ApiContext): Pick<Actor, "backup"> {
  const backup = req.header(BACKUP_HEADER);
  if (backup === undefined) return {};
  if (backup === "skip" || backup === "report") return { backup };
  throw new DavitError("invalid_input", `invalid header ${BACKUP_HEADER}: it must be skip or report`);
}

type Issue = {
  readonly path: readonly PropertyKey[];
  readonly message: string;
  readonly code?: string;
  readonly origin?: string;
  readonly maximum?: number | bigint;
};

function invalidInputError(target: string, issues: readonly Issue[]): DavitError {
  const location = { json: "body", param: "path", query: "query", header: "header" }[target] ?? target;
  const details = issues.slice(0, 50).map(({ path, message, code, origin, maximum }) => ({
    where: [location, ...path.map(String)].join("."),
    message: code === "too_big" && origin === "string" ? `too long: the limit is ${maximum} characters` : message,
  }));
  const [first] = details;
  // Users type the parameters of a path as names, and never see the path.
  const where = first?.where.replace(/^path\./, "") ?? location;
  return new DavitError(
    "invalid_input",
    `invalid request: ${where}: ${first?.message ?? "not valid"}${issues.length > 1 ? `, and ${issues.length - 1} more` : ""}`,
    { details },
  );
}

/**
 * Serves the OpenAPI document. It is generated once, because the contract does not change while the coordinator runs.
 */
function serveOpenApiDocument(app: OpenAPIHono<ApiEnv>, version: string): void {
  app.openAPIRegistry.registerComponent("securitySchemes", "bearer", {
    type: "http",
    scheme: "bearer",
    bearerFormat: "JWT",
  });
  let text: string | undefined;
  app.get("/v1/openapi.json", () => {
    text ??= JSON.stringify(
      generateOpenApiDocument(app, {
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
