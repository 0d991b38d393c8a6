// Connects a user's WebSocket to the exec stream of an agent. Frames pass through unchanged, one per message. Buffering
// is limited in both directions, and closing one side closes the other.

import type { Duplex } from "node:stream";
import { z } from "@hono/zod-openapi";
import type { ServerWebSocket } from "bun";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { Node } from "#core/model/records.ts";
import {
  ACK_HEADER,
  encodeExecError,
  encodeExecFrame,
  EXEC_FRAME,
  type ExecFrame,
  ExecFrameDecoder,
} from "#core/protocol/exec-frames.ts";
import type { Actor, ApiContext } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import type { SocketHandlers } from "../../server/websocket.ts";

/**
 * Limit for input that the agent has not read yet. The session ends if the limit is exceeded. Pasted text stays below
 * the limit, but piped input can exceed it if the command does not read its input.
 */
const MAX_INPUT_BYTES = 16 * 1024 * 1024;
/** A session may always buffer this much input, even if the caller's streams together exceed their limit. */
const GUARANTEED_INPUT_BYTES = 64 * 1024;
/** If more output than this is buffered for the user, the agent's stream is paused until the buffer drains. */
const MAX_OUTPUT_BYTES = 1024 * 1024;
/** Maximum number of arguments of a command. */
const MAX_ARGUMENTS = 1_000;
/** WebSocket close codes: normal closure and internal server error. */
const CLOSE_NORMAL = 1000;
const CLOSE_FAILED = 1011;

export type ExecContext = {
  readonly deps: ApiDependencies;
  readonly actor: Actor;
  readonly c: ApiContext;
  /** The node that runs the task. */
  readonly node: Node | undefined;
  /** Encodes a frame from the agent before it is sent to the user. By default, frames are forwarded unchanged. */
  readonly encodeFrame?: (frame: ExecFrame) => Uint8Array;
};

/**
 * Opens the exec stream, then upgrades the request to a WebSocket. The stream is opened first, so that a failure can
 * still be returned as a plain HTTP error.
 */
export async function bridgeExec(
  { deps, actor, c, node, encodeFrame = ({ type, payload }) => encodeExecFrame(type, payload) }: ExecContext,
  openStream: () => Promise<Duplex>,
): Promise<Response> {
  let stream: Duplex | undefined;
  const tokenInvalidated = Promise.withResolvers<DavitError>();
  const releaseCallbacks = [
    deps.streams.open(actor, { end: tokenInvalidated.resolve, bufferedBytes: () => stream?.writableLength ?? 0 }),
  ];
  const releaseStreamSlots = (): void => releaseCallbacks.forEach((releaseOne) => releaseOne());
  try {
    if (node !== undefined) releaseCallbacks.push(deps.nodeStreamLimits.acquire(actor, node));
    stream = await openStream();
    stream.pause();
    const isOverCallerLimit = (): boolean => deps.streams.isOverBufferLimit(actor);
    if (
      !c.env.upgrade(
        c.req.raw,
        createSocketHandlers({
          stream,
          releaseStreamSlots,
          tokenInvalidated: tokenInvalidated.promise,
          isOverCallerLimit,
          encodeFrame,
          sendsAcks: c.req.header(ACK_HEADER) !== undefined,
        }),
      )
    )
      throw new DavitError("invalid_input", "exec: the connection could not be upgraded to a WebSocket");
  } catch (error) {
    releaseStreamSlots();
    stream?.destroy();
    throw error;
  }
  // The connection is no longer HTTP, so the server ignores this response.
  return new Response(null);
}

type Bridge = {
  readonly stream: Duplex;
  readonly releaseStreamSlots: () => void;
  /** Resolves if the caller's token becomes invalid during the session. */
  readonly tokenInvalidated: Promise<DavitError>;
  /** Whether the caller's streams together exceed their buffer limit. */
  readonly isOverCallerLimit: () => boolean;
  readonly encodeFrame: (frame: ExecFrame) => Uint8Array;
  readonly sendsAcks: boolean;
};

function createSocketHandlers(bridge: Bridge): SocketHandlers {
  const { stream, releaseStreamSlots, tokenInvalidated, isOverCallerLimit, encodeFrame, sendsAcks } = bridge;
  const decoder = new ExecFrameDecoder();
  let isClosed = false;
  let forwardedBytes = 0;
  const acknowledge = (socket: ServerWebSocket<SocketHandlers>, byteCount: number): void => {
    forwardedBytes += byteCount;
    if (sendsAcks && !isClosed) socket.send(encodeExecFrame(EXEC_FRAME.ack, Buffer.from(String(forwardedBytes))));
  };
  const end = (socket: ServerWebSocket<SocketHandlers>, failure?: string): void => {
    if (isClosed) return;
    isClosed = true;
    if (failure !== undefined) socket.send(encodeExecError(failure));
    socket.close(failure === undefined ? CLOSE_NORMAL : CLOSE_FAILED);
    stream.destroy();
  };
  return {
    open: (socket) => {
      acknowledge(socket, 0);
      stream.on("data", (chunk: Buffer) => {
        try {
          for (const frame of decoder.push(chunk)) socket.send(encodeFrame(frame));
        } catch (error) {
          end(socket, reasonOf(error));
        }
        if (socket.getBufferedAmount() > MAX_OUTPUT_BYTES) stream.pause();
      });
      stream.on("end", () => end(socket));
      stream.on("close", () => end(socket));
      stream.on("error", (error) => end(socket, describeStreamError(error)));
      stream.resume();
      void tokenInvalidated.then((reason) => end(socket, reason.message));
    },
    message: (socket, bytes) => {
      if (isClosed) return;
      stream.write(bytes, () => acknowledge(socket, bytes.length));
      const { writableLength: bufferedBytes } = stream;
      if (bufferedBytes > MAX_INPUT_BYTES || (bufferedBytes > GUARANTEED_INPUT_BYTES && isOverCallerLimit()))
        end(socket, "the command does not read its input");
    },
    drain: () => void stream.resume(),
    close: () => {
      isClosed = true;
      releaseStreamSlots();
      stream.destroy();
    },
  };
}

/** A confined token's stream ends with a refusal if its stack loses a grant. */
function describeStreamError(error: Error): string {
  if (!(error instanceof DavitError) || error.code !== "forbidden")
    return `the connection to the node broke: ${error.message}`;
  const settings = error.details.map(({ where, message }) => `${where} ${message}`);
  return settings.length > 1 ? `${error.message}: ${settings.join("; ")}` : error.message;
}

export function requireWebSocket(c: ApiContext): void {
  if (c.req.header("upgrade")?.toLowerCase() !== "websocket")
    throw new DavitError("invalid_input", "this route needs a WebSocket");
}

export function parseArgv(text: string): readonly string[] {
  const value = parseJson(text);
  if (
    Array.isArray(value) &&
    value.length > 0 &&
    value.length <= MAX_ARGUMENTS &&
    value.every((item) => typeof item === "string")
  )
    return value;
  throw new DavitError("invalid_input", `exec: argv must be a JSON list of 1 to ${MAX_ARGUMENTS} strings`);
}

export function parseEnv(text: string): Readonly<Record<string, string>> {
  const result = z.record(z.string().regex(/^[^=\0]+$/), z.string()).safeParse(parseJson(text));
  if (result.success) return result.data;
  throw new DavitError("invalid_input", "exec: env must be a JSON object that maps variable names to strings");
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
