// Runs the node's DNS server on UDP and TCP, bound only to the bridge's address. It answers each query from the
// cluster's zone or forwards it to the host's resolvers.

import type { Clock } from "../../../../src/ports/clock.ts";
import type { Forwarder } from "./forwarder.ts";
import { framed, TcpFrames } from "./forwarder.ts";
import { failureFor, type Responder } from "./respond.ts";
import type { Asker, Zone } from "./zone.ts";

/**
 * Negative answers to a client on another node are delayed. That node's own resolver may have newer data, so its answer
 * must arrive first.
 */
const NEGATIVE_DELAY_MS = 200;
const MAX_DELAYED = 1_024;
const MAX_STREAMS = 256;
/** A TCP connection is closed after this many seconds without data. */
const IDLE_SECONDS = 5;

export type Knowledge = {
  readonly zone: Zone;
  readonly responder: Responder;
  /** Returns the custom DNS servers of the task at an address, if it has any. */
  readonly serversOf: (address: string) => readonly string[] | undefined;
};

export type NameServer = { readonly close: () => void };

/** Starts the server. Rejects with the system's error if the address does not exist or the port is in use. */
export async function listen(
  address: string,
  port: number,
  know: () => Knowledge,
  forwarder: Forwarder,
  clock: Clock,
): Promise<NameServer> {
  const desk = new Desk(know, forwarder, clock);
  const udp = await Bun.udpSocket({
    hostname: address,
    port,
    socket: {
      data(socket, bytes, fromPort, from) {
        desk.take(bytes, from, "udp", (answer) => {
          if (!socket.closed) socket.send(answer, fromPort, from);
        });
      },
    },
  });
  try {
    const tcp = listenForStreams(address, port, desk);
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

function listenForStreams(address: string, port: number, desk: Desk): { stop(closeAll: boolean): void } {
  let streams = 0;
  return Bun.listen<TcpFrames | undefined>({
    hostname: address,
    port,
    socket: {
      open(socket) {
        if (++streams > MAX_STREAMS) {
          socket.end();
          return;
        }
        socket.timeout(IDLE_SECONDS);
        const from = socket.remoteAddress;
        socket.data = new TcpFrames((query) =>
          desk.take(query, from, "tcp", (answer) => void socket.write(framed(answer))),
        );
      },
      data(socket, bytes) {
        socket.timeout(IDLE_SECONDS);
        // A connection over the limit has no reader.
        socket.data?.push(bytes);
      },
      timeout: (socket) => void socket.end(),
      close() {
        streams--;
      },
      error: (socket) => void socket.end(),
    },
  });
}

/** Decides whether a query is answered locally or forwarded, and whether the answer is delayed. */
class Desk {
  readonly #know: () => Knowledge;
  readonly #forwarder: Forwarder;
  readonly #clock: Clock;
  #delayed = 0;

  constructor(know: () => Knowledge, forwarder: Forwarder, clock: Clock) {
    this.#know = know;
    this.#forwarder = forwarder;
    this.#clock = clock;
  }

  take(query: Uint8Array, from: string, over: "udp" | "tcp", send: (answer: Uint8Array) => void): void {
    const { zone, responder, serversOf } = this.#know();
    const asker = zone.askerAt(from);
    const response = responder.respond(asker, query, over);
    if (response.kind === "reply") this.#send(response.bytes, response.isNegative && isForeign(asker), query, send);
    else if (response.kind === "forward") {
      // The socket reuses its buffer after this call, so the query is copied.
      const kept = Uint8Array.from(query);
      void this.#forwarder.ask(kept, from, over, serversOf(from)).then(send);
    }
  }

  #send(bytes: Uint8Array, isLater: boolean, query: Uint8Array, send: (answer: Uint8Array) => void): void {
    if (!isLater) {
      send(bytes);
      return;
    }
    if (this.#delayed >= MAX_DELAYED) {
      send(failureFor(query));
      return;
    }
    this.#delayed++;
    this.#clock.after(NEGATIVE_DELAY_MS, () => {
      this.#delayed--;
      send(bytes);
    });
  }
}

function isForeign(asker: Asker): boolean {
  return asker.kind === "task" && !asker.isOwn;
}
