// Listens on the Unix socket on which coordinators open control streams over SSH. Each frame is one line, and the write
// queue is bounded.

import { chmodSync, chownSync, rmSync } from "node:fs";
import type { Socket, UnixSocketListener } from "bun";
import { reasonOf } from "#core/base/errors.ts";
import { encodeFrame, FrameDecoder } from "#core/protocol/codec.ts";
import { type CoordinatorFrame, MAX_QUEUED_BYTES } from "#core/protocol/frames.ts";
import type { AgentStream } from "./shared.ts";

/** The limit for concurrent streams: the active one, its successor, and a few that may be dead but not yet closed. */
const MAX_STREAMS = 8;
/**
 * Maximum size of the write queue. It is above `MAX_QUEUED_BYTES`, the usual limit for a control stream, because the
 * agent's `welcome` frame lists all tasks of the node.
 */
const MAX_WRITE_QUEUE_BYTES = MAX_QUEUED_BYTES + 4 * 1024 * 1024;

/** Opens the socket (mode 0660, group `groupId`) and passes each connection to `accept` as a stream. */
export function listenForControlStreams(
  path: string,
  groupId: number | undefined,
  accept: (stream: AgentStream) => void,
): UnixSocketListener<SocketStream> {
  rmSync(path, { force: true });
  let openStreams = 0;
  const listener = Bun.listen<SocketStream>({
    unix: path,
    socket: {
      open(socket) {
        openStreams++;
        socket.data = new SocketStream(socket);
        if (openStreams > MAX_STREAMS) socket.data.close("too many control streams");
        else accept(socket.data);
      },
      data: (socket, bytes) => socket.data.receive(bytes),
      drain: (socket) => socket.data.drain(),
      close(socket) {
        openStreams--;
        socket.data.markEnded("the connection ended");
      },
      error: (socket, error) => socket.data.markEnded(error.message),
    },
  });
  grantGroupAccess(path, groupId);
  return listener;
}

/**
 * Sets the socket's owner to `root:davit` and its mode to 0660, so that only root and the coordinator's SSH user can
 * connect.
 */
export function grantGroupAccess(path: string, groupId: number | undefined): void {
  if (groupId !== undefined) chownSync(path, 0, groupId);
  chmodSync(path, 0o660);
}

class SocketStream implements AgentStream {
  readonly #socket: Socket<SocketStream>;
  readonly #decoder = new FrameDecoder();
  #writeQueue: Uint8Array[] = [];
  #queuedBytes = 0;
  #onFrame: (frame: CoordinatorFrame) => void = () => {};
  #onClose: (reason: string) => void = () => {};
  #isEnded = false;

  constructor(socket: Socket<SocketStream>) {
    this.#socket = socket;
  }

  send(frame: Parameters<AgentStream["send"]>[0]): void {
    if (this.#isEnded) return;
    this.#writeQueue.push(encodeFrame(frame));
    this.#queuedBytes += this.#writeQueue.at(-1)?.length ?? 0;
    this.drain();
    if (this.#queuedBytes > MAX_WRITE_QUEUE_BYTES) this.close("the coordinator is not reading");
  }

  drain(): void {
    for (let first = this.#writeQueue[0]; first !== undefined; first = this.#writeQueue[0]) {
      const written = this.#socket.write(first);
      if (written <= 0) return;
      this.#queuedBytes -= written;
      if (written < first.length) {
        this.#writeQueue[0] = first.subarray(written);
        return;
      }
      this.#writeQueue.shift();
    }
  }

  receive(bytes: Uint8Array): void {
    try {
      for (const frame of this.#decoder.push(bytes)) this.#onFrame(frame as CoordinatorFrame);
    } catch (error) {
      // Send the reason, or the coordinator would see only that the stream ended.
      this.send({ type: "refuse", code: "protocol", message: reasonOf(error) });
      this.close(reasonOf(error));
    }
  }

  onFrame(receive: (frame: CoordinatorFrame) => void): void {
    this.#onFrame = receive;
  }

  onClose(listener: (reason: string) => void): void {
    this.#onClose = listener;
  }

  close(reason: string): void {
    this.#socket.end();
    this.markEnded(reason);
  }

  markEnded(reason: string): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#writeQueue = [];
    this.#onClose(reason);
  }
}
