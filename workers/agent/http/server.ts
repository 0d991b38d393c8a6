// Serves the agent's HTTP API on a Unix socket (the bulk socket). Requests such as logs, exec and state use this
// socket, so that they do not delay the heartbeats on the separate control stream. Each request needs a token that the
// coordinator signed for this node and for the endpoint's scope.

import { rmSync } from "node:fs";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { Duplex } from "node:stream";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { AGENT_ROUTES, type AgentScope, EXEC_PROTOCOL, matchAgentRoute } from "#core/protocol/agent-api.ts";
import { EngineError } from "#ports/container-engine.ts";
import { checkRequestToken } from "../session/check-token.ts";
import { grantGroupAccess } from "../session/control-server.ts";
import type { HttpHandlerContext } from "./context.ts";
import { type Handler, handlerOf, type ReceivedRequest } from "./handlers.ts";

/** The limit for concurrent streams (logs, exec). It is enough for several users and bounds the agent's memory use. */
export const MAX_STREAMS = 64;
const HTTP_STATUS_BY_CODE: Readonly<Record<string, number>> = {
  unauthenticated: 401,
  forbidden: 403,
  not_found: 404,
  invalid_input: 400,
  conflict: 409,
  too_many: 429,
  not_yet: 503,
  unavailable: 503,
};

/** Listens until `close` is called. */
export async function serveHttpApi(
  path: string,
  groupId: number | undefined,
  context: HttpHandlerContext,
): Promise<{ close(): void }> {
  rmSync(path, { force: true });
  let openStreams = 0;
  const withStreamLimit = async (action: () => Promise<void>): Promise<void> => {
    if (openStreams >= MAX_STREAMS)
      throw new DavitError("too_many", `too many streams: ${MAX_STREAMS} are open on this node`, {
        hint: "close some `logs -f` or `exec`",
      });
    openStreams++;
    try {
      await action();
    } finally {
      openStreams--;
    }
  };
  const server = createServer((request, response) => void handleRequest(context, request, response, withStreamLimit));
  // An image upload can take hours.
  server.requestTimeout = 0;
  server.on(
    "upgrade",
    (request: IncomingMessage, socket: Duplex, head: Buffer) =>
      void handleUpgrade(context, request, socket, head, withStreamLimit),
  );
  await new Promise<void>((resolve, reject) => {
    server.once("error", reject);
    server.listen(path, resolve);
  });
  grantGroupAccess(path, groupId);
  return {
    close: () => {
      server.close();
      server.closeAllConnections();
    },
  };
}

type StreamLimiter = (action: () => Promise<void>) => Promise<void>;

async function handleRequest(
  context: HttpHandlerContext,
  request: IncomingMessage,
  response: ServerResponse,
  withStreamLimit: StreamLimiter,
): Promise<void> {
  try {
    const { handler, receivedRequest } = await routeAndAuthorize(context, request);
    if (handler.format === "frames")
      throw new DavitError("invalid_input", `the request must ask for an upgrade to ${EXEC_PROTOCOL}`);
    if (handler.format === "lines")
      return await withStreamLimit(() => handler.handle(context, receivedRequest, response));
    const respond = async (): Promise<void> => sendJson(response, 200, await handler.handle(context, receivedRequest));
    await (handler.isLongRunning ? withStreamLimit(respond) : respond());
  } catch (error) {
    if (response.headersSent) return void response.destroy();
    const problem = toProblemDetails(error);
    sendJson(response, problem.status, problem);
  }
}

async function handleUpgrade(
  context: HttpHandlerContext,
  request: IncomingMessage,
  socket: Duplex,
  head: Buffer,
  withStreamLimit: StreamLimiter,
): Promise<void> {
  socket.on("error", () => socket.destroy());
  try {
    const { handler, receivedRequest } = await routeAndAuthorize(context, request);
    if (handler.format !== "frames") throw new DavitError("invalid_input", "this request cannot be upgraded");
    await withStreamLimit(() => handler.handle(context, receivedRequest, socket, head));
  } catch (error) {
    const problem = toProblemDetails(error);
    const body = JSON.stringify(problem);
    const lines = [
      `HTTP/1.1 ${problem.status} ${problem.title}`,
      "content-type: application/problem+json",
      `content-length: ${Buffer.byteLength(body)}`,
      "connection: close",
      "",
      body,
    ];
    socket.end(lines.join("\r\n"));
  }
}

/** Finds the handler for a request and checks that its token has the endpoint's scope. */
async function routeAndAuthorize(
  context: HttpHandlerContext,
  request: IncomingMessage,
): Promise<{ readonly handler: Handler; readonly receivedRequest: ReceivedRequest }> {
  const method = request.method ?? "GET";
  const url = new URL(request.url ?? "/", "http://agent");
  const route = matchAgentRoute(method, url.pathname);
  if (route === undefined)
    throw new DavitError("not_found", `${method} ${url.pathname}: the agent has no such endpoint`);
  await authorize(context, request, AGENT_ROUTES[route.name].scope);
  const json = async (): Promise<unknown> =>
    JSON.parse(Buffer.concat(await Array.fromAsync<Uint8Array>(request)).toString());
  return {
    handler: handlerOf(route.name),
    receivedRequest: { taskId: route.taskId, query: url.searchParams, bytes: request, json },
  };
}

async function authorize(context: HttpHandlerContext, request: IncomingMessage, scope: AgentScope): Promise<void> {
  const token = /^Bearer (\S+)$/.exec(request.headers.authorization ?? "")?.[1];
  if (token === undefined) throw new DavitError("unauthenticated", "cannot authenticate: the request has no token");
  const { core } = context;
  const { verifier, nodeId, issuerTime: coordinatorClock, epochs } = core;
  await checkRequestToken({ verifier, nodeId, coordinatorClock, newestEpoch: epochs.newest }, token, scope);
}

function toProblemDetails(error: unknown): {
  readonly type: string;
  readonly title: string;
  readonly status: number;
  readonly code: string;
  readonly kind: string | undefined;
  readonly detail: string;
  readonly hint: string | undefined;
} {
  const code = error instanceof DavitError ? error.code : error instanceof EngineError ? "engine_failed" : "internal";
  const status = HTTP_STATUS_BY_CODE[code] ?? 500;
  const { kind, hint } = error instanceof DavitError ? error : {};
  return { type: "about:blank", title: code.replaceAll("_", " "), status, code, kind, detail: reasonOf(error), hint };
}

function sendJson(response: ServerResponse, status: number, value: object): void {
  const body = JSON.stringify(value);
  response.writeHead(status, {
    "content-type": status < 400 ? "application/json" : "application/problem+json",
    "content-length": Buffer.byteLength(body),
  });
  response.end(body);
}
