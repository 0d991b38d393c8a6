// Defines the types of the request context: the caller, and the transport on which the request arrived.

import type { Context } from "hono";
import type { TokenId } from "#core/base/ids.ts";
import type { SocketHandlers } from "./websocket.ts";

/** The caller of a request: the owner of the Unix socket, or a token. */
export type Actor = {
  /**
   * Identifies the caller in limits and caches; "anybody" is an anonymous caller. Never use `name` for this: a token's
   * name can be reused, and it can be "socket".
   */
  readonly id: TokenId | "socket" | "anybody";
  /** The name in the audit log: "socket", or the token's name. */
  readonly name: string;
  /** Who uses the socket, as their client says. */
  readonly person?: string | undefined;
  /** What the request wants if it needs a backup first: none, or a refusal while that runs. By default it waits. */
  readonly backup?: "skip" | "report" | undefined;
  readonly hasFollowedBackup?: boolean;
  /** The IDs of the dangers to which the request agrees. */
  readonly consent?: readonly string[] | undefined;
  readonly scopes: readonly string[];
};

/** The transport on which the request arrived. */
export type Transport = "socket" | "tcp";

export type ApiEnv = {
  readonly Bindings: {
    readonly transport: Transport;
    /** Upgrades the request to a WebSocket. Returns false if it is not a WebSocket request. */
    readonly upgrade: (request: Request, handlers: SocketHandlers) => boolean;
  };
  readonly Variables: { actor: Actor };
};

export type ApiContext = Context<ApiEnv>;
