// Passes the dashboard's connections from the node's ingress proxy to the coordinator. The proxy connects to a Unix
// socket, which exists only while the coordinator keeps a tunnel open. The coordinator trusts the client address in
// the requests, so only root and the proxy may use the socket.

import { once } from "node:events";
import { rmSync } from "node:fs";
import { createServer } from "node:net";
import type { Duplex } from "node:stream";
import { DavitError } from "../../../src/core/model/errors.ts";
import { Tunnel } from "../../../src/core/protocol/tunnel.ts";
import type { IngressController } from "../network/ingress/ingress-controller.ts";
import { grantGroupAccess } from "../session/control-server.ts";
import { UPGRADE_RESPONSE } from "./exec.ts";

export type DashboardTunnelInput = {
  readonly socketPath: string;
  readonly proxyGroupId: () => number | undefined;
  readonly ingress: Pick<IngressController, "servesDashboard" | "reportedProblem">;
};

export class DashboardTunnel {
  readonly #input: DashboardTunnelInput;
  #closeCurrentTunnel: () => void = () => {};

  constructor(input: DashboardTunnelInput) {
    this.#input = input;
  }

  /**
   * Runs until the stream closes or a new tunnel replaces it. Throws `conflict` before the HTTP upgrade if the
   * proxy does not serve the host, so an open tunnel tells the coordinator that the dashboard works on this node.
   */
  async serve(host: string, stream: Duplex): Promise<void> {
    const { socketPath, proxyGroupId, ingress } = this.#input;
    if (!(await ingress.servesDashboard(host)))
      throw new DavitError("conflict", ingress.reportedProblem ?? "the ingress has not applied the route yet");
    if (stream.destroyed) return;
    this.#closeCurrentTunnel();
    rmSync(socketPath, { force: true });
    const server = createServer().listen(socketPath);
    const closeServer = (): void => void (server.listening && server.close());
    try {
      await once(server, "listening");
      grantGroupAccess(socketPath, proxyGroupId());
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
