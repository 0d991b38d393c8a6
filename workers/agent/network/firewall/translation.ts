// Plans the nftables chains that do NAT and set marks. The chains send connections for service addresses and published
// ports to an endpoint (one task of the service). The node that accepted a connection is called its entry node. The
// marks route replies back through the entry node, so that the container still sees the client's address. If replies
// have no other way back, the source address is changed to the node's address. Has no side effects.

import { BRIDGE } from "../../plan/base/types.ts";
import { WIREGUARD_LINK, PEER_MASK, PUBLISHED_MARK, VXLAN_LINK, tunnelMacAddress } from "../base/mesh-names.ts";
import { hex, CLUSTER_LINKS, type NodeAddresses } from "./rule-inputs.ts";
import type { Chain } from "./ruleset.ts";
import { PUBLISHED_PORT_RULES, SERVICE_ADDRESS_RULE } from "./service-chains.ts";
import type { SiteRules } from "./site-rules.ts";

/** Matches connections that entered the cluster through a published port of this node. */
const MATCH_ENTERED_HERE = `ct mark & ${hex(PUBLISHED_MARK)} != 0`;

/**
 * Returns the base chains in the order in which a packet passes them. Two chains record a connection's entry node:
 * `part_entries` as a conntrack zone, and `mark_entries` as a mark. `enter` does destination NAT for incoming
 * connections, and `enter_here` does it for connections that the host itself opens. `mark_published` marks the packets
 * that clients send to a published port of this node. `leave` does source NAT.
 */
export function natChains(addresses: NodeAddresses, siteRules: SiteRules): readonly (readonly [string, Chain])[] {
  const { pool } = addresses;
  const matchHostAddress = `ip daddr != ${pool} fib daddr type local`;
  const publishedRules = PUBLISHED_PORT_RULES.map((rule) => `${matchHostAddress} ${rule}`);
  /**
   * Matches packets that entered the cluster on another node. Without encryption the tunnel also carries traffic
   * between containers, which must not match.
   */
  const matchFromTunnel = `iifname "${VXLAN_LINK}"${addresses.isEncrypted ? "" : ` ip saddr != ${pool}`}`;
  const peerMark = `ct mark & ${hex(PEER_MASK)}`;
  const zones = addresses.peerNumbers.map((nodeNumber) => `${tunnelMacAddress(nodeNumber)} : ${nodeNumber}`);
  return [
    ...(zones.length === 0 ? [] : [["part_entries", entryZonesChain(matchFromTunnel, zones)] as const]),
    [
      "mark_entries",
      {
        hook: "type filter hook prerouting priority mangle; policy accept;",
        rules: [
          ...siteRules.tunnel,
          `${matchFromTunnel} ct state new ct mark set ether saddr map @entries`,
          // The reverse path filter needs this mark: see plan-mesh.ts.
          ...(addresses.isIpv6Node ? [`${matchFromTunnel} ${peerMark} != 0 meta mark set ${peerMark}`] : []),
          `iifname "${BRIDGE}" ct direction reply ${peerMark} != 0 meta mark set ${peerMark}`,
        ],
      },
    ],
    [
      "enter",
      {
        hook: "type nat hook prerouting priority dstnat - 5; policy accept;",
        rules: [`iifname "${BRIDGE}" ${SERVICE_ADDRESS_RULE}`, ...publishedRules],
      },
    ],
    [
      "mark_published",
      {
        hook: "type filter hook prerouting priority dstnat + 10; policy accept;",
        rules: [`ct direction original ${MATCH_ENTERED_HERE} meta mark set ${hex(PUBLISHED_MARK)}`],
      },
    ],
    [
      "enter_here",
      { hook: "type nat hook output priority -105; policy accept;", rules: [SERVICE_ADDRESS_RULE, ...publishedRules] },
    ],
    [
      "leave",
      { hook: "type nat hook postrouting priority srcnat - 5; policy accept;", rules: sourceNatRules(addresses) },
    ],
  ];
}

/**
 * Returns a chain that gives each entry node its own conntrack zone. A client can use the same source port for
 * connections to two nodes. If both connections are forwarded to the same container, they look identical on that
 * container's node. The zones keep them apart. Replies have no zone and would still collide, so the kernel changes the
 * source port of the later connection.
 */
function entryZonesChain(matchFromTunnel: string, zones: readonly string[]): Chain {
  return {
    hook: "type filter hook prerouting priority raw; policy accept;",
    rules: [`${matchFromTunnel} ct original zone set ether saddr map { ${zones.join(", ")} }`],
  };
}

/**
 * Returns the source NAT rules. They rewrite the source address in these cases:
 * - A container is load-balanced to itself (the set `own`).
 * - The source is a loopback address.
 * - A node connects to another node's published port, and would get its own address back through the tunnel.
 * - A host program uses an address that the mesh (the network between the nodes) does not route.
 * - A container sends traffic out of the cluster.
 */
function sourceNatRules({ pool, subnet, self, isEncrypted }: NodeAddresses): readonly string[] {
  const snatToMeshAddress = `snat to ${self.meshAddress}`;
  return [
    "ip saddr . ip daddr @own masquerade",
    `oifname "${BRIDGE}" ip saddr 127.0.0.0/8 masquerade`,
    ...(isEncrypted ? [] : [`oifname "${VXLAN_LINK}" ${MATCH_ENTERED_HERE} ip saddr ${pool} ${snatToMeshAddress}`]),
    `oifname "${VXLAN_LINK}" ip saddr @underlay ${snatToMeshAddress}`,
    `oifname { "${WIREGUARD_LINK}", "${VXLAN_LINK}" } ip saddr != ${pool} fib saddr type local ${snatToMeshAddress}`,
    `ip saddr ${subnet} ip daddr != ${pool} oifname != ${CLUSTER_LINKS} masquerade`,
  ];
}
