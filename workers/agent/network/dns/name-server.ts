// Runs the node's DNS server on UDP and TCP, bound only to the bridge's address. It answers each query from the
// cluster's zone or forwards it to the host's resolvers.

import type { Clock } from "../../../../src/ports/clock.ts";
import { listenOnUdp } from "../udp-server.ts";
import type { Forwarder } from "./forwarder.ts";
import { withLengthPrefix, TcpMessageReader } from "./forwarder.ts";
import { serverFailureFor, type Responder } from "./respond.ts";
import type { DnsClient, Zone } from "./zone.ts";

/**
 * How long a negative answer (NXDOMAIN) is delayed if the client is on another node. The resolver on the client's own
 * node may have newer data, and the delay lets that resolver answer first.
 */
const NEGATIVE_DELAY_MS = 200;
const MAX_DELAYED_ANSWERS = 1_024;
const MAX_TCP_CONNECTIONS = 256;
/** A TCP connection is closed after this many seconds without data. */
const IDLE_TIMEOUT_SECONDS = 5;

export type ResolverState = {
  readonly zone: Zone;
  readonly responder: Responder;
  /** Returns the custom DNS servers of the task at an address, if it has any. */
  readonly customDnsServersOf: (address: string) => readonly string[] | undefined;
};

export type NameServer = { readonly close: () => void };

/** Starts the server. Rejects with the system's error if the address does not exist or the port is in use. */
export async function listen(
  address: string,
  port: number,
  getState: () => ResolverState,
  forwarder: Forwarder,
  clock: Clock,
): Promise<NameServer> {
  const handler = new QueryHandler(getState, forwarder, clock);
  const udp = await listenOnUdp(address, port, (bytes, from, reply) => handler.handle(bytes, from, "udp", reply));
  try {
    const tcp = listenOnTcp(address, port, handler);
    return {
      close() {
        udp.close();
        tcp.stop(true);
      },
    };
  } catch (error) {
    udp.close();
    throw error;
  }
}

function listenOnTcp(address: string, port: number, handler: QueryHandler): { stop(closeAll: boolean): void } {
  let connectionCount = 0;
  return Bun.listen<TcpMessageReader | undefined>({
    hostname: address,
    port,
    socket: {
      open(socket) {
        if (++connectionCount > MAX_TCP_CONNECTIONS) {
          socket.end();
          return;
        }
        socket.timeout(IDLE_TIMEOUT_SECONDS);
        const from = socket.remoteAddress;
        socket.data = new TcpMessageReader((query) =>
          handler.handle(query, from, "tcp", (answer) => void socket.write(withLengthPrefix(answer))),
        );
      },
      data(socket, bytes) {
        socket.timeout(IDLE_TIMEOUT_SECONDS);
        // A connection over the limit has no reader.
        socket.data?.push(bytes);
      },
      timeout: (socket) => void socket.end(),
      close() {
        connectionCount--;
      },
      error: (socket) => void socket.end(),
    },
  });
}

/** Decides whether a query is answered locally or forwarded, and whether the answer is delayed. */
class QueryHandler {
  readonly #getState: () => ResolverState;
  readonly #forwarder: Forwarder;
  readonly #clock: Clock;
  #delayedCount = 0;

  constructor(getState: () => ResolverState, forwarder: Forwarder, clock: Clock) {
    this.#getState = getState;
    this.#forwarder = forwarder;
    this.#clock = clock;
  }

  handle(query: Uint8Array, from: string, transport: "udp" | "tcp", send: (answer: Uint8Array) => void): void {
    const { zone, responder, customDnsServersOf } = this.#getState();
    const client = zone.identifyClient(from);
    const response = responder.respond(client, query, transport);
    if (response.kind === "reply")
      this.#send(response.bytes, response.isNxdomain && isTaskOnOtherNode(client), query, send);
    else if (response.kind === "forward") {
      // The socket reuses its buffer after this call, so the query is copied.
      const queryCopy = Uint8Array.from(query);
      void this.#forwarder.forward(queryCopy, from, transport, customDnsServersOf(from)).then(send);
    }
  }

  #send(bytes: Uint8Array, isDelayed: boolean, query: Uint8Array, send: (answer: Uint8Array) => void): void {
    if (!isDelayed) {
      send(bytes);
      return;
    }
    if (this.#delayedCount >= MAX_DELAYED_ANSWERS) {
      send(serverFailureFor(query));
      return;
    }
    this.#delayedCount++;
    this.#clock.after(NEGATIVE_DELAY_MS, () => {
      this.#delayedCount--;
      send(bytes);
    });
  }
}

function isTaskOnOtherNode(client: DnsClient): boolean {
  return client.kind === "task" && !client.isLocal;
}
