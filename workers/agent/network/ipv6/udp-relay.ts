// Receives UDP packets over IPv6 and passes them on over IPv4. Each client's address and port is a flow with a socket of
// its own, so that the task's replies find their way back.

import type { Clock } from "#ports/clock.ts";
import { listenOnUdp, trySend } from "../../os/udp-server.ts";
import { RELAY_ADDRESS, relaySourceOf } from "../base/ipv6-relay-plan.ts";

/** The limit for all ports of a node together. Beyond it, the flow that has been silent longest is forgotten. */
const MAX_FLOWS = 4_096;
/** A silent flow is forgotten after this time, or up to twice as late. The kernel keeps IPv4 flows for as long. */
export const FLOW_TIMEOUT_MS = 120_000;

type Reply = (bytes: Uint8Array) => void;
/** `socket` resolves to undefined if it could not be opened. */
type Flow = { readonly socket: Promise<Bun.udp.ConnectedSocket<"buffer"> | undefined>; usedAtMs: number };

export class UdpRelay {
  readonly #clock: Clock;
  readonly #maxFlows: number;
  /** In the order of their last packet. */
  readonly #flows = new Map<string, Flow>();
  #isCleanupPlanned = false;

  constructor(clock: Clock, maxFlows = MAX_FLOWS) {
    this.#clock = clock;
    this.#maxFlows = maxFlows;
  }

  /**
   * Listens on one address. A socket for all addresses would not do, because the kernel might send its replies from
   * another address than the client called. Rejects if the port is in use.
   */
  async listen(address: string, port: number): Promise<{ close(): void }> {
    const prefix = `${address} ${port} `;
    const server = await listenOnUdp(address, port, (bytes, from, reply, fromPort) => {
      const key = `${prefix}${from} ${fromPort}`;
      const flow = this.#flows.get(key) ?? this.#openFlow(key, from, port, reply);
      this.#markUsed(key, flow);
      const packet = Uint8Array.from(bytes);
      void flow.socket.then((socket) => trySend(() => socket?.send(packet)));
    });
    return {
      close: () => {
        server.close();
        for (const key of this.#flows.keys()) if (key.startsWith(prefix)) this.#forget(key);
      },
    };
  }

  #openFlow(key: string, client: string, port: number, reply: Reply): Flow {
    const [oldestKey = ""] = this.#flows.keys();
    if (this.#flows.size >= this.#maxFlows) this.#forget(oldestKey);
    // Bun throws at once if it cannot open a socket, for example without free descriptors.
    const socket = Promise.try(() =>
      Bun.udpSocket({
        hostname: relaySourceOf(client),
        connect: { hostname: RELAY_ADDRESS, port },
        socket: {
          data: (_socket, bytes) => {
            if (this.#flows.get(key) === flow) this.#markUsed(key, flow);
            reply(bytes);
          },
          // A packet that no task takes counts as lost.
          error() {},
        },
      }),
    ).catch(() => void this.#flows.delete(key));
    const flow: Flow = { socket, usedAtMs: 0 };
    return flow;
  }

  #markUsed(key: string, flow: Flow): void {
    flow.usedAtMs = this.#clock.bootMs();
    this.#flows.delete(key);
    this.#flows.set(key, flow);
    this.#planCleanup();
  }

  #planCleanup(): void {
    if (this.#isCleanupPlanned || this.#flows.size === 0) return;
    this.#isCleanupPlanned = true;
    this.#clock.after(FLOW_TIMEOUT_MS, () => this.#forgetSilentFlows());
  }

  #forgetSilentFlows(): void {
    const silentSinceMs = this.#clock.bootMs() - FLOW_TIMEOUT_MS;
    for (const [key, { usedAtMs }] of this.#flows) if (usedAtMs <= silentSinceMs) this.#forget(key);
    this.#isCleanupPlanned = false;
    this.#planCleanup();
  }

  #forget(key: string): void {
    void this.#flows.get(key)?.socket.then((socket) => socket?.close());
    this.#flows.delete(key);
  }
}
