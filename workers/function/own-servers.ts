// Records the HTTP servers that a serverless function starts by itself. They keep their own ports, so that the program
// can call itself. The runtime listens on the function's port only when the program has loaded, and passes the requests
// to the handlers of one of these servers. All HTTP servers start through Bun.serve, also those of node:http.

import type { Server as NodeServer } from "node:http";
import { FUNCTION_PORT } from "#core/model/functions/function.ts";
import type { Handlers } from "./bundle.ts";
import type { LogError } from "./handler.ts";

export type ServeOptions = Handlers & {
  readonly port?: string | number;
  readonly hostname?: string;
  readonly unix?: string;
  readonly maxRequestBodySize?: number;
  /** An earlier name of `routes`. */
  readonly static?: Handlers["routes"];
};

export type OwnServer = {
  readonly requestedPort: number;
  readonly server: Bun.Server<unknown>;
  /** The options of the last call of Bun.serve or `reload`. */
  options: ServeOptions;
  /** Set for a server of node:http. Resolves when it listens. */
  readonly nodeServer: Promise<NodeServer> | undefined;
};

/** Bun.serve as it was before the program loaded. */
export const startBunServer = Bun.serve as (options: object) => Bun.Server<unknown>;

/** The port that Bun.serve uses if its options have none. */
const BUN_DEFAULT_PORT = 3_000;

export class OwnServers {
  readonly #functionPort: number;
  readonly #isLocal: boolean;
  readonly #logError: LogError;
  readonly #running = new Set<OwnServer>();
  readonly #firstStart = Promise.withResolvers<OwnServer>();
  /** The callbacks that wait for a server of node:http, in the order of the calls of `listen`. */
  #nodeServerWaiters: ((server: NodeServer) => void)[] | undefined;
  #chosen: OwnServer | undefined;

  private constructor(functionPort: number, isLocal: boolean, logError: LogError) {
    this.#functionPort = functionPort;
    this.#isLocal = isLocal;
    this.#logError = logError;
  }

  /** Replaces Bun.serve. With `isLocal`, servers listen only on the loopback address. */
  static record(functionPort: number, isLocal: boolean, logError: LogError): OwnServers {
    const servers = new OwnServers(functionPort, isLocal, logError);
    Object.assign(Bun, { serve: (options: ServeOptions) => servers.#start(options) });
    return servers;
  }

  /** Resolves when the program has started a server. */
  get firstStart(): Promise<OwnServer> {
    return this.#firstStart.promise;
  }

  get running(): readonly OwnServer[] {
    return [...this.#running];
  }

  /** Chooses the server that gets the function's requests: the one on PORT or on the function's port, or the first. */
  choose(): OwnServer | undefined {
    const servers = this.running;
    const on = (port: number): OwnServer | undefined => servers.find(({ requestedPort }) => requestedPort === port);
    this.#chosen = on(Number(process.env["PORT"])) ?? on(FUNCTION_PORT) ?? servers[0];
    for (const server of servers) this.#reportIfNotChosen(server);
    return this.#chosen;
  }

  /** Lets the event loop end although the servers still listen. */
  unref(): void {
    for (const { server } of this.#running) server.unref();
  }

  #reportIfNotChosen(server: OwnServer): void {
    if (this.#chosen === undefined || this.#chosen === server) return;
    this.#logError(
      `requests go to the server on port ${this.#chosen.requestedPort}, not to the one on port ${server.requestedPort}. To change that, start both while the program loads, and set PORT`,
    );
  }

  #start(options: ServeOptions): Bun.Server<unknown> {
    const requestedPort = Number(options.port ?? process.env["PORT"] ?? BUN_DEFAULT_PORT);
    const server = this.#listen(options, requestedPort);
    const nodeServer = "onNodeHTTPRequest" in options ? this.#nextNodeServer() : undefined;
    const own: OwnServer = { requestedPort, server, options, nodeServer };
    const [stop, reload] = [server.stop.bind(server), server.reload.bind(server)];
    overrideProperties(server, {
      stop: (force?: boolean) => {
        this.#running.delete(own);
        return stop(force);
      },
      reload: (next: ServeOptions) => {
        own.options = { ...own.options, ...next };
        return reload(next as Parameters<typeof reload>[0]);
      },
    });
    this.#running.add(own);
    this.#reportIfNotChosen(own);
    this.#firstStart.resolve(own);
    return server;
  }

  /** Listens where the program asks. If that is the function's port or is not possible here, takes any free port. */
  #listen(options: ServeOptions, requestedPort: number): Bun.Server<unknown> {
    // The options may be an instance of a class, so they are extended and not copied.
    const onLoopback = (port: number): Bun.Server<unknown> =>
      startBunServer(
        overrideProperties(Object.create(options) as object, {
          hostname: "127.0.0.1",
          port,
          unix: undefined,
          reusePort: false,
        }),
      );
    if (requestedPort === this.#functionPort) {
      const server = onLoopback(0);
      // Report the requested address to the program, which may log it. The runtime will listen on that address.
      const address = { address: this.#isLocal ? "127.0.0.1" : "0.0.0.0", family: "IPv4", port: requestedPort };
      return overrideProperties(server, {
        port: requestedPort,
        address,
        url: new URL(`http://127.0.0.1:${requestedPort}`),
      });
    }
    try {
      return this.#isLocal && options.unix === undefined ? onLoopback(requestedPort) : startBunServer(options);
    } catch (error) {
      // If the options are invalid, this throws too.
      const server = onLoopback(0);
      this.#logError(`a server of the program listens on port ${server.port} instead: ${String(error)}`);
      return server;
    }
  }

  /**
   * Bun.serve does not learn which server of node:http calls it, so this method takes the server that emits the next
   * `listening` event. The module is not imported, because loading it would slow the start of all other functions.
   */
  #nextNodeServer(): Promise<NodeServer> {
    if (this.#nodeServerWaiters === undefined) {
      this.#nodeServerWaiters = [];
      const waiters = this.#nodeServerWaiters;
      const { prototype } = process.getBuiltinModule("node:http").Server;
      const emit = Reflect.get(prototype, "emit") as (...args: readonly unknown[]) => boolean;
      overrideProperties(prototype, {
        emit(this: NodeServer, ...args: readonly unknown[]) {
          if (args[0] === "listening") waiters.shift()?.(this);
          return Reflect.apply(emit, this, args);
        },
      });
    }
    return new Promise((resolve) => void this.#nodeServerWaiters?.push(resolve));
  }
}

/** Runs `listen`, which starts the runtime's own server of node:http, with the original Bun.serve. */
export function withoutRecording<Result>(listen: () => Result): Result {
  const { serve } = Bun;
  Object.assign(Bun, { serve: startBunServer });
  try {
    return listen();
  } finally {
    Object.assign(Bun, { serve });
  }
}

/** Sets properties that are not enumerable. Unlike an assignment, this also hides getters of the prototype. */
export function overrideProperties<Target extends object>(target: Target, values: object): Target {
  for (const [name, value] of Object.entries(values))
    Object.defineProperty(target, name, { value, configurable: true, writable: true });
  return target;
}
