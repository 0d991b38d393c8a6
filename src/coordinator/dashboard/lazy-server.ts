// Starts the dashboard's server on first use. A coordinator without the dashboard never loads the server's code.

import type { TunnelSocket } from "#core/protocol/tunnel.ts";
import type { DashboardServer, DashboardServerInput } from "./server.ts";

export class LazyDashboardServer {
  readonly #input: () => DashboardServerInput;
  #server: DashboardServer | undefined;

  constructor(input: () => DashboardServerInput) {
    this.#input = input;
  }

  /** Returns a function that opens a connection to the server. Calls must not overlap. */
  async start(): Promise<() => TunnelSocket> {
    this.#server ??= await (await import("./server.ts")).startDashboardServer(this.#input());
    return this.#server.connect;
  }

  async stop(): Promise<void> {
    await this.#server?.stop();
  }
}
