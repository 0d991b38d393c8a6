// Passes the connections to a Unix socket on this node to the coordinator, over one stream. The socket exists only
// while the coordinator keeps that stream open. A new stream replaces the previous one.

import { once } from "node:events";
import { rmSync } from "node:fs";
import { createServer } from "node:net";
import type { Duplex } from "node:stream";
import { UPGRADE_RESPONSE } from "#core/protocol/agent-api.ts";
import { Tunnel } from "#core/protocol/tunnel.ts";
import { grantGroupAccess } from "../session/control-server.ts";

export class SocketTunnel {
  readonly #socketPath: string;
  #closeCurrentTunnel: () => void = () => {};

  constructor(socketPath: string) {
    this.#socketPath = socketPath;
  }

  /** Completes the HTTP upgrade, and runs until the stream closes. Only root and the group may use the socket. */
  async serve(stream: Duplex, groupId: number | undefined): Promise<void> {
    if (stream.destroyed) return;
    this.#closeCurrentTunnel();
    rmSync(this.#socketPath, { force: true });
    const server = createServer().listen(this.#socketPath);
    const closeServer = (): void => {
      if (server.listening) server.close();
    };
    try {
      await once(server, "listening");
      grantGroupAccess(this.#socketPath, groupId);
      stream.write(UPGRADE_RESPONSE);
      const tunnel = new Tunnel(stream);
      server.on("connection", (socket) => tunnel.forward(socket)).on("error", () => tunnel.close());
      // Closing the server deletes the socket file, so this server must close before the next one creates the file.
      this.#closeCurrentTunnel = () => (closeServer(), tunnel.close());
      await tunnel.closed;
    } finally {
      closeServer();
    }
  }
}
