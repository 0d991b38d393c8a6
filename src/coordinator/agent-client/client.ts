// Implements the HTTP client for all requests to agents. It uses a separate SSH connection to the node, which carries
// bulk data. Each request has its own socket and its own token, scoped to the endpoint. Errors name the node and the
// cause.

import { type IncomingMessage, request as httpRequest } from "node:http";
import type { Duplex } from "node:stream";
import { pipeline } from "node:stream/promises";
import { DavitError, type ErrorKind, reasonOf } from "#core/base/errors.ts";
import { isEdgeNode, leaseMsOf } from "#core/facts/nodes/sites.ts";
import { scaledTimeoutMs } from "#core/model/nodes/lease.ts";
import type { Node } from "#core/model/records.ts";
import {
  AGENT_ROUTES,
  type AgentEndpoint,
  type AgentLine,
  agentPath,
  type AgentRequest,
  type AgentResponse,
  type AgentScope,
  type EndpointWithFormat,
  EXEC_PROTOCOL,
} from "#core/protocol/agent-api.ts";

/** Timeout for the response headers of a stream. An agent that takes longer is hung, or its node is down. */
const HEADERS_TIMEOUT_MS = 10_000;
/** Maximum length of a streamed line. The agent truncates its log lines, so only a faulty agent exceeds this. */
const MAX_LINE_CHARS = 1024 * 1024;
/**
 * Maximum size of a response. The largest response holds a command's stdout and stderr, 1 MiB each. JSON escaping can
 * turn one character into six, so that response can reach 12 MiB.
 */
const MAX_RESPONSE_CHARS = 16 * 1024 * 1024;

export type AgentClientInput = {
  readonly dial: (node: Node) => Promise<Duplex>;
  /** Creates a short-lived token for one node and one scope. */
  readonly createToken: (node: Node, scope: AgentScope) => Promise<string>;
};

/**
 * All methods reject with `not_found` if the agent responds with 404, as an older agent does for unknown endpoints. If
 * the agent refuses a request because of the state of its host, they reject with `conflict` and the agent's hint. After
 * other failures, they reject with `unavailable`.
 */
export type AgentClient = {
  /** `timeoutMs` includes the time to connect. Without it, the request ends only with the response or the connection. */
  requestJson<Name extends EndpointWithFormat<"json">>(
    node: Node,
    name: Name,
    request: AgentRequest<Name>,
    timeoutMs?: number,
  ): Promise<AgentResponse<Name>>;
  /**
   * Calls `onLine` for each line, in order, and pauses while a promise from `onLine` is pending. Resolves after the
   * last line, or when `signal` aborts the stream.
   */
  streamLines<Name extends EndpointWithFormat<"lines">>(
    node: Node,
    name: Name,
    request: AgentRequest<Name>,
    onLine: (line: AgentLine<Name>) => unknown,
    signal: AbortSignal,
  ): Promise<void>;
  /** Opens a duplex stream of exec frames. The caller must close it. */
  openFrameStream<Name extends EndpointWithFormat<"frames">>(
    node: Node,
    name: Name,
    request: AgentRequest<Name>,
  ): Promise<Duplex>;
};

/** The union of the request fields of all endpoints. */
type AnyRequest = {
  readonly taskId?: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly json?: object;
  readonly bytes?: AgentRequest<"hostCommand">["bytes"];
};

type Connection = {
  readonly node: Node;
  readonly endpoint: AgentEndpoint;
  readonly socket: Duplex;
  readonly token: string;
};
type Reply = { readonly response: IncomingMessage; readonly upgradedSocket?: Duplex };

/** Adds 30 s to the timeout for an edge node with the default lease. Its link is slow, and a login may come first. */
export function timeoutFor(node: Node, timeoutMs: number): number {
  return isEdgeNode(node) ? timeoutMs + scaledTimeoutMs(3_000, leaseMsOf(node)) : timeoutMs;
}

export function createAgentClient(input: AgentClientInput): AgentClient {
  return {
    requestJson: async <Name extends EndpointWithFormat<"json">>(
      node: Node,
      name: Name,
      request: AnyRequest,
      timeoutMs?: number,
    ) => {
      const connecting = connect(input, node, name);
      let hasEnded = false;
      const exchange = async (): Promise<string> => {
        const connection = await connecting;
        // Do not send the request if the call has timed out while connecting.
        return hasEnded ? "" : await readText(node, (await send(connection, request)).response);
      };
      try {
        return JSON.parse(await withTimeout(node, timeoutMs, exchange())) as AgentResponse<Name>;
      } finally {
        hasEnded = true;
        connecting.then(({ socket }) => socket.destroy()).catch(() => undefined);
      }
    },
    streamLines: async (node, name, request, onLine, signal) => {
      const connection = await connect(input, node, name);
      try {
        const { response } = await withTimeout(
          node,
          timeoutFor(node, HEADERS_TIMEOUT_MS),
          send(connection, request, { signal }),
        );
        await readLines(node, response, (line) => onLine(JSON.parse(line) as AgentLine<typeof name>), signal);
      } finally {
        connection.socket.destroy();
      }
    },
    openFrameStream: async (node, name, request) => {
      const connection = await connect(input, node, name);
      try {
        const reply = await withTimeout(
          node,
          timeoutFor(node, HEADERS_TIMEOUT_MS),
          send(connection, request, { upgrade: true }),
        );
        if (reply.upgradedSocket === undefined) throw await statusError(node, reply.response);
        return reply.upgradedSocket;
      } catch (error) {
        connection.socket.destroy();
        throw error;
      }
    },
  };
}

/** Signs the token first, so that no socket stays open if signing fails. */
async function connect(input: AgentClientInput, node: Node, endpoint: AgentEndpoint): Promise<Connection> {
  const token = await input.createToken(node, AGENT_ROUTES[endpoint].scope);
  return { node, endpoint, token, socket: await input.dial(node) };
}

/**
 * Sends the request and resolves when the headers of a successful response arrive. If reading the request body fails,
 * rejects with that error.
 */
function send(
  { node, endpoint, socket, token }: Connection,
  { taskId, query, json, bytes }: AnyRequest,
  { signal, upgrade = false }: { readonly signal?: AbortSignal; readonly upgrade?: boolean } = {},
): Promise<Reply> {
  return new Promise((resolve, reject) => {
    const fail = (cause: unknown): void =>
      reject(new DavitError("unavailable", `cannot reach the agent of ${node.name}: ${reasonOf(cause)}`, { cause }));
    const onClose = (): void => fail(new Error("the connection ended"));
    const request = httpRequest({
      method: AGENT_ROUTES[endpoint].method,
      path: agentPath(endpoint, taskId) + (query === undefined ? "" : `?${new URLSearchParams(query).toString()}`),
      headers: {
        host: node.id,
        authorization: `Bearer ${token}`,
        ...(upgrade && { connection: "Upgrade", upgrade: EXEC_PROTOCOL }),
      },
      createConnection: () => socket,
      ...(signal && { signal }),
    });
    socket.on("close", onClose);
    request.on("error", fail);
    request.on("response", (response) => {
      // Prefer the error response: it is more informative than the write error that may follow it.
      resolve(
        response.statusCode === 200 ? { response } : statusError(node, response).then((error) => Promise.reject(error)),
      );
    });
    if (upgrade) {
      request.on("upgrade", (response, upgradedSocket, head) => {
        socket.off("close", onClose);
        if (head.length > 0) upgradedSocket.unshift(head);
        resolve({ response, upgradedSocket });
      });
    }
    const body = json === undefined ? bytes : [Buffer.from(JSON.stringify(json))];
    if (body === undefined) request.end();
    else pipeline(withErrorCallback(body, reject), request).catch(fail);
  });
}

async function* withErrorCallback(
  body: NonNullable<AnyRequest["bytes"]>,
  onError: (error: unknown) => void,
): AsyncGenerator<Uint8Array> {
  try {
    yield* body;
  } catch (error) {
    onError(error);
    throw error;
  }
}

async function withTimeout<Result>(
  node: Node,
  timeoutMs: number | undefined,
  promise: Promise<Result>,
): Promise<Result> {
  if (timeoutMs === undefined) return await promise;
  const { promise: timeout, reject } = Promise.withResolvers<never>();
  const message = `cannot reach the agent of ${node.name}: no answer within ${timeoutMs / 1_000} s`;
  const timer = setTimeout(() => reject(new DavitError("unavailable", message)), timeoutMs);
  try {
    return await Promise.race([promise, timeout]);
  } finally {
    clearTimeout(timer);
  }
}

async function statusError(node: Node, response: IncomingMessage): Promise<DavitError> {
  let message = await readText(node, response);
  let prefix = `the agent of ${node.name} answered ${response.statusCode ?? 0}`;
  try {
    const problem = JSON.parse(message) as { message?: string; detail?: string; hint?: string; kind?: ErrorKind };
    message = problem.detail ?? problem.message ?? message;
    prefix = node.name;
    if (response.statusCode === 409)
      return new DavitError("conflict", `${node.name}: ${message.slice(0, 500)}`, {
        kind: problem.kind,
        hint: problem.hint,
      });
  } catch {
    // The body is not JSON, so use it as plain text.
  }
  return new DavitError(
    response.statusCode === 404 ? "not_found" : "unavailable",
    `${prefix}: ${message.slice(0, 500)}`,
  );
}

/** Reads a response body. If the connection breaks, the error names the node. */
async function* readBody(node: Node, response: IncomingMessage): AsyncGenerator<string> {
  response.setEncoding("utf8");
  try {
    yield* response as AsyncIterable<string>;
  } catch (cause) {
    throw new DavitError("unavailable", `the agent of ${node.name} did not finish its response: ${reasonOf(cause)}`, {
      cause,
    });
  }
}

async function readText(node: Node, response: IncomingMessage): Promise<string> {
  let text = "";
  for await (const chunk of readBody(node, response)) {
    text += chunk;
    if (text.length > MAX_RESPONSE_CHARS)
      throw new DavitError("too_large", `the response of the agent of ${node.name} is larger than 16 MiB`);
  }
  return text;
}

async function readLines(
  node: Node,
  response: IncomingMessage,
  onLine: (line: string) => unknown,
  signal: AbortSignal,
): Promise<void> {
  let buffered = "";
  try {
    for await (const chunk of readBody(node, response)) {
      buffered += chunk;
      const lines = buffered.split("\n");
      buffered = lines.pop() ?? "";
      for (const line of lines) {
        const result = line === "" ? undefined : onLine(line);
        if (result instanceof Promise) await result;
      }
      if (buffered.length > MAX_LINE_CHARS)
        throw new DavitError("too_large", "cannot read the logs: a line is larger than 1 MiB");
    }
  } catch (error) {
    if (!signal.aborted) throw error;
  }
}
