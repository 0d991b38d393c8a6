// Implements a WebSocket client (RFC 6455) on an already upgraded stream: sends masked binary messages, receives
// messages and answers pings. Bun's WebSocket needs a URL, but this stream may run over SSH.

import { randomBytes } from "node:crypto";
import type { Duplex } from "node:stream";

const OPCODE = { continuation: 0, text: 1, binary: 2, close: 8, ping: 9, pong: 10 } as const;
/** Maximum size of a received message. It is larger than any exec frame. */
const MAX_MESSAGE_BYTES = 4 * 1024 * 1024;

export type WebSocketStream = {
  send(bytes: Uint8Array): void;
  close(): void;
};

export type WebSocketEvents = {
  readonly onMessage: (bytes: Uint8Array) => void;
  /** Called once. `reason` is empty after a clean close. */
  readonly onClose: (reason: string) => void;
};

/** Returns the request headers for a WebSocket upgrade. */
export function upgradeHeaders(): Readonly<Record<string, string>> {
  return {
    connection: "Upgrade",
    upgrade: "websocket",
    "sec-websocket-version": "13",
    "sec-websocket-key": randomBytes(16).toString("base64"),
  };
}

/**
 * Starts the WebSocket protocol on an upgraded stream. `head` holds the bytes that arrived together with the headers.
 */
export function openWebSocket(socket: Duplex, head: Uint8Array, events: WebSocketEvents): WebSocketStream {
  let isClosed = false;
  const finish = (reason: string): void => {
    if (isClosed) return;
    isClosed = true;
    socket.destroy();
    events.onClose(reason);
  };
  const send = (opcode: number, payload: Uint8Array): void => {
    if (!isClosed) socket.write(encodeFrame(opcode, payload));
  };
  const decoder = new FrameDecoder((opcode, payload) => {
    if (opcode === OPCODE.ping) send(OPCODE.pong, payload);
    else if (opcode === OPCODE.close) {
      send(OPCODE.close, payload);
      finish("");
    } else if (opcode !== OPCODE.pong) events.onMessage(payload);
  });
  const receive = (chunk: Uint8Array): void => {
    try {
      decoder.push(chunk);
    } catch (error) {
      finish(error instanceof Error ? error.message : String(error));
    }
  };
  if (head.length > 0) queueMicrotask(() => receive(head));
  socket.on("data", receive);
  socket.on("error", (error) => finish(error.message));
  // An SSH channel stays open after the other side has ended, for example because the coordinator has exited.
  for (const event of ["end", "close"]) socket.on(event, () => finish("the connection was closed"));
  return {
    send: (bytes) => send(OPCODE.binary, bytes),
    close: () => {
      // The two bytes are the status code 1000, a normal closure.
      send(OPCODE.close, new Uint8Array([3, 232]));
      finish("");
    },
  };
}

function encodeFrame(opcode: number, payload: Uint8Array): Uint8Array {
  const { length } = payload;
  const extraLengthBytes = length < 126 ? 0 : length < 65_536 ? 2 : 8;
  const bytes = new Uint8Array(2 + extraLengthBytes + 4 + length);
  const view = new DataView(bytes.buffer);
  bytes[0] = 0x80 | opcode;
  bytes[1] = 0x80 | (extraLengthBytes === 0 ? length : extraLengthBytes === 2 ? 126 : 127);
  if (extraLengthBytes === 2) view.setUint16(2, length);
  if (extraLengthBytes === 8) view.setBigUint64(2, BigInt(length));
  const mask = randomBytes(4);
  bytes.set(mask, 2 + extraLengthBytes);
  for (let index = 0; index < length; index++)
    bytes[6 + extraLengthBytes + index] = (payload[index] ?? 0) ^ (mask[index & 3] ?? 0);
  return bytes;
}

class FrameDecoder {
  #buffer: Uint8Array = new Uint8Array();
  #fragments: Uint8Array[] = [];
  readonly #onMessage: (opcode: number, payload: Uint8Array) => void;

  constructor(onMessage: (opcode: number, payload: Uint8Array) => void) {
    this.#onMessage = onMessage;
  }

  push(chunk: Uint8Array): void {
    this.#buffer = Buffer.concat([this.#buffer, chunk]);
    while (this.#decodeFrame()) {
      // decode until no complete frame is left
    }
  }

  #decodeFrame(): boolean {
    const bytes = this.#buffer;
    if (bytes.length < 2) return false;
    const [first = 0, second = 0] = bytes;
    const shortLength = second & 0x7f;
    const extraLengthBytes = shortLength === 126 ? 2 : shortLength === 127 ? 8 : 0;
    if (bytes.length < 2 + extraLengthBytes) return false;
    const view = new DataView(bytes.buffer, bytes.byteOffset);
    const length =
      extraLengthBytes === 0 ? shortLength : extraLengthBytes === 2 ? view.getUint16(2) : Number(view.getBigUint64(2));
    if (length > MAX_MESSAGE_BYTES) throw new Error(`a message of ${length} bytes is too large`);
    const payloadStart = 2 + extraLengthBytes;
    if (bytes.length < payloadStart + length) return false;
    const payload = bytes.slice(payloadStart, payloadStart + length);
    this.#buffer = bytes.subarray(payloadStart + length);
    this.#deliver((first & 0x80) !== 0, first & 0x0f, payload);
    return true;
  }

  /**
   * Reassembles fragmented messages. `isFinal` marks the last fragment of a message. Control frames may arrive between
   * fragments and are never fragmented.
   */
  #deliver(isFinal: boolean, opcode: number, payload: Uint8Array): void {
    if (opcode >= OPCODE.close) {
      this.#onMessage(opcode, payload);
      return;
    }
    this.#fragments.push(payload);
    if (!isFinal) return;
    const message = this.#fragments.length === 1 ? payload : Buffer.concat(this.#fragments);
    this.#fragments = [];
    this.#onMessage(OPCODE.binary, message);
  }
}
