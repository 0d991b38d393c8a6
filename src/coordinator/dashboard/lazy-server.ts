// Starts the dashboard's server when it is first needed, so that a coordinator without the dashboard never loads it.

import type { TunnelSocket } from "../../core/protocol/tunnel.ts";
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
