// Sends and reads the frames of a stream to an agent. Backpressure keeps memory use bounded.

import type { Duplex } from "node:stream";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { encodeExecFrame, EXEC_FRAME, type ExecFrame, ExecFrameDecoder } from "#core/protocol/exec-frames.ts";

const FRAME_BYTES = 256 * 1024;

export type InputChunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

/** Sends the input as frames, followed by the empty frame that ends it. */
export async function sendInput(socket: Duplex, input: InputChunks): Promise<void> {
  for await (const bytes of input) {
    for (let offset = 0; offset < bytes.length; offset += FRAME_BYTES) {
      if (socket.destroyed) return;
      const frame = encodeExecFrame(EXEC_FRAME.stdin, bytes.subarray(offset, offset + FRAME_BYTES));
      if (!socket.write(frame)) await waitForDrain(socket);
    }
  }
  if (!socket.destroyed) socket.write(encodeExecFrame(EXEC_FRAME.stdin, new Uint8Array()));
}

/** Resolves when the socket is writable again or has closed. */
export function waitForDrain(socket: Duplex): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      socket.off("drain", done);
      socket.off("close", done);
      resolve();
    };
    socket.on("drain", done);
    socket.on("close", done);
  });
}

export async function* readFrames(socket: Duplex): AsyncGenerator<ExecFrame> {
  const decoder = new ExecFrameDecoder();
  try {
    for await (const bytes of socket) yield* decoder.push(bytes as Uint8Array);
  } catch (cause) {
    if (cause instanceof DavitError) throw cause;
    throw new DavitError("unavailable", `the connection to the node broke: ${reasonOf(cause)}`, { cause });
  }
}
