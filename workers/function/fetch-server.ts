// Listens on a serverless function's port for a program whose handlers take a Request: exported ones, or those of a
// server that the program started with Bun.serve or Deno.serve.

import { HTTP_METHODS } from "#core/model/functions/function.ts";
import type { FetchHandler, Handlers } from "./bundle.ts";
import { clientAddressOf, isRead, originalRequestOf } from "./client-request.ts";
import { type Answer, createHandler, type HandlerInput } from "./handler.ts";
import type { OtherVersions } from "./other-versions.ts";
import { overrideProperties, type OwnServer, startBunServer } from "./own-servers.ts";
import type { StaticFiles } from "./static-files.ts";
import { ANY_CALLER, markOf, type WatchdogSharedState } from "./watchdog-shared-state.ts";

export type ServerInput = Omit<HandlerInput, "handlers"> & {
  readonly hostname: string;
  readonly port: number;
  readonly addressPool: string | undefined;
  readonly watchdog: WatchdogSharedState;
  /** Whether the program expects the request headers of Cloudflare. */
  readonly isWorker: boolean;
  /** The function's static files. A request for one of them does not reach the program. */
  readonly assets: StaticFiles | undefined;
  readonly otherVersions: OtherVersions | undefined;
};

/** `stop` closes WebSockets, and resolves when all requests have ended. It may be called twice. */
export type FunctionServer = { readonly stop: () => Promise<void> };

/** The code of the close frame that WebSockets get when their task stops. */
export const GOING_AWAY = 1_001;

/** Tells the function's requests from those to a program's own port. A WeakSet would be much slower. */
const ON_FUNCTION_PORT = Symbol("on the function's port");
type MarkedRequest = Request & { [ON_FUNCTION_PORT]?: true };

type Server = Bun.Server<unknown>;
type ServerMethods = Pick<Server, "upgrade" | "requestIP" | "timeout" | "publish" | "subscriberCount">;

/**
 * Serves exported handlers. Code for Cloudflare Workers expects environment variables in their second argument, and
 * code for Bun expects the server. That argument therefore has both the variables and methods of the server.
 */
export function serveHandlers(input: ServerInput, handlers: Handlers, variables: object): FunctionServer {
  const env = { ...variables };
  const server = new FetchServer(input, handlers, () => env);
  // the methods are not enumerable, so that `env` still lists only variables
  const methods = Object.entries(server.methods).filter(([name]) => !(name in env));
  overrideProperties(env, Object.fromEntries(methods));
  return server;
}

/** Serves the handlers of the program's own server, and extends that server's methods to the function's port. */
export function serveOwnServer(input: ServerInput, own: OwnServer): FunctionServer {
  const { server: ownServer } = own;
  const handlers = (): Handlers => {
    const { options } = own;
    return {
      fetch: options.fetch?.bind(ownServer),
      error: options.error?.bind(ownServer),
      routes: options.routes ?? options.static ?? {},
      websocket: options.websocket,
    };
  };
  const server = new FetchServer(input, handlers(), (request) => {
    (request as MarkedRequest)[ON_FUNCTION_PORT] = true;
    return ownServer;
  });
  const { methods } = server;
  const original = <Name extends keyof Server>(name: Name): Server[Name] =>
    (ownServer[name] as () => unknown).bind(ownServer) as Server[Name];
  for (const name of ["upgrade", "requestIP", "timeout"] as const) {
    const ownMethod = original(name);
    const method = (request: Request, ...args: readonly unknown[]): unknown =>
      Reflect.apply(ON_FUNCTION_PORT in originalRequestOf(request) ? methods[name] : ownMethod, undefined, [
        request,
        ...args,
      ]);
    overrideProperties(ownServer, { [name]: method });
  }
  const [publish, subscriberCount] = [original("publish"), original("subscriberCount")];
  const [reload, stop] = [original("reload"), original("stop")];
  overrideProperties(ownServer, {
    publish: (...args: Parameters<Server["publish"]>) =>
      [methods.publish(...args), publish(...args)].find(Boolean) ?? 0,
    subscriberCount: (topic: string) => methods.subscriberCount(topic) + subscriberCount(topic),
    reload: (...args: Parameters<Server["reload"]>) => {
      reload(...args);
      server.reload(handlers());
      return ownServer;
    },
    stop: async (force?: boolean) => {
      await Promise.all([server.stop(force), stop(force)]);
    },
  });
  for (const name of ["pendingRequests", "pendingWebSockets"] as const)
    Object.defineProperty(ownServer, name, { get: () => server.bunServer[name] });
  return server;
}

class FetchServer {
  readonly bunServer: Server;
  readonly methods: ServerMethods;
  readonly #input: ServerInput;
  readonly #envFor: (request: Request) => object;
  readonly #webSockets = new Set<Bun.ServerWebSocket<unknown>>();
  /** The client's address during a call of `upgrade`, which calls `open` before it returns. */
  #upgradingAddress: string | undefined;
  #stopped: Promise<void> | undefined;

  /** `envFor` returns the second argument of the handlers. */
  constructor(input: ServerInput, handlers: Handlers, envFor: (request: Request) => object) {
    this.#input = input;
    this.#envFor = envFor;
    const server = startBunServer(this.#optionsFor(handlers));
    this.bunServer = server;
    this.methods = {
      upgrade: (request, ...options) => {
        this.#upgradingAddress = this.#clientAddressOf(request)?.address;
        try {
          return server.upgrade(originalRequestOf(request), ...options);
        } finally {
          this.#upgradingAddress = undefined;
        }
      },
      requestIP: (request) => this.#clientAddressOf(request),
      timeout: (request, seconds) => server.timeout(originalRequestOf(request), seconds),
      publish: server.publish.bind(server),
      subscriberCount: server.subscriberCount.bind(server),
    };
  }

  reload(handlers: Handlers): void {
    this.bunServer.reload(this.#optionsFor(handlers) as Parameters<Server["reload"]>[0]);
  }

  stop(force = false): Promise<void> {
    for (const webSocket of this.#webSockets) webSocket.close(GOING_AWAY, "the task stops");
    if (force) return this.bunServer.stop(true);
    this.#stopped ??= this.bunServer.stop();
    return this.#stopped;
  }

  #clientAddressOf(request: Request): Bun.SocketAddress | null {
    const peer = this.bunServer.requestIP(originalRequestOf(request));
    return clientAddressOf(request.headers.get("x-forwarded-for"), peer, this.#input.addressPool);
  }

  /**
   * Tells the watchdog who waits while the handler works. Looking up the caller takes a fifth of a small request's time,
   * so it is put off while this is the only open request and has been read completely.
   */
  #handleWatched(request: Request, handle: ReturnType<typeof createHandler>): Answer | Promise<Answer> {
    const { watchdog } = this.#input;
    const server = this.bunServer;
    const isAlone = server.pendingRequests === 1 && this.#webSockets.size === 0 && isRead(request);
    const mark = isAlone ? ANY_CALLER : markOf(server.requestIP(request));
    watchdog.beginRequest(mark);
    const answer = handle(request, this.#envFor(request));
    watchdog.endRequest(mark);
    if (!(answer instanceof Promise)) return answer;
    const caller = isAlone ? markOf(server.requestIP(request)) : mark;
    watchdog.beginRequest(caller);
    void answer.then(() => watchdog.endRequest(caller));
    return answer;
  }

  #optionsFor(handlers: Handlers): object {
    const { hostname, port, isWorker, assets, otherVersions } = this.#input;
    const wrap = (fetch: FetchHandler | undefined) => {
      const handle = createHandler({ ...this.#input, handlers: { ...handlers, fetch } });
      const answer = (request: Request): Answer | Promise<Answer> => {
        const asset = assets?.answer(request);
        if (asset !== undefined) return asset;
        if (isWorker) request.headers.set("cf-connecting-ip", this.#clientAddressOf(request)?.address ?? "");
        return this.#handleWatched(request, handle);
      };
      if (otherVersions === undefined) return answer;
      return (request: Request) =>
        isRead(request) && otherVersions.concerns(request.url)
          ? otherVersions.answer(request).then((asset) => asset ?? answer(request))
          : answer(request);
    };
    const { routes, fetch = routes && (() => new Response(null, { status: 404 })) } = handlers;
    return {
      hostname,
      port,
      development: false,
      reusePort: false,
      // Only clients close idle connections. If the server closed one, it could lose a request that is in transit.
      idleTimeout: 0,
      // `createHandler` enforces the size limit instead, because Bun would reject a large request and log nothing.
      maxRequestBodySize: Number.MAX_SAFE_INTEGER,
      websocket: this.#trackWebSockets(handlers.websocket ?? { message: () => undefined }),
      routes: mapValues(routes ?? {}, (route) => wrapRoute(route, wrap)),
      fetch: wrap(fetch),
    };
  }

  #trackWebSockets(handler: Bun.WebSocketHandler<unknown>): Bun.WebSocketHandler<unknown> {
    const tracking: Bun.WebSocketHandler<unknown> = {
      open: (webSocket) => {
        this.#webSockets.add(webSocket);
        const remoteAddress = this.#upgradingAddress;
        if (remoteAddress !== undefined) overrideProperties(webSocket, { remoteAddress });
        return handler.open?.(webSocket);
      },
      close: (webSocket, code, reason) => {
        this.#webSockets.delete(webSocket);
        return handler.close?.(webSocket, code, reason);
      },
    };
    return overrideProperties(Object.create(handler) as typeof handler, tracking);
  }
}

/** A route is a handler, a table of routes by method, or something that Bun serves by itself, such as a Response. */
function wrapRoute(route: unknown, wrap: (handler: FetchHandler) => unknown): unknown {
  if (typeof route === "function") return wrap(route as FetchHandler);
  if (typeof route !== "object" || route === null || !HTTP_METHODS.some((method) => method in route)) return route;
  return mapValues(route, (inner) => wrapRoute(inner, wrap));
}

function mapValues(record: object, map: (value: unknown) => unknown): object {
  return Object.fromEntries(Object.entries(record).map(([key, value]) => [key, map(value)]));
}
