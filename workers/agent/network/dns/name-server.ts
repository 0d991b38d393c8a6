// Runs the node's DNS server on UDP and TCP, bound only to the bridge's address. It answers each query from the
// cluster's zone or forwards it to the host's resolvers.

import type { Clock } from "#ports/clock.ts";
import { listenOnUdp } from "../../os/udp-server.ts";
import { ClientQuota } from "./client-quota.ts";
import { DomainSearch } from "./domain-search.ts";
import type { Forwarder } from "./forwarder.ts";
import { withLengthPrefix, TcpMessageReader } from "./forwarder.ts";
import { serverFailureFor, type Responder } from "./respond.ts";
import type { DnsClient, Zone } from "./zone.ts";

/**
 * How long a negative answer (NXDOMAIN) is delayed if the client is on another node. The resolver on the client's own
 * node may have newer data, and the delay lets that resolver answer first.
 */
const NEGATIVE_DELAY_MS = 200;
const DELAYED_ANSWERS = { shared: 1_024, perClient: 1_024, guaranteed: 16 } as const;
const TCP_CONNECTIONS = { shared: 256, perClient: 256, guaranteed: 4 } as const;
/** A TCP connection is closed after this many seconds without data. */
const IDLE_TIMEOUT_SECONDS = 5;

export type ResolverState = {
  readonly zone: Zone;
  readonly responder: Responder;
  /** Returns the custom DNS servers of the task at an address, if it has any. */
  readonly customDnsServersOf: (address: string) => readonly string[] | undefined;
  /** The addresses of the tasks whose `dns_search` replaces the host's search domains. */
  readonly withOwnSearch: ReadonlySet<string>;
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
  const connections = new ClientQuota(TCP_CONNECTIONS);
  return Bun.listen<{ readonly reader: TcpMessageReader; readonly release: () => void } | undefined>({
    hostname: address,
    port,
    socket: {
      open(socket) {
        const from = socket.remoteAddress;
        const release = connections.take(from);
        if (release === undefined) {
          socket.end();
          return;
        }
        socket.timeout(IDLE_TIMEOUT_SECONDS);
        const reader = new TcpMessageReader((query) =>
          handler.handle(query, from, "tcp", (answer) => void socket.write(withLengthPrefix(answer))),
        );
        socket.data = { reader, release };
      },
      data(socket, bytes) {
        socket.timeout(IDLE_TIMEOUT_SECONDS);
        // A connection over the limit has no reader.
        socket.data?.reader.push(bytes);
      },
      timeout: (socket) => void socket.end(),
      close: (socket) => socket.data?.release(),
      error: (socket) => void socket.end(),
    },
  });
}

/** Decides whether a query is answered locally or forwarded, and whether the answer is delayed. */
class QueryHandler {
  readonly #getState: () => ResolverState;
  readonly #forwarder: Forwarder;
  readonly #domainSearch: DomainSearch;
  readonly #clock: Clock;
  readonly #delayed = new ClientQuota(DELAYED_ANSWERS);

  constructor(getState: () => ResolverState, forwarder: Forwarder, clock: Clock) {
    this.#getState = getState;
    this.#forwarder = forwarder;
    this.#domainSearch = new DomainSearch(forwarder, clock);
    this.#clock = clock;
  }

  handle(query: Uint8Array, from: string, transport: "udp" | "tcp", send: (answer: Uint8Array) => void): void {
    const { zone, responder, customDnsServersOf, withOwnSearch } = this.#getState();
    const client = zone.identifyClient(from);
    const response = responder.respond(client, query, transport);
    if (response.kind === "drop") return;
    if (response.kind === "reply" && !response.isNxdomain) return send(response.bytes);
    // The socket reuses its buffer after this call, so the query is copied.
    const [queryCopy, servers] = [Uint8Array.from(query), customDnsServersOf(from)];
    if (response.kind === "forward")
      return void this.#forwarder.forward(queryCopy, from, transport, servers).then(send);
    const answerUnknownName = (): void => {
      if (response.maySearch !== true || withOwnSearch.has(from)) return send(response.bytes);
      void this.#domainSearch
        .search(queryCopy, from, transport, servers)
        .then((found) => send(found ?? response.bytes));
    };
    if (!isTaskOnOtherNode(client)) return answerUnknownName();
    const release = this.#delayed.take(from);
    if (release === undefined) return send(serverFailureFor(query));
    this.#clock.after(NEGATIVE_DELAY_MS, () => {
      release();
      answerUnknownName();
    });
  }
}

function isTaskOnOtherNode(client: DnsClient): boolean {
  return client.kind === "task" && !client.isLocal;
}
