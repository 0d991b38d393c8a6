// Runs the echo server that other nodes use to measure the network, on this node's WireGuard mesh address. It echoes
// UDP packets, and replies to a TCP stream with the number of bytes received. It accepts only the mesh addresses of
// peers and limits concurrent streams.

import type { Socket } from "bun";
import { listenOnUdp } from "../../os/udp-server.ts";
import { ECHO_PORT } from "../base/mesh-names.ts";

const MAX_STREAMS = 4;
/** Socket timeout. No measurement takes longer. */
const STREAM_TIMEOUT_SECONDS = 15;

type StreamState = { bytes: number };

export class EchoServer {
  #address: string | undefined;
  #closeSockets: () => void = () => {};
  #peers: ReadonlySet<string> = new Set();
  #streamCount = 0;

  /**
   * Listens on a mesh address and serves the given peer addresses. If the server already listens there, only the
   * peers are updated. Rejects with the system's error.
   */
  async listenAt(address: string, peers: ReadonlySet<string>): Promise<void> {
    this.#peers = peers;
    if (this.#address === address) return;
    this.close();
    const udp = await listenOnUdp(address, ECHO_PORT, (bytes, from, reply) => {
      if (this.#peers.has(from)) reply(bytes);
    });
    const tcp = this.#listenForStreams(address);
    this.#address = address;
    this.#closeSockets = () => {
      udp.close();
      tcp.stop(true);
    };
  }

  close(): void {
    this.#closeSockets();
    this.#closeSockets = () => {};
    this.#address = undefined;
  }

  #listenForStreams(address: string): { stop(closeAll: boolean): void } {
    return Bun.listen<StreamState>({
      hostname: address,
      port: ECHO_PORT,
      allowHalfOpen: true,
      socket: {
        open: (socket) => {
          socket.data = { bytes: 0 };
          this.#streamCount++;
          socket.timeout(STREAM_TIMEOUT_SECONDS);
          if (this.#streamCount > MAX_STREAMS || !this.#peers.has(socket.remoteAddress)) socket.terminate();
        },
        data(socket, bytes) {
          socket.data.bytes += bytes.length;
        },
        end: (socket: Socket<StreamState>) => void socket.end(`${socket.data.bytes}\n`),
        timeout: (socket) => socket.terminate(),
        close: () => {
          this.#streamCount--;
        },
      },
    });
  }
}
