// Implements TCP streams to the agents of other nodes (peers) over the mesh, the network between the nodes. Also
// implements the probe that checks whether a container's address is reachable.
// The write buffer and the length of incoming lines are limited.

import { existsSync, readFileSync } from "node:fs";
import { connect } from "node:net";
import type { Socket, TCPSocketListener } from "bun";
import { reasonOf } from "#core/base/errors.ts";
import { FrameDecoder } from "#core/protocol/codec.ts";
import { MAX_PEER_FRAME_BYTES, PEER_PORT, type PeerFrame } from "#core/protocol/peer-frames.ts";
import type { PeerLinks, PeerStream } from "#ports/peer-links.ts";
import { VXLAN_LINK, WIREGUARD_LINK } from "../network/base/mesh-names.ts";

const DIAL_TIMEOUT_MS = 2_000;
const PROBE_TIMEOUT_MS = 400;
/** The discard port, which is rarely open. A refused connection also proves that the address is reachable. */
export const PROBE_PORT = 9;
/** The limit for all peers together. health-receiver.ts enforces the limit per peer. */
const MAX_STREAMS = 1_024;
/** The most packets that one side sends to open and reset a connection. */
const PACKETS_PER_CONNECTION = 3;
/** With encryption, all packets to other nodes pass the first interface. Without, only the second exists. */
const PACKET_COUNTERS = [WIREGUARD_LINK, VXLAN_LINK].map((link) => `/sys/class/net/${link}/statistics/tx_packets`);

type SocketHandler = {
  onOpened(socket: Socket<SocketHandler | undefined>): void;
  receive(bytes: Uint8Array): void;
  drain(): void;
  onEnded(reason: string): void;
};

const HANDLERS = {
  data: (socket: Socket<SocketHandler | undefined>, bytes: Uint8Array) => socket.data?.receive(bytes),
  drain: (socket: Socket<SocketHandler | undefined>) => socket.data?.drain(),
  close: (socket: Socket<SocketHandler | undefined>) => socket.data?.onEnded("the connection ended"),
  end: (socket: Socket<SocketHandler | undefined>) => socket.data?.onEnded("the peer ended the connection"),
  error: (socket: Socket<SocketHandler | undefined>, error: Error) => socket.data?.onEnded(error.message),
};

/**
 * `port` is the port on which agents listen, and `probePort` the port that probes connect to. Only tests override the
 * defaults.
 */
export class TcpLinks implements PeerLinks {
  readonly #port: number;
  readonly #probePort: number;
  #listener: TCPSocketListener<SocketHandler | undefined> | undefined;
  #address: string | undefined;
  #streamCount = 0;
  /** An estimate of the packets that these streams and probes have sent. */
  #ownPackets = 0;

  constructor(port: number = PEER_PORT, probePort: number = PROBE_PORT) {
    this.#port = port;
    this.#probePort = probePort;
  }

  async dial(address: string): Promise<PeerStream> {
    const stream = this.#createStream();
    const connecting = Bun.connect<SocketHandler | undefined>({
      hostname: address,
      port: this.#port,
      data: stream,
      socket: { ...HANDLERS, open: (socket) => stream.onOpened(socket) },
    });
    const { promise: timeout, reject } = Promise.withResolvers<never>();
    const timer = setTimeout(() => {
      stream.close("connection timed out");
      reject(new Error(`no connection to ${address} within ${DIAL_TIMEOUT_MS} ms`));
    }, DIAL_TIMEOUT_MS);
    try {
      await Promise.race([connecting, timeout]);
      return stream;
    } finally {
      clearTimeout(timer);
      connecting.catch(() => undefined);
    }
  }

  async listenAt(address: string, accept: (stream: PeerStream, from: string) => void): Promise<void> {
    if (this.#address === address) return;
    this.close();
    this.#listener = Bun.listen<SocketHandler | undefined>({
      hostname: address,
      port: this.#port,
      socket: {
        ...HANDLERS,
        open: (socket) => {
          this.#streamCount++;
          if (this.#streamCount > MAX_STREAMS) {
            socket.terminate();
            return;
          }
          const stream = this.#createStream();
          stream.onOpened(socket);
          socket.data = stream;
          accept(stream, socket.remoteAddress);
        },
        close: (socket) => {
          this.#streamCount--;
          HANDLERS.close(socket);
        },
      },
    });
    this.#address = address;
  }

  /** Probes an address and resolves with true if it is reachable. */
  isReachable(address: string): Promise<boolean> {
    const { promise, resolve } = Promise.withResolvers<boolean>();
    this.#ownPackets += 1;
    const socket = connect({ host: address, port: this.#probePort });
    socket.setTimeout(PROBE_TIMEOUT_MS, () => resolve(false));
    socket.once("connect", () => resolve(true));
    socket.once("error", (error: NodeJS.ErrnoException) => resolve(error.code === "ECONNREFUSED"));
    return promise.finally(() => socket.destroy());
  }

  countOtherPackets(): number {
    const path = PACKET_COUNTERS.find((each) => existsSync(each));
    try {
      return (path === undefined ? 0 : Number(readFileSync(path, "latin1"))) - this.#ownPackets;
    } catch {
      // The interface is being removed.
      return -this.#ownPackets;
    }
  }

  #createStream(): TcpStream {
    this.#ownPackets += PACKETS_PER_CONNECTION;
    return new TcpStream(() => (this.#ownPackets += 1));
  }

  close(): void {
    this.#listener?.stop(true);
    this.#listener = undefined;
    this.#address = undefined;
  }
}

class TcpStream implements PeerStream, SocketHandler {
  readonly #decoder = new FrameDecoder(MAX_PEER_FRAME_BYTES);
  #socket: Socket<SocketHandler | undefined> | undefined;
  #writeBuffer = new Uint8Array(0);
  #pendingFrames: { readonly type: string }[] = [];
  #onFrame: ((frame: { readonly type: string }) => void) | undefined;
  #onClose: ((reason: string) => void) | undefined;
  #closeReason: string | undefined;
  readonly #onPacket: () => void;

  /** `onPacket` is called for each packet that the stream probably sends, with data or to acknowledge data. */
  constructor(onPacket: () => void) {
    this.#onPacket = onPacket;
  }

  onOpened(socket: Socket<SocketHandler | undefined>): void {
    this.#socket = socket;
    if (this.#closeReason !== undefined) socket.terminate();
  }

  send(frame: PeerFrame): void {
    if (this.#closeReason !== undefined) return;
    // Each frame that reports task health supersedes the previous frame, so the buffer needs room for only a few
    // frames. If more frames pile up, the peer is disconnected.
    this.#writeBuffer = Buffer.concat([this.#writeBuffer, Buffer.from(`${JSON.stringify(frame)}\n`)]);
    if (this.#writeBuffer.length > 2 * MAX_PEER_FRAME_BYTES) return this.close("the peer is not reading");
    this.drain();
  }

  drain(): void {
    if (this.#writeBuffer.length === 0 || this.#socket === undefined) return;
    this.#onPacket();
    const written = this.#socket.write(this.#writeBuffer);
    if (written > 0) this.#writeBuffer = this.#writeBuffer.subarray(written);
  }

  receive(bytes: Uint8Array): void {
    if (this.#closeReason !== undefined) return;
    this.#onPacket();
    try {
      this.#pendingFrames.push(...this.#decoder.push(bytes));
      this.#deliverFrames();
    } catch (error) {
      this.close(reasonOf(error));
    }
  }

  onFrame(receive: (frame: { readonly type: string }) => void): void {
    this.#onFrame = receive;
    this.#deliverFrames();
  }

  onClose(listener: (reason: string) => void): void {
    this.#onClose = listener;
    if (this.#closeReason !== undefined) listener(this.#closeReason);
  }

  close(reason: string): void {
    this.#socket?.terminate();
    this.onEnded(reason);
  }

  onEnded(reason: string): void {
    if (this.#closeReason !== undefined) return;
    this.#closeReason = reason;
    this.#pendingFrames = [];
    this.#onClose?.(reason);
  }

  #deliverFrames(): void {
    if (this.#onFrame === undefined) return;
    for (const frame of this.#pendingFrames.splice(0)) if (this.#closeReason === undefined) this.#onFrame(frame);
  }
}
