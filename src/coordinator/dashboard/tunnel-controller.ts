// Keeps one tunnel open to each node while the dashboard is enabled. A node's ingress passes the dashboard's requests
// to the node's agent, and the tunnel carries the requests to the coordinator over SSH. So the coordinator needs no
// open port, and need not be a node.

import type { DashboardView } from "#contract/access/dashboard.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import { dashboardOf } from "#core/facts/access/dashboard.ts";
import { mainSiteNodes } from "#core/facts/nodes/sites.ts";
import { certificateName } from "#core/model/network/ingress.ts";
import { INGRESS_LABEL, ingressChoiceOf } from "#core/model/nodes/ingress-label.ts";
import type { Node } from "#core/model/records.ts";
import { Tunnel, type TunnelSocket } from "#core/protocol/tunnel.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { Retry } from "../controllers/work-queue.ts";
import type { LazyDashboardServer } from "./lazy-server.ts";

/** The delay before a tunnel that has ended is opened again. */
const REOPEN_DELAY_MS = 1_000;

export type DashboardNodeStatus = Omit<DashboardView["nodes"][number], "name">;

export type DashboardTunnelControllerInput = {
  /** Rejects until the node's ingress serves the host name. */
  readonly agents: { dashboardTunnel(node: Node, host: string): Promise<TunnelSocket> };
  readonly server: Pick<LazyDashboardServer, "start">;
};

export class DashboardTunnelController extends Controller {
  readonly #input: DashboardTunnelControllerInput;
  readonly #tunnels = new Map<NodeId, { readonly host: string; readonly tunnel: Tunnel }>();
  readonly #failures = new Map<NodeId, DashboardNodeStatus>();

  constructor(context: ControllerContext, input: DashboardTunnelControllerInput) {
    super(context, { name: "dashboard", wakeOn: "any change" });
    this.#input = input;
  }

  statusOf(id: NodeId): DashboardNodeStatus {
    if (ingressChoiceOf(this.context.queue.state.node.get(id)) === "off")
      return { state: "unavailable", reason: `it has the label ${INGRESS_LABEL}=off` };
    if (!this.#isReady(id)) return { state: "unavailable", reason: "the node is not connected" };
    const host = this.#hostToServe();
    if (host === undefined) return { state: "pending", reason: "there is no certificate yet" };
    if (this.#tunnels.get(id)?.host === host) return { state: "serving" };
    return this.#failures.get(id) ?? { state: "pending", reason: "the coordinator is connecting to it" };
  }

  override stop(): void {
    super.stop();
    for (const { tunnel } of this.#tunnels.values()) tunnel.close();
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const host = this.#hostToServe();
    for (const [id, entry] of this.#tunnels) if (entry.host !== host || !this.#isReady(id)) entry.tunnel.close();
    for (const id of this.#failures.keys()) if (host === undefined || !this.#isReady(id)) this.#failures.delete(id);
    if (host === undefined) return undefined;
    const connect = await this.#input.server.start();
    const { state } = this.context.queue;
    // Edge nodes do not get the dashboard's private key.
    for (const node of mainSiteNodes(state)) {
      if (!this.#isReady(node.id) || this.#tunnels.has(node.id)) continue;
      // The key includes the version, so that an upgraded agent does not wait for the backoff of the old one.
      const key = `${node.id} ${host} ${state.nodeStatus.get(node.id)?.agentVersion ?? ""}`;
      this.jobs.run(key, () => this.#open(node, host, connect));
    }
    return undefined;
  }

  /** Returns undefined while the dashboard is disabled or has no certificate yet. */
  #hostToServe(): string | undefined {
    const { state } = this.context.queue;
    const settings = dashboardOf(state);
    const certificate = settings === undefined ? undefined : state.certificate.get(certificateName(settings) ?? "");
    return certificate?.encryptedPem === undefined ? undefined : settings?.host;
  }

  #isReady(id: NodeId): boolean {
    const { state, presence } = this.context.worldOf(this.context.queue.state);
    return state.node.has(id) && presence.get(id) === "ready" && ingressChoiceOf(state.node.get(id)) !== "off";
  }

  async #open(node: Node, host: string, connect: () => TunnelSocket): Promise<Retry | undefined> {
    try {
      const tunnel = new Tunnel(await this.#input.agents.dashboardTunnel(node, host), connect);
      this.#failures.delete(node.id);
      if (this.isStopped || this.#tunnels.has(node.id)) tunnel.close();
      else void this.#track(node.id, host, tunnel);
      return undefined;
    } catch (error) {
      const reason = reasonOf(error);
      this.#failures.set(node.id, { state: "pending", reason });
      return { reason };
    }
  }

  async #track(id: NodeId, host: string, tunnel: Tunnel): Promise<void> {
    this.#tunnels.set(id, { host, tunnel });
    await tunnel.closed;
    this.#tunnels.delete(id);
    if (!this.isStopped) this.context.clock.after(REOPEN_DELAY_MS, () => this.wake());
  }
}
