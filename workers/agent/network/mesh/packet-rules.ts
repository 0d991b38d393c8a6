// Renders the nftables table of the mesh (the network between nodes), which is separate from the firewall's table. The
// mesh's table accepts tunnel packets only from other nodes, and clamps the TCP segment size to the mesh's MTU. Pure.

import type { MeshRoutes } from "#core/model/network/routes.ts";
import { TUNNEL_PORT } from "#core/model/records.ts";
import { WIREGUARD_LINK, MESH_NFT_TABLE, VXLAN_LINK } from "../base/mesh-names.ts";
import type { Underlay } from "./plan-mesh.ts";

/**
 * Returns input for `nft -f` that replaces the whole table atomically. `underlay.endpoints` has the peers' addresses in
 * the host network that carries the mesh.
 */
export function renderPacketRules(mesh: MeshRoutes, nodeId: string, underlay: Underlay): string {
  const peerAddresses = mesh.nodes.flatMap((node) =>
    node.nodeId === nodeId ? [] : [underlay.endpoints.get(node.nodeId) ?? []].flat(),
  );
  const matchNonPeers =
    mesh.encryption === "wireguard"
      ? `iifname != "${WIREGUARD_LINK}"`
      : peerAddresses.length === 0
        ? ""
        : `ip saddr != { ${[...new Set(peerAddresses)].toSorted().join(", ")} }`;
  const isGateway = mesh.nodes.some((node) => node.nodeId === nodeId && node.gateway !== undefined);
  // A relay sends packets back out of the interface that they came from, so the kernel would send redirects.
  const redirectGuard = `  chain no_redirects {
    type filter hook output priority filter; policy accept;
    oifname "${WIREGUARD_LINK}" icmp type redirect drop
  }
`;
  return `table ip ${MESH_NFT_TABLE}
delete table ip ${MESH_NFT_TABLE}
table ip ${MESH_NFT_TABLE} {
  chain tunnel_guard {
    type filter hook prerouting priority -310; policy accept;
    udp dport ${TUNNEL_PORT} fib daddr type local ${matchNonPeers}${matchNonPeers === "" ? "" : " "}drop
  }
  chain segment_size {
    type filter hook forward priority mangle; policy accept;
    oifname { "${WIREGUARD_LINK}", "${VXLAN_LINK}" } tcp flags syn / syn,rst tcp option maxseg size set rt mtu
    iifname { "${WIREGUARD_LINK}", "${VXLAN_LINK}" } tcp flags syn / syn,rst tcp option maxseg size set rt mtu
  }
${isGateway ? redirectGuard : ""}}
`;
}
