// Implements the socket on which the primary and the standby coordinator reach each other over SSH. Only root and the
// user `davit` can open the socket. A caller has therefore logged in with the cluster's key, which only the
// coordinators have. Each stream starts with one line of JSON that names a service.

import { once } from "node:events";
import { createServer, type Socket } from "node:net";
import type { Duplex } from "node:stream";
import { listenError, stageSocket } from "#api/server/private-socket.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { ImageBlob } from "#core/model/services/image.ts";
import { MAX_PAIR_MESSAGE_BYTES } from "#core/pair/messages.ts";
import type { MemberStream } from "#ssh/links/node-links.ts";

/**
 * Who sent a forwarded request: the owner of the standby's socket, or a client of its TCP port.
 */
export type RequestOrigin = "owner" | "network";

/** The first line of a stream. A standby may be newer than its primary, so only add services and optional fields. */
export type MemberRequest =
  | { readonly service: "pair" }
  | { readonly service: "api"; readonly audience: RequestOrigin }
  | { readonly service: "layers"; readonly blobs: readonly ImageBlob[] };

/** Serves one stream. The stream is paused, and positioned after its first line. */
export type MemberHandler = (request: MemberRequest, stream: Duplex) => void | Promise<void>;

/** Opens a stream to a service of the other coordinator. */
export type MemberDialer = (request: MemberRequest) => Promise<MemberStream>;

/** Large enough for any message between the two coordinators, or for a list of 100,000 layers. */
const MAX_LINE_BYTES = 4 * MAX_PAIR_MESSAGE_BYTES;

export type Listener = { readonly close: () => void };

/** Listens on a Unix socket that only the owner can use, and the group if one is given. */
export async function listenOnPrivateSocket(
  path: string,
  groupId: number | undefined,
  accept: (socket: Socket) => void,
): Promise<Listener> {
  using staged = stageSocket(path);
  const listener = await listen({ path: staged.tempPath }, accept);
  staged.publish(groupId);
  return listener;
}

/** Listens on a socket or port. Connections start paused. Closing also closes all connections. */
export async function listen(
  address: { readonly path: string } | { readonly host: string; readonly port: number },
  accept: (socket: Socket) => void,
): Promise<Listener> {
  const sockets = new Set<Socket>();
  const server = createServer({ pauseOnConnect: true, noDelay: true }, (socket) => {
    sockets.add(socket);
    socket.on("error", () => socket.destroy()).once("close", () => sockets.delete(socket));
    accept(socket);
  });
  await once(server.listen(address), "listening").catch((cause: unknown) => {
    throw listenError("path" in address ? address.path : `${address.host}:${address.port}`, cause);
  });
  return {
    close: () => {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}

/** Reads the first line of a stream and passes the stream to `handle`. An error of the handler is sent as a line. */
export async function serveMemberStream(stream: Duplex, handle: MemberHandler): Promise<void> {
  try {
    await handle(await readJsonLine<MemberRequest>(stream), stream);
  } catch (error) {
    if (stream.destroyed) return;
    // Discard further input, so that a sender can finish its write and read the reason.
    stream.resume().end(`${JSON.stringify({ error: reasonOf(error) })}\n`);
  }
}

export function writeJsonLine(stream: Duplex, value: object): void {
  stream.write(`${JSON.stringify(value)}\n`);
}

/** Reads one line of JSON and leaves the rest in the stream. Rejects if the line reports an error. */
export async function readJsonLine<Value extends object>(stream: Duplex): Promise<Value> {
  const parts: Buffer[] = [];
  for (let size = 0; size <= MAX_LINE_BYTES;) {
    const chunk = await readChunk(stream);
    const end = chunk.indexOf("\n");
    parts.push(end === -1 ? chunk : chunk.subarray(0, end));
    size += chunk.length;
    if (end === -1) continue;
    if (end + 1 < chunk.length) stream.unshift(chunk.subarray(end + 1));
    const value = JSON.parse(Buffer.concat(parts).toString()) as Value;
    if ("error" in value) throw new DavitError("unavailable", String(value.error));
    return value;
  }
  throw new DavitError("too_large", `the other coordinator sent a line of more than ${MAX_LINE_BYTES} bytes`);
}

/** Yields the next `count` bytes and leaves the rest in the stream. */
export async function* readBytes(stream: Duplex, count: number): AsyncGenerator<Uint8Array> {
  for (let remaining = count; remaining > 0;) {
    const chunk = await readChunk(stream);
    if (chunk.length > remaining) stream.unshift(chunk.subarray(remaining));
    yield chunk.subarray(0, remaining);
    remaining -= chunk.length;
  }
}

const END_EVENTS = ["end", "close"] as const;

/** Resolves with the next bytes, and pauses the stream again. */
function readChunk(stream: Duplex): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const onEnd = (): void => {
      removeListeners();
      reject(new DavitError("unavailable", "the connection to the other coordinator ended"));
    };
    const onData = (chunk: Buffer): void => {
      stream.pause();
      removeListeners();
      resolve(chunk);
    };
    const removeListeners = (): void => {
      stream.off("data", onData);
      for (const event of END_EVENTS) stream.off(event, onEnd);
    };
    if (stream.destroyed || stream.readableEnded) return onEnd();
    for (const event of END_EVENTS) stream.on(event, onEnd);
    return void stream.on("data", onData).resume();
  });
}
