// Plans a node's complete nftables table from its network view. It combines load balancing (service-chains.ts), NAT and
// marks (translation.ts), network membership (membership.ts) and the filter chains (isolation-rules.ts). Pure.

import { bindablePorts, isAnyAddress } from "#core/model/network/published-port.ts";
import type { NetworkView } from "#ports/node-network.ts";
import { PEER_MARK_BASE, tunnelMacAddress } from "../base/mesh-names.ts";
import { verdictChains, isolationChains } from "./isolation-rules.ts";
import { planNetworkAccess } from "./membership.ts";
import { FIREWALL_TABLE } from "./names.ts";
import { relayChains } from "./relay-chains.ts";
import { setElements, hex, type HostNetworkInfo, type NodeAddresses, nodeAddresses } from "./rule-inputs.ts";
import type { NamedSet, Ruleset } from "./ruleset.ts";
import { planServiceChains } from "./service-chains.ts";
import { planSiteRules } from "./site-rules.ts";
import { natChains } from "./translation.ts";

/** Throws `unavailable` if this node is not yet listed in the mesh (the network between the nodes). */
export function planFirewall(view: NetworkView, hostInfo: HostNetworkInfo): Ruleset {
  const addresses = nodeAddresses(view, hostInfo);
  const serviceChains = planServiceChains(view);
  const siteRules = planSiteRules(view, addresses);
  const membership = planNetworkAccess(view, addresses.servicePool);
  return {
    table: FIREWALL_TABLE,
    sets: new Map([...fixedSets(view, addresses, hostInfo), ...serviceChains.sets, ...membership.sets]),
    chains: new Map([
      ...verdictChains(addresses),
      ...serviceChains.chains,
      ...membership.chains,
      ...natChains(addresses, siteRules),
      ...relayChains(view),
      ...isolationChains(addresses, view, siteRules),
    ]),
  };
}

/**
 * Returns the nftables sets that every node has. `underlay` holds the nodes' addresses on the hosts' own network.
 * `entries` maps a peer's tunnel MAC address to a connection mark, which records that a connection entered the cluster
 * at that peer. `own` matches a container that connects to itself. `abandoned` matches the replies to connection
 * attempts whose conntrack entries the agent is deleting.
 */
function fixedSets(
  view: NetworkView,
  addresses: NodeAddresses,
  hostInfo: HostNetworkInfo,
): readonly (readonly [string, NamedSet])[] {
  const peerMarks = addresses.peerNumbers.map(
    (nodeNumber) => [tunnelMacAddress(nodeNumber), hex(PEER_MARK_BASE + nodeNumber)] as const,
  );
  const hairpinPairs = ownAddresses(view).map((address) => `${address} . ${address}`);
  const hostPorts = bindablePorts(view.tasks.flatMap((task) => task.hostPorts));
  const onAllAddresses = hostPorts.filter((port) => isAnyAddress(port.hostIp));
  const onOneAddress = hostPorts.filter((port) => !onAllAddresses.includes(port));
  return [
    ["nodes", { type: "ipv4_addr", elements: setElements(addresses.meshAndGatewayAddresses) }],
    ["gateways", { type: "ipv4_addr", elements: setElements(addresses.gateways) }],
    ["underlay", { type: "ipv4_addr", elements: setElements(addresses.underlay) }],
    ["entries", { type: "ether_addr : mark", elements: new Map(peerMarks) }],
    ["own", { type: "ipv4_addr . ipv4_addr", elements: setElements(hairpinPairs.toSorted()) }],
    [
      "abandoned",
      {
        type: "ipv4_addr . inet_service . ipv4_addr . inet_service",
        elements: setElements((hostInfo.connectionsBeingDeleted ?? []).map((tuple) => tuple.join(" . "))),
      },
    ],
    [
      "host_ports",
      {
        type: "inet_proto . inet_service",
        elements: setElements(onAllAddresses.map((port) => `${port.protocol} . ${port.published}`).toSorted()),
      },
    ],
    [
      "host_ports_at",
      {
        type: "ipv4_addr . inet_proto . inet_service",
        elements: setElements(
          onOneAddress.map((port) => `${port.hostIp} . ${port.protocol} . ${port.published}`).toSorted(),
        ),
      },
    ],
  ];
}

/**
 * Returns the addresses of this node's containers, some of them twice. The routes name a new task before its assignment
 * arrives, so the assignment needs no second load of rules, for which the task would have to wait.
 */
function ownAddresses({ node, services, tasks }: NetworkView): readonly string[] {
  const routed = services.flatMap(({ endpoints }) => endpoints.filter(({ nodeId }) => nodeId === node.nodeId));
  const assigned = tasks.filter((task) => task.container.networkMode === undefined);
  return [...routed, ...assigned].map(({ address }) => address);
}
