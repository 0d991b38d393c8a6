// Adapts the WebSocket API of Bun.serve, which has one set of callbacks per server, so that each connection can have
// its own handlers.

import type { ServerWebSocket } from "bun";

/** The handlers of one WebSocket connection. */
export type SocketHandlers = {
  readonly open: (socket: ServerWebSocket<SocketHandlers>) => void;
  readonly message: (socket: ServerWebSocket<SocketHandlers>, bytes: Uint8Array) => void;
  /** Called when the send buffer has drained. */
  readonly drain: (socket: ServerWebSocket<SocketHandlers>) => void;
  readonly close: () => void;
};

/** Maximum message size. One message holds one exec frame: a keystroke, or at most one chunk of piped input. */
const MAX_MESSAGE_BYTES = 1024 * 1024;
/** Idle timeout of a connection. Pings keep the connection of an idle terminal from timing out. */
const IDLE_TIMEOUT_S = 120;

/** The `websocket` option of Bun.serve. It forwards each callback to the connection's handlers. */
export const webSocketHandler = {
  maxPayloadLength: MAX_MESSAGE_BYTES,
  idleTimeout: IDLE_TIMEOUT_S,
  sendPings: true,
  open: (socket: ServerWebSocket<SocketHandlers>) => socket.data.open(socket),
  message: (socket: ServerWebSocket<SocketHandlers>, message: string | Uint8Array) =>
    socket.data.message(socket, typeof message === "string" ? new TextEncoder().encode(message) : message),
  drain: (socket: ServerWebSocket<SocketHandlers>) => socket.data.drain(socket),
  close: (socket: ServerWebSocket<SocketHandlers>) => socket.data.close(),
};
