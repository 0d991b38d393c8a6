// Plans the rules that protect a node from the edge nodes of other sites, which may be stolen. Such a node may open
// connections only from its tasks, under the usual network rules, and to the port for measurements. WireGuard ensures
// that its packets have its own source addresses, also through the relay. Pure.

import type { MeshNode, ServiceRoutes } from "#core/model/network/routes.ts";
import { TUNNEL_PORT } from "#core/model/records.ts";
import type { NetworkView } from "#ports/node-network.ts";
import { PUBLISHED_MARK, VXLAN_LINK, WIREGUARD_LINK, ECHO_PORT } from "../base/mesh-names.ts";
import { EDGE_TUNNEL_MARK } from "./names.ts";
import { hex, type NodeAddresses } from "./rule-inputs.ts";

/** Rules for the start of other chains. All are empty in a cluster without edge nodes. */
export type SiteRules = {
  /** Before connection tracking. */
  readonly source: readonly string[];
  readonly forward: readonly string[];
  /** For new connections to the host itself. */
  readonly host: readonly string[];
  /** After connection tracking, and before any other rule sets a mark. */
  readonly tunnel: readonly string[];
};

export function planSiteRules(view: NetworkView, { self, pool, untrustedNodes }: NodeAddresses): SiteRules {
  if (untrustedNodes.length === 0) return { source: [], forward: [], host: [], tunnel: [] };
  const fromEdge = `ip saddr { ${untrustedNodes.flatMap((node) => [node.meshAddress, node.subnet]).join(", ")} }`;
  const mark = hex(EDGE_TUNNEL_MARK);
  return {
    source: [
      // WireGuard does not check destinations, so an edge node could address the hosts' own network.
      `iifname "${WIREGUARD_LINK}" ip daddr != ${pool} ${fromEdge} drop`,
      // The packet inside keeps the mark.
      `udp dport ${TUNNEL_PORT} ip daddr ${self.meshAddress} ${fromEdge} meta mark set meta mark | ${mark}`,
    ],
    // Packets in the tunnel can have any source address. An edge node sends only replies to the clients of this
    // node's published ports there, because its own ports do not lead to other sites.
    tunnel: [
      "ct state != { established, related }",
      "ct direction original",
      `ct mark & ${hex(PUBLISHED_MARK)} == 0`,
    ].map((condition) => `iifname "${VXLAN_LINK}" meta mark & ${mark} != 0 ${condition} drop`),
    forward: [
      // The relay leaves the decision to both ends, so that open connections survive a change of the relay.
      ...(self.gateway === undefined ? [] : [`iifname "${WIREGUARD_LINK}" oifname "${WIREGUARD_LINK}" goto passed`]),
      ...view.services.flatMap((service) => activatorRules(view, service, self, untrustedNodes)),
    ],
    host: [
      `${fromEdge} ip daddr ${self.meshAddress} udp dport { ${TUNNEL_PORT}, ${ECHO_PORT} } accept`,
      `${fromEdge} ip daddr ${self.meshAddress} tcp dport ${ECHO_PORT} accept`,
      `${fromEdge} goto refused`,
    ],
  };
}

/**
 * An agent passes on the connections that woke a sleeping service from its node's own address. An edge node may do so
 * for the ports that one of its tasks may call.
 */
function activatorRules(
  view: NetworkView,
  service: ServiceRoutes,
  self: MeshNode,
  untrustedNodes: readonly MeshNode[],
): readonly string[] {
  const { waking = [], policy, networks, endpoints } = service;
  const addresses = endpoints.filter(({ nodeId }) => nodeId === self.nodeId).map(({ address }) => address);
  if (waking.length === 0 || addresses.length === 0) return [];
  const ownNetworks = new Set(networks.map(({ network }) => network));
  const neighbours = view.services.filter((other) => other.networks.some(({ network }) => ownNetworks.has(network)));
  return waking.flatMap((port) => {
    const callers = neighbours.filter(
      ({ serviceId }) =>
        policy?.some(
          (rule) => rule.from === serviceId && rule.ports.some((each) => each.protocol === "tcp" && each.port === port),
        ) ?? true,
    );
    const callerNodeIds = new Set(callers.flatMap((caller) => caller.endpoints.map(({ nodeId }) => nodeId)));
    const sources = untrustedNodes.filter(({ nodeId }) => callerNodeIds.has(nodeId)).map((node) => node.meshAddress);
    if (sources.length === 0) return [];
    return [`ip saddr { ${sources.join(", ")} } ip daddr { ${addresses.join(", ")} } tcp dport ${port} goto passed`];
  });
}
