// Implements the members of `Deno` that web servers use. The bundler redirects only these members here. There is no
// global `Deno`, so packages that look for it still know that they run on Bun.

import { readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import type { DENO_MEMBERS } from "#core/model/functions/function.ts";

type Address = { readonly transport: "tcp"; readonly hostname: string; readonly port: number };
type Handler = (request: Request, info: { readonly remoteAddr: Address }) => Response | Promise<Response>;
type ServeOptions = {
  readonly port?: number;
  readonly hostname?: string;
  readonly signal?: AbortSignal;
  readonly handler?: Handler;
  readonly onListen?: (address: Address) => void;
  readonly onError?: (error: unknown) => Response | Promise<Response>;
};

const DEFAULT_PORT = 8_000;

/** The requests that `upgradeWebSocket` has accepted. They are upgraded when their handler returns. */
const acceptedSockets = new WeakMap<Request, DenoWebSocket>();

export const DENO: Readonly<Record<(typeof DENO_MEMBERS)[number], unknown>> = {
  serve,
  upgradeWebSocket: (request: Request, { protocol = "" } = {}) => {
    if (request.headers.get("upgrade")?.toLowerCase() !== "websocket")
      throw new TypeError("Invalid Header: 'upgrade' header must contain 'websocket'");
    const socket = new DenoWebSocket(protocol);
    acceptedSockets.set(request, socket);
    return { socket, response: new Response(null, { status: 101 }) };
  },
  env: {
    get: (name: string) => process.env[name],
    has: (name: string) => process.env[name] !== undefined,
    set: (name: string, value: string) => void (process.env[name] = value),
    delete: (name: string) => void Reflect.deleteProperty(process.env, name),
    toObject: () => ({ ...process.env }),
  },
  readFile: async (path: string | URL) => new Uint8Array(await readFile(path)),
  readTextFile: (path: string | URL) => readFile(path, "utf8"),
  readTextFileSync: (path: string | URL) => readFileSync(path, "utf8"),
  cwd: () => process.cwd(),
  exit: (code?: number) => process.exit(code),
};

function serve(first: ServeOptions | Handler, second?: Handler): object {
  const options = typeof first === "function" ? { handler: first } : first;
  const { port = DEFAULT_PORT, hostname = "0.0.0.0", handler = second, signal, onListen, onError } = options;
  if (handler === undefined) throw new TypeError("Deno.serve needs a handler");
  const server = Bun.serve<DenoWebSocket>({
    port,
    hostname,
    ...(onError === undefined ? {} : { error: onError }),
    async fetch(request, self) {
      const client = self.requestIP(request);
      const remoteAddr = { transport: "tcp", hostname: client?.address ?? "", port: client?.port ?? 0 } as const;
      const response = await handler(request, { remoteAddr });
      const data = acceptedSockets.get(request);
      if (data === undefined) return response;
      const headers = data.protocol === "" ? {} : { headers: { "sec-websocket-protocol": data.protocol } };
      return self.upgrade(request, { data, ...headers }) ? undefined : new Response(null, { status: 400 });
    },
    websocket: {
      open: (connection) => connection.data.open(connection),
      message: ({ data: socket }, data) =>
        socket.emit(
          new MessageEvent("message", { data: typeof data === "string" ? data : new Uint8Array(data).buffer }),
        ),
      close: ({ data: socket }, code, reason) => socket.emit(new CloseEvent("close", { code, reason })),
    },
  });
  const finished = Promise.withResolvers<void>();
  const shutdown = (): Promise<void> => server.stop().then(finished.resolve);
  signal?.addEventListener("abort", () => void shutdown());
  const addr: Address = { transport: "tcp", hostname, port: server.port ?? port };
  onListen?.(addr);
  // A program may await `finished` in its top-level code, which would then never end.
  const finishedWhenAwaited = (): Promise<void> => {
    process.emit(SERVING_FOREVER_EVENT);
    return finished.promise;
  };
  return Object.defineProperty({ addr, shutdown, ref: () => server.ref(), unref: () => server.unref() }, "finished", {
    get: finishedWhenAwaited,
  });
}

/** The process emits this event when the program waits for the end of its server. It then counts as loaded. */
export const SERVING_FOREVER_EVENT = "davit:serving";

/** The server's end of a WebSocket, with the interface of a browser's. */
class DenoWebSocket extends EventTarget {
  readonly CONNECTING = 0;
  readonly OPEN = 1;
  readonly CLOSING = 2;
  readonly CLOSED = 3;
  readonly protocol: string;
  #connection: Bun.ServerWebSocket<DenoWebSocket> | undefined;

  constructor(protocol: string) {
    super();
    this.protocol = protocol;
    Object.defineProperties(this, {
      readyState: { get: () => this.#connection?.readyState ?? this.CONNECTING },
      bufferedAmount: { get: () => this.#connection?.getBufferedAmount() ?? 0 },
    });
  }

  readonly send = (data: string | Bun.BufferSource): void => {
    if (this.#connection === undefined) throw new DOMException("the WebSocket is not open yet", "InvalidStateError");
    this.#connection.send(data);
  };

  readonly close = (code?: number, reason?: string): void => {
    if (this.#connection === undefined) this.addEventListener("open", () => this.close(code, reason));
    else this.#connection.close(code, reason);
  };

  open(connection: Bun.ServerWebSocket<DenoWebSocket>): void {
    this.#connection = connection;
    this.emit(new Event("open"));
  }

  /** Calls the listeners, and a handler such as `onmessage`. */
  emit(event: Event): void {
    this.dispatchEvent(event);
    (Reflect.get(this, `on${event.type}`) as ((event: Event) => void) | undefined)?.call(this, event);
  }
}
