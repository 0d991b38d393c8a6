// Encodes and decodes the frames of an exec session: 1 byte type, 4 bytes big-endian length, then the payload. The
// agent's stream carries them back to back, and a WebSocket carries one per message. Pure except for its own buffer.

import { DavitError } from "../base/errors.ts";

/**
 * The frame types. Only the coordinator sends `ack` and `started`. `ack` carries the total number of input bytes that
 * the coordinator has forwarded, as JSON. `started` reports that the container of `davit run` has started.
 */
export const EXEC_FRAME = { stdin: 0, stdout: 1, stderr: 2, resize: 3, exit: 4, error: 5, ack: 6, started: 7 } as const;
/** A client that sends this header receives `ack` frames, which let it limit the amount of unacknowledged input. */
export const ACK_HEADER = "davit-input-acks";
const HEADER_BYTES = 5;
/** A frame with a larger payload is invalid. The limit is generous: output arrives in chunks of at most 64 KiB. */
const MAX_PAYLOAD_BYTES = 1024 * 1024;

export type ExecFrame = { readonly type: number; readonly payload: Uint8Array };

/** Encodes one frame for the wire. */
export function encodeExecFrame(type: number, payload: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(HEADER_BYTES + payload.length);
  bytes[0] = type;
  new DataView(bytes.buffer).setUint32(1, payload.length);
  bytes.set(payload, HEADER_BYTES);
  return bytes;
}

export function encodeExecError(message: string): Uint8Array {
  return encodeExecFrame(EXEC_FRAME.error, new TextEncoder().encode(JSON.stringify({ message })));
}

/** Buffers bytes and returns complete frames. Throws `too_large`, after which the stream must be closed. */
export class ExecFrameDecoder {
  #pending: Uint8Array = new Uint8Array();

  push(chunk: Uint8Array): ExecFrame[] {
    const bytes = new Uint8Array(this.#pending.length + chunk.length);
    bytes.set(this.#pending);
    bytes.set(chunk, this.#pending.length);
    const view = new DataView(bytes.buffer);
    const frames: ExecFrame[] = [];
    let offset = 0;
    while (bytes.length - offset >= HEADER_BYTES) {
      const length = view.getUint32(offset + 1);
      if (length > MAX_PAYLOAD_BYTES)
        throw new DavitError(
          "too_large",
          `cannot read exec stream: a frame of ${length} bytes is larger than ${MAX_PAYLOAD_BYTES}`,
        );
      const end = offset + HEADER_BYTES + length;
      if (end > bytes.length) break;
      frames.push({ type: bytes[offset] ?? 0, payload: bytes.subarray(offset + HEADER_BYTES, end) });
      offset = end;
    }
    this.#pending = bytes.slice(offset);
    return frames;
  }
}
