// Finds the new address of a lost node (a node whose heartbeats have stopped). WireGuard records the source address of
// each peer's last packet, so the other nodes know the new address. The controller asks those nodes for the address,
// and checks that the lost node's SSH server answers there. It then suggests the command that updates the node. The
// controller does not change the address itself, because the new address may be temporary.

import { isIPv4 } from "node:net";
import type { NodeId } from "#core/base/ids.ts";
import { isEdgeNode } from "#core/facts/nodes/sites.ts";
import type { Node } from "#core/model/records.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { formatAddress } from "#ssh/base/target.ts";
import { Controller, type ControllerContext } from "../controllers/controller.ts";
import type { AccessLinks } from "./node-access.ts";

/**
 * Time between checks. Peers learn a new address from the node's next packet. WireGuard's keep-alive sends a packet at
 * least every 25 s.
 */
const CHECK_INTERVAL_MS = 5_000;
/** Each check of a found address is a login, and must leave most of the host's rate limit to the session. */
const RECHECK_INTERVAL_MS = 20_000;
const QUERY_TIMEOUT_MS = 5_000;

type NodeAccess = { readonly shell: (node: Node) => HostCommands; readonly links: Pick<AccessLinks, "readHostKeys"> };

export class AddressChangeController extends Controller {
  readonly #nodeAccess: NodeAccess;
  /** The new IP address of each lost node for which one was found. */
  #newHosts: ReadonlyMap<NodeId, string> = new Map();
  #queryCount = 0;

  constructor(context: ControllerContext, nodeAccess: NodeAccess) {
    super(context, { name: "address changes", firstRunAfterMs: CHECK_INTERVAL_MS });
    this.#nodeAccess = nodeAccess;
  }

  /** Returns the node's new address and the command that sets it, or undefined if none is known. */
  adviceFor({ id, name, address }: Node): { readonly message: string; readonly address: string } | undefined {
    const host = this.#newHosts.get(id);
    if (host === undefined || host === address.host) return undefined;
    const newAddress = formatAddress({ ...address, host });
    const message = `${name} now sends its packets from ${host}. To use this address, run \`davit node update ${name} --address ${newAddress}\``;
    return { message, address: newAddress };
  }

  protected async reconcile(): Promise<number> {
    const { state, presence } = this.context.worldOf(this.context.queue.state);
    // Gateways follow the address of an edge node by themselves.
    const nodes = [...state.node.values()].filter((node) => !isEdgeNode(node));
    const lostNodes = nodes.filter(({ id }) => presence.get(id) === "lost" || presence.get(id) === "silent");
    const readyNodes = nodes.filter(({ id }) => presence.get(id) === "ready");
    // Each run asks a different node, because not every node may receive the lost node's packets.
    const peer = lostNodes.length === 0 ? undefined : readyNodes[this.#queryCount++ % readyNodes.length];
    const endpoints = peer === undefined ? new Map<string, string>() : await this.#readEndpoints(peer);
    const newHosts = new Map<NodeId, string>();
    for (const node of lostNodes) {
      const seenHost = endpoints.get(state.nodeStatus.get(node.id)?.meshKey ?? "");
      const isMissingOrUnchanged = [undefined, node.address.host, node.meshEndpoint?.host].includes(seenHost);
      const host = isMissingOrUnchanged ? this.#newHosts.get(node.id) : seenHost;
      if (host !== undefined && (await this.#isSshReachableAt(node, host))) newHosts.set(node.id, host);
    }
    this.#newHosts = newHosts;
    return newHosts.size === 0 ? CHECK_INTERVAL_MS : RECHECK_INTERVAL_MS;
  }

  /**
   * Returns the last source address of each peer, keyed by the peer's WireGuard key. Empty if the query fails, for
   * example in a cluster without WireGuard.
   */
  async #readEndpoints(peer: Node): Promise<ReadonlyMap<string, string>> {
    const result = await this.#nodeAccess
      .shell(peer)
      .exec(["wg", "show", "davit-wg", "endpoints"], { root: true, timeoutMs: QUERY_TIMEOUT_MS })
      .catch(() => undefined);
    const pairs = (result?.stdout ?? "").split("\n").map((line) => line.split(/[\t:]/));
    return new Map(pairs.flatMap(([key = "", host = ""]) => (isIPv4(host) ? [[key, host] as const] : [])));
  }

  #isSshReachableAt(node: Node, host: string): Promise<boolean> {
    return this.#nodeAccess.links.readHostKeys({ ...node, address: { ...node.address, host } }).then(
      () => true,
      () => false,
    );
  }
}
