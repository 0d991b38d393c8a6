// Listens on a serverless function's port for a program that uses node:http, such as an app of Express, Fastify or Koa.
// Its requests get the same limits, error responses and client address as those of a `fetch` handler.

import { once } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse, STATUS_CODES } from "node:http";
import type { Socket } from "node:net";
import { clientAddressOf } from "./client-request.ts";
import { type FunctionServer, GOING_AWAY, type ServerInput } from "./fetch-server.ts";
import { bodyFailure, describeFailure, handlerFailure, type RequestFailure, timeoutFailure } from "./handler.ts";
import { overrideProperties, withoutRecording } from "./own-servers.ts";
import type { NodeApp } from "./program.ts";
import { answerNodeRequest } from "./static-node.ts";
import { withVercelHelpers } from "./vercel-helpers.ts";

/**
 * A server of node:http changes its behaviour when one of these events has a listener. So an event is forwarded only if
 * the program listens for it.
 */
const OPTIONAL_EVENTS = ["upgrade", "connect", "checkContinue", "checkExpectation", "clientError"];
const CLOSE_FRAME = Uint8Array.of(0x88, 2, GOING_AWAY >> 8, GOING_AWAY & 0xff);
/** How long a WebSocket's client has to confirm the close frame. */
const CLOSE_TIMEOUT_MS = 1_000;

/** `peer` is the other end of a connection. `request` is its latest request. */
type Connection = { readonly peer: Bun.SocketAddress; readonly request: IncomingMessage };

/**
 * A program may export its app and start a server for it later, with listeners for WebSockets. `lateServer` then takes
 * the place of the app.
 */
export async function serveNodeApp(
  input: ServerInput,
  app: NodeApp,
  lateServer: Promise<Server | undefined>,
): Promise<FunctionServer> {
  // An app of Express is a function too, but has its own helpers.
  const ownServer = typeof app === "function" ? createServer("handle" in app ? app : withVercelHelpers(app)) : app;
  const server = new NodeServer(input, ownServer);
  await server.listen();
  void lateServer.then((late) => {
    if (late === undefined || late === app) return;
    if (late.listeners("request").some((listener) => listener === app)) server.passRequestsTo(late);
    else
      input.logError(
        "requests go to the exported app, not to the server that started later. To change that, do not export the app",
      );
  });
  return server;
}

class NodeServer {
  readonly #input: ServerInput;
  #ownServer: Server;
  readonly #server = createServer((request, response) => this.#handle(request, response));
  readonly #connections = new WeakMap<Socket, Connection>();
  readonly #webSockets = new Set<Socket>();
  /** Each promise resolves when its response has ended. */
  readonly #responses = new Set<Promise<void>>();
  #stopped: Promise<void> | undefined;

  constructor(input: ServerInput, ownServer: Server) {
    this.#input = input;
    this.#ownServer = ownServer;
    // Only clients close idle connections. If the server closed one, it could lose a request that is in transit.
    Object.assign(this.#server, { keepAliveTimeout: 0, requestTimeout: 0, headersTimeout: 0 });
    this.passRequestsTo(ownServer);
  }

  passRequestsTo(ownServer: Server): void {
    this.#ownServer = ownServer;
    for (const event of ownServer.eventNames()) this.#forward(String(event));
    ownServer.on("newListener", (event: string) => this.#forward(event));
    // Programs exit when their server has closed, so `close` must wait for the function's requests too.
    const close = ownServer.close.bind(ownServer);
    overrideProperties(ownServer, {
      close: (onClosed?: () => void) => {
        void this.stop().then(() => close(onClosed));
        return ownServer;
      },
    });
  }

  async listen(): Promise<void> {
    const { port, hostname } = this.#input;
    await once(
      withoutRecording(() => this.#server.listen(port, hostname)),
      "listening",
    );
  }

  stop(): Promise<void> {
    this.#stopped ??= this.#drain();
    return this.#stopped;
  }

  async #drain(): Promise<void> {
    this.#server.close();
    await Promise.all([...this.#webSockets].map((socket) => this.#closeWebSocket(socket)));
    while (this.#responses.size > 0) await Promise.all(this.#responses);
  }

  /** WebSocket libraries write each frame in one piece, so the close frame cannot end up inside another one. */
  #closeWebSocket(socket: Socket): Promise<void> {
    return new Promise((resolve) => {
      socket.once("close", () => resolve());
      this.#input.setTimer(CLOSE_TIMEOUT_MS, resolve);
      if (socket.writable) socket.end(CLOSE_FRAME);
    });
  }

  #forward(event: string): void {
    if (!OPTIONAL_EVENTS.includes(event) || this.#server.listenerCount(event) > 0) return;
    this.#server.on(event, (...args: unknown[]) => {
      if (event === "upgrade") this.#trackUpgrade(args[0] as IncomingMessage, args[1] as Socket);
      this.#ownServer.emit(event, ...args);
    });
  }

  #trackUpgrade(request: IncomingMessage, socket: Socket): void {
    this.#setClientAddress(request);
    if (request.headers.upgrade?.toLowerCase() !== "websocket") return;
    this.#webSockets.add(socket);
    socket.once("close", () => this.#webSockets.delete(socket));
  }

  #handle(request: IncomingMessage, response: ServerResponse): void {
    const { timeoutMs, maxBodyBytes, watchdog, setTimer, logError } = this.#input;
    // Read the method and URL now, because frameworks may change them on the request.
    const { method = "", url = "" } = request;
    const peer = this.#setClientAddress(request);
    const fail = (failure: RequestFailure, ...errors: readonly unknown[]): void => {
      logError(describeFailure(method, url, failure), ...errors);
      endWithFailure(request.socket, response, failure);
    };
    const ended = new Promise<void>((resolve) => void response.once("close", resolve));
    this.#responses.add(ended);
    void ended.then(() => this.#responses.delete(ended));
    if (answerNodeRequest(this.#input.assets, request, response)) return;
    if (Number(request.headers["content-length"]) > maxBodyBytes) return fail(bodyFailure(maxBodyBytes));
    if ("transfer-encoding" in request.headers) limitBody(request, maxBodyBytes, () => fail(bodyFailure(maxBodyBytes)));
    const cancelTimer = setTimer(timeoutMs, () => {
      if (!response.headersSent) fail(timeoutFailure("the server", timeoutMs));
    });
    void watchdog.trackRequest(peer, () => Promise.race([ended, untilHeadersSent(response)])).then(cancelTimer);
    // `emit` would drop the promise of an async listener, and with it the error.
    for (const listener of this.#ownServer.rawListeners("request"))
      Promise.try(() => Reflect.apply(listener, this.#ownServer, [request, response])).catch((error: unknown) =>
        fail(handlerFailure("the server failed"), error),
      );
  }

  /** Gives the request's socket the client's address and protocol, which frameworks read there. Returns the peer. */
  #setClientAddress(request: IncomingMessage): Bun.SocketAddress {
    const { socket, headers } = request;
    const previous = this.#connections.get(socket);
    const peer = previous?.peer ?? {
      address: socket.remoteAddress ?? "",
      port: socket.remotePort ?? 0,
      family: "IPv4",
    };
    this.#connections.set(socket, { peer, request });
    const client = clientAddressOf(headers["x-forwarded-for"]?.toString(), peer, this.#input.addressPool) ?? peer;
    const { remoteAddress } = socket;
    // The ingress uses one connection for many clients. Code that still runs for an earlier request must keep seeing
    // that request's client.
    if (previous !== undefined && remoteAddress !== client.address)
      overrideProperties(previous.request, { socket: withAddress(socket, remoteAddress) });
    overrideProperties(socket, { remoteAddress: client.address, encrypted: headers["x-forwarded-proto"] === "https" });
    return peer;
  }
}

function withAddress(socket: Socket, remoteAddress: string | undefined): Socket {
  return new Proxy(socket, {
    get: (_, name) => {
      const value: unknown = name === "remoteAddress" ? remoteAddress : Reflect.get(socket, name);
      return typeof value === "function" ? value.bind(socket) : value;
    },
  });
}

/** `write` and `end` call `writeHead` if the program has not. */
function untilHeadersSent(response: ServerResponse): Promise<void> {
  const writeHead = response.writeHead.bind(response);
  return new Promise((resolve) => {
    response.writeHead = (...args: readonly unknown[]) => {
      resolve();
      return Reflect.apply(writeHead, undefined, args) as ServerResponse;
    };
  });
}

/**
 * Counts the bytes of a body of unknown length as they arrive. Beyond the limit, the program gets no more of it. The
 * rest is read and discarded, because a paused socket would not notice that the client has closed it.
 */
function limitBody(request: IncomingMessage, maxBytes: number, onTooLarge: () => void): void {
  const push = request.push.bind(request);
  let bytes = 0;
  request.push = (chunk: Uint8Array | null, encoding) => {
    if (bytes > maxBytes) return true;
    bytes += chunk?.length ?? 0;
    if (bytes <= maxBytes) return push(chunk, encoding);
    onTooLarge();
    return true;
  };
}

/**
 * Writes the error response directly to the socket and closes it. `response` is left untouched, because the program may
 * still write to it, and would get errors if it had already been ended.
 */
function endWithFailure(socket: Socket, response: ServerResponse, { status, body }: RequestFailure): void {
  if (response.writableEnded) return;
  if (response.headersSent) return void socket.destroy();
  socket.end(
    `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\nContent-Type: text/plain\r\nContent-Length: ${body.length}\r\nConnection: close\r\n\r\n${body}`,
  );
}
