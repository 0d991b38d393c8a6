// Starts the API's listeners: a Unix socket that only its owner can use (mode 0600, no token needed) and a TCP port
// (token needed). TCP listens on loopback unless configured otherwise.

import { rmSync } from "node:fs";
import { type ApiApp, createApi } from "./app.ts";
import type { Backend } from "./backend/backend.ts";
import type { Transport } from "./server/context.ts";
import type { ApiOptions } from "./server/dependencies.ts";
import { listenError, stageSocket } from "./server/private-socket.ts";
import { type SocketHandlers, webSocketHandler } from "./server/websocket.ts";

/**
 * Idle timeout of a connection. Event streams send a comment every 15 s, so a connection that is silent for this long
 * is dead.
 */
const IDLE_TIMEOUT_S = 120;

export type ApiServer = {
  /** The bound TCP port, or undefined if TCP is disabled. */
  readonly port: number | undefined;
  /** Also listens on a Unix socket where, as on TCP, each request needs a token. */
  readonly listenWithTokenAuth: (socketPath: string) => void;
  /** Stops listening and closes all connections, including streams. */
  readonly stop: () => Promise<void>;
};

export type ServeOptions = ApiOptions & {
  readonly backend: Backend;
  /** The path of the Unix socket. If absent, no socket is created. */
  readonly socketPath?: string;
  /** The TCP address. If absent, TCP is disabled. Port 0 selects any free port. */
  readonly listen?: { readonly host: string; readonly port: number } | undefined;
};

/**
 * Starts listening. Throws `unavailable` if the socket or port cannot be bound. The caller must hold the lock of the
 * data directory, so an existing socket file is stale and can be replaced.
 */
export function serveApi(options: ServeOptions): ApiServer {
  const { backend, socketPath, listen: tcp } = options;
  const app = createApi(backend, options);
  const listeners = new Map<string, Listener>();
  const serveSocket = (path: string, transport: Transport): void => {
    const serve = (unix: string) => Bun.serve({ ...bunServeOptions(app, transport), unix });
    if (!listeners.has(path)) listeners.set(path, listenOnSocket(path, serve));
  };
  if (socketPath !== undefined) serveSocket(socketPath, "socket");
  let port: number | undefined;
  if (tcp !== undefined) {
    const address = `${tcp.host}:${tcp.port}`;
    const server = listen(address, () =>
      Bun.serve({ ...bunServeOptions(app, "tcp"), hostname: tcp.host, port: tcp.port }),
    );
    listeners.set(address, { stop: () => server.stop(true) });
    port = server.port;
  }
  return {
    port,
    listenWithTokenAuth: (path) => serveSocket(path, "tcp"),
    stop: async () => {
      await Promise.all([...listeners.values()].map((listener) => listener.stop()));
    },
  };
}

type Listener = { readonly stop: () => Promise<void> };

/** Listens on a socket that only the owner can use. Stopping closes all connections and deletes the socket. */
export function listenOnSocket(
  path: string,
  serve: (path: string) => { stop(force: boolean): Promise<void> },
): Listener {
  using staged = stageSocket(path);
  const server = listen(path, () => serve(staged.tempPath));
  staged.publish();
  return { stop: () => server.stop(true).then(() => rmSync(path, { force: true })) };
}

function listen<Server>(address: string, start: () => Server): Server {
  try {
    return start();
  } catch (cause) {
    throw listenError(address, cause);
  }
}

function bunServeOptions(app: ApiApp, transport: Transport) {
  return {
    fetch: (request: Request, server: Bun.Server<SocketHandlers>) =>
      app.fetch(request, {
        transport,
        upgrade: (raw, data) => server.upgrade(raw, { data }),
      }),
    websocket: webSocketHandler,
    // The application enforces its own limit on all bodies except archives, which it streams.
    maxRequestBodySize: Number.MAX_SAFE_INTEGER,
    idleTimeout: IDLE_TIMEOUT_S,
    development: false,
  } as const;
}
