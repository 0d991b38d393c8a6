// Passes the dashboard's connections from the node's ingress proxy to the coordinator. The proxy connects to a Unix
// socket, which exists only while the coordinator keeps a tunnel open. The coordinator trusts the client address in
// the requests, so only root and the proxy may use the socket.

import type { Duplex } from "node:stream";
import { DavitError } from "#core/base/errors.ts";
import type { IngressController } from "../network/ingress/ingress-controller.ts";
import { SocketTunnel } from "./socket-tunnel.ts";

export type DashboardTunnelInput = {
  readonly socketPath: string;
  readonly proxyGroupId: () => number | undefined;
  readonly ingress: Pick<IngressController, "servesDashboard" | "reportedProblem">;
};

export class DashboardTunnel {
  readonly #input: DashboardTunnelInput;
  readonly #tunnel: SocketTunnel;

  constructor(input: DashboardTunnelInput) {
    this.#input = input;
    this.#tunnel = new SocketTunnel(input.socketPath);
  }

  /**
   * Runs until the stream closes or a new tunnel replaces it. Throws `conflict` before the HTTP upgrade if the
   * proxy does not serve the host, so an open tunnel tells the coordinator that the dashboard works on this node.
   */
  async serve(host: string, stream: Duplex): Promise<void> {
    const { proxyGroupId, ingress } = this.#input;
    if (!(await ingress.servesDashboard(host)))
      throw new DavitError("conflict", ingress.reportedProblem ?? "the ingress has not applied the route yet");
    await this.#tunnel.serve(stream, proxyGroupId());
  }
}
