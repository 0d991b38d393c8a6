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
import { startTimeout, Upload } from "./upload.ts";
import { withVercelHelpers } from "./vercel-helpers.ts";
import { type CallerMark, markOf } from "./watchdog-shared-state.ts";

/**
 * A server of node:http changes its behaviour when one of these events has a listener. So an event is forwarded only if
 * the program listens for it.
 */
const OPTIONAL_EVENTS = ["upgrade", "connect", "checkContinue", "checkExpectation", "clientError"];
const CLOSE_FRAME = Uint8Array.of(0x88, 2, GOING_AWAY >> 8, GOING_AWAY & 0xff);
/** How long a WebSocket's client has to confirm the close frame. */
const CLOSE_TIMEOUT_MS = 1_000;

type Connection = {
  /** The other end of the connection. */
  readonly peer: Bun.SocketAddress;
  readonly mark: CallerMark;
  /** The latest request, and what its headers said about the client. */
  request: IncomingMessage;
  forwardedFor: string | undefined;
};
type ClientSocket = Socket & { remoteAddress: string; encrypted: boolean };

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
  #openResponses = 0;
  #onDrained: (() => void) | undefined;
  readonly #onResponseClosed = (): void => {
    if (--this.#openResponses === 0) this.#onDrained?.();
  };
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
    if (this.#openResponses > 0) await new Promise<void>((resolve) => void (this.#onDrained = resolve));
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
    const { mark } = this.#setClientAddress(request);
    answerNodeRequest(this.#input, request, response, () => this.#callProgram(request, response, mark));
    if (response.writableFinished || response.closed) return;
    this.#openResponses++;
    response.once("close", this.#onResponseClosed);
  }

  #callProgram(request: IncomingMessage, response: ServerResponse, mark: CallerMark): void {
    const { timeoutMs, maxBodyBytes, watchdog, logError } = this.#input;
    // Read the method and URL now, because frameworks may change them on the request.
    const { method = "", url = "", headers } = request;
    const fail = (failure: RequestFailure, ...errors: readonly unknown[]): void => {
      logError(describeFailure(method, url, failure), ...errors);
      endWithFailure(request.socket, response, failure);
    };
    const length = headers["content-length"];
    if (length !== undefined && Number(length) > maxBodyBytes) return fail(bodyFailure(maxBodyBytes));
    const upload = (length ?? headers["transfer-encoding"]) === undefined ? undefined : new Upload(maxBodyBytes);
    if (upload !== undefined) countBody(request, upload, () => fail(bodyFailure(maxBodyBytes)));
    watchdog.beginRequest(mark);
    this.#callListeners(request, response, (error) => fail(handlerFailure("the server failed"), error));
    if (response.headersSent || response.closed) return watchdog.endRequest(mark);
    const cancelTimeout = startTimeout(this.#input, upload, () => {
      if (!response.headersSent) fail(timeoutFailure("the server", timeoutMs));
    });
    onceAnswered(response, () => {
      cancelTimeout();
      watchdog.endRequest(mark);
    });
  }

  /** `emit` would drop the promise of an async listener, and with it the error. */
  #callListeners(request: IncomingMessage, response: ServerResponse, onError: (error: unknown) => void): void {
    for (const listener of this.#ownServer.rawListeners("request"))
      try {
        const result: unknown = Reflect.apply(listener, this.#ownServer, [request, response]);
        if (result instanceof Promise) result.catch(onError);
      } catch (error) {
        onError(error);
      }
  }

  /** Gives the request's socket the client's address and protocol, which frameworks read there. */
  #setClientAddress(request: IncomingMessage): Connection {
    const { headers } = request;
    const socket = request.socket as ClientSocket;
    const connection = this.#connections.get(socket) ?? this.#addConnection(request);
    const forwardedFor = headers["x-forwarded-for"]?.toString();
    if (forwardedFor !== connection.forwardedFor) {
      const { peer, request: previous } = connection;
      // The ingress uses one connection for many clients. Code that still runs for an earlier request must keep seeing
      // that request's client.
      if (previous !== request) previous.socket = withAddress(socket, socket.remoteAddress);
      socket.remoteAddress = (clientAddressOf(forwardedFor, peer, this.#input.addressPool) ?? peer).address;
      connection.forwardedFor = forwardedFor;
    }
    socket.encrypted = headers["x-forwarded-proto"] === "https";
    connection.request = request;
    return connection;
  }

  #addConnection(request: IncomingMessage): Connection {
    const { socket } = request;
    const peer = { address: socket.remoteAddress ?? "", port: socket.remotePort ?? 0, family: "IPv4" } as const;
    const connection = { peer, mark: markOf(peer), request, forwardedFor: undefined };
    this.#connections.set(overrideProperties(socket, { remoteAddress: peer.address, encrypted: false }), connection);
    return connection;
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

/** Calls `run` with the headers, or when the client has gone. `write` and `end` call `writeHead` if the program has not. */
function onceAnswered(response: ServerResponse, run: () => void): void {
  const writeHead = response.writeHead.bind(response);
  let hasRun = false;
  const runOnce = (): void => {
    if (!hasRun) run();
    hasRun = true;
  };
  response.on("close", runOnce);
  response.writeHead = (...args: readonly unknown[]) => {
    runOnce();
    return Reflect.apply(writeHead, undefined, args) as ServerResponse;
  };
}

/**
 * Counts the bytes of a body as they arrive. Beyond the limit, the program gets no more of it. The rest is read and
 * discarded, because a paused socket would not notice that the client has closed it.
 */
function countBody(request: IncomingMessage, upload: Upload, onTooLarge: () => void): void {
  const push = request.push.bind(request);
  request.push = (chunk: Uint8Array | null, encoding) => {
    if (upload.isTooLarge) return true;
    if (upload.add(chunk?.length ?? 0)) return push(chunk, encoding);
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
