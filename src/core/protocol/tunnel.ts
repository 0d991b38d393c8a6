// Carries many connections over one stream between an agent and the coordinator. Anybody on the internet can open
// connections to the dashboard, and the agent has only a few streams. So the connections must share one stream. The
// frames have the same format as those of `davit exec`, and each payload starts with the number of its connection.

import { encodeExecFrame, type ExecFrame, ExecFrameDecoder } from "./exec-frames.ts";

/** `pause` and `resume` ask the other side to stop and continue reading from its end of one connection. */
const TUNNEL_FRAME = { open: 0, data: 1, close: 2, pause: 3, resume: 4 } as const;
const ID_BYTES = 4;
const MAX_DATA_BYTES = 64 * 1024;
/** The limit for one tunnel. Each browser tab with the dashboard keeps one connection open. */
export const MAX_TUNNEL_CONNECTIONS = 512;

/** The part of a Node.js duplex stream that the tunnel uses. */
export type TunnelSocket = {
  write(bytes: Uint8Array): boolean;
  end(onFlushed: () => void): unknown;
  destroy(): unknown;
  pause(): unknown;
  resume(): unknown;
  on(event: "data", listener: (bytes: Uint8Array) => void): unknown;
  on(event: "drain" | "end" | "close" | "error", listener: () => void): unknown;
};

type Connection = { readonly socket: TunnelSocket; isPausedByPeer: boolean; hasPausedPeer: boolean };

export class Tunnel {
  /** Resolves when the stream has ended. All connections are closed then. */
  readonly closed: Promise<void>;
  readonly #stream: TunnelSocket;
  readonly #connect: (() => TunnelSocket) | undefined;
  readonly #connections = new Map<number, Connection>();
  readonly #decoder = new ExecFrameDecoder();
  readonly #closing = Promise.withResolvers<void>();
  #lastId = 0;
  #isClosed = false;
  #isStreamFull = false;

  /** One side passes connections to `forward`. The other side has `connect`, which opens their destination. */
  constructor(stream: TunnelSocket, connect?: () => TunnelSocket) {
    this.closed = this.#closing.promise;
    this.#stream = stream;
    this.#connect = connect;
    stream.on("data", (bytes) => this.#receive(bytes));
    stream.on("drain", () => this.#setStreamFull(false));
    for (const event of ["end", "close", "error"] as const) stream.on(event, () => this.close());
  }

  /** Connects the socket to the destination on the other side. Closes it if the tunnel is closed or full. */
  forward(socket: TunnelSocket): void {
    if (this.#isClosed || this.#connections.size >= MAX_TUNNEL_CONNECTIONS) return void socket.destroy();
    this.#lastId = (this.#lastId + 1) >>> 0;
    this.#send(TUNNEL_FRAME.open, this.#lastId);
    this.#attach(this.#lastId, socket);
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#stream.destroy();
    for (const { socket } of this.#connections.values()) socket.destroy();
    this.#closing.resolve();
  }

  #attach(id: number, socket: TunnelSocket): void {
    const connection: Connection = { socket, isPausedByPeer: false, hasPausedPeer: false };
    this.#connections.set(id, connection);
    socket.on("data", (bytes) => {
      for (let offset = 0; offset < bytes.length; offset += MAX_DATA_BYTES)
        this.#send(TUNNEL_FRAME.data, id, bytes.subarray(offset, offset + MAX_DATA_BYTES));
    });
    socket.on("drain", () => {
      if (connection.hasPausedPeer) this.#send(TUNNEL_FRAME.resume, id);
      connection.hasPausedPeer = false;
    });
    socket.on("error", () => socket.destroy());
    socket.on("close", () => {
      if (this.#connections.delete(id)) this.#send(TUNNEL_FRAME.close, id);
    });
    this.#updateFlow(connection);
  }

  #send(type: number, id: number, data: Uint8Array = new Uint8Array()): void {
    if (this.#isClosed) return;
    const payload = new Uint8Array(ID_BYTES + data.length);
    new DataView(payload.buffer).setUint32(0, id);
    payload.set(data, ID_BYTES);
    if (!this.#stream.write(encodeExecFrame(type, payload))) this.#setStreamFull(true);
  }

  /** An invalid frame closes the tunnel. */
  #receive(bytes: Uint8Array): void {
    try {
      for (const frame of this.#decoder.push(bytes)) if (!this.#isClosed) this.#handleFrame(frame);
    } catch {
      this.close();
    }
  }

  #handleFrame({ type, payload }: ExecFrame): void {
    const id = new DataView(payload.buffer, payload.byteOffset, payload.length).getUint32(0);
    const connection = this.#connections.get(id);
    if (connection === undefined) return type === TUNNEL_FRAME.open ? this.#accept(id) : undefined;
    const { socket } = connection;
    if (type === TUNNEL_FRAME.data) {
      if (socket.write(payload.subarray(ID_BYTES)) || connection.hasPausedPeer) return;
      connection.hasPausedPeer = true;
      this.#send(TUNNEL_FRAME.pause, id);
    } else if (type === TUNNEL_FRAME.close) {
      socket.end(() => socket.destroy());
    } else {
      connection.isPausedByPeer = type === TUNNEL_FRAME.pause;
      this.#updateFlow(connection);
    }
  }

  #accept(id: number): void {
    if (this.#connect === undefined || this.#connections.size >= MAX_TUNNEL_CONNECTIONS)
      this.#send(TUNNEL_FRAME.close, id);
    else this.#attach(id, this.#connect());
  }

  #setStreamFull(isFull: boolean): void {
    if (isFull === this.#isStreamFull) return;
    this.#isStreamFull = isFull;
    for (const connection of this.#connections.values()) this.#updateFlow(connection);
  }

  #updateFlow({ socket, isPausedByPeer }: Connection): void {
    if (isPausedByPeer || this.#isStreamFull) socket.pause();
    else socket.resume();
  }
}
