// Accepts TCP connections over IPv6 and passes each one on over IPv4. Either side can end its half of a connection, and
// a slow reader slows the writer down.

import { connect, createServer, type Socket } from "node:net";
import type { Log } from "#ports/log.ts";
import { RELAY_ADDRESS, relaySourceOf } from "../base/ipv6-relay-plan.ts";

/** The limit for all ports of a node together. It keeps clients from using up the agent's memory and descriptors. */
const MAX_CONNECTIONS = 4_096;
/** After this time of silence the kernel checks that the client still exists. */
const KEEP_ALIVE_MS = 60_000;

export class TcpRelay {
  readonly #log: Log;
  readonly #maxConnections: number;
  readonly #clients = new Set<Socket>();
  #hasWarned = false;

  constructor(log: Log, maxConnections = MAX_CONNECTIONS) {
    this.#log = log;
    this.#maxConnections = maxConnections;
  }

  /** Listens on all IPv6 addresses. Rejects if the port is in use. Open connections continue after `close`. */
  listen(port: number): Promise<{ close(): void }> {
    const server = createServer({ allowHalfOpen: true, noDelay: true }, (client) => this.#accept(client, port));
    return new Promise((resolve, reject) => {
      server.on("error", reject);
      server.listen({ host: "::", port, ipv6Only: true }, () => resolve({ close: () => void server.close() }));
    });
  }

  #accept(client: Socket, port: number): void {
    client.on("error", () => client.destroy());
    if (this.#clients.size >= this.#maxConnections) return this.#refuse(client, port);
    if (this.#clients.size < this.#maxConnections / 2) this.#hasWarned = false;
    this.#clients.add(client);
    client.setKeepAlive(true, KEEP_ALIVE_MS);
    const localAddress = relaySourceOf(client.remoteAddress ?? "");
    const upstream = connect({ host: RELAY_ADDRESS, port, localAddress, allowHalfOpen: true, noDelay: true });
    upstream.on("error", () => client.destroyed || client.resetAndDestroy());
    client.pipe(upstream).pipe(client);
    upstream.once("close", () => client.destroySoon());
    client.once("close", () => {
      this.#clients.delete(client);
      // After an orderly end, the client's last bytes may still be on their way to the task.
      if (client.readableEnded) upstream.destroySoon();
      else upstream.destroy();
    });
  }

  #refuse(client: Socket, port: number): void {
    if (!this.#hasWarned)
      this.#log.warn("too many IPv6 connections: new ones are refused", { port, limit: this.#maxConnections });
    this.#hasWarned = true;
    client.resetAndDestroy();
  }
}
