// Defines the interface names, routing tables and packet marks of the mesh, the network that connects the nodes. They
// are chosen to avoid conflicts with other software.

/** The WireGuard interface, shared by all peers. */
export const WIREGUARD_LINK = "davit-wg";
/**
 * The VXLAN interface to all peers. It runs inside WireGuard, or directly on the hosts' network if encryption is off.
 */
export const VXLAN_LINK = "davit-vx";
export const VXLAN_ID = 7373;
/**
 * The routing table for connections that entered this node through a published port. Each peer has a table too. If a
 * connection entered the cluster at the peer with node number J, its replies use table `FIRST_ROUTING_TABLE + J`.
 */
export const FIRST_ROUTING_TABLE = 7300;
/**
 * davit uses the routing rule priorities 7300 to 7559: first for the tunnel's outer packets, then for published ports,
 * then one per peer.
 */
export const FIRST_RULE_PRIORITY = 7300;
export const LAST_RULE_PRIORITY = 7559;
/** Marks packets that entered this node through a published port. */
export const PUBLISHED_MARK = 0x10000;
/** Packets of a connection that entered at node number J have the mark PEER_MARK_BASE + J, within PEER_MASK. */
export const PEER_MARK_BASE = 0x100;
export const PEER_MASK = 0x1ff;
/** The protocol number that identifies the mesh's routes. */
export const ROUTE_PROTOCOL = 73;
/** The mesh's own nftables table. */
export const MESH_NFT_TABLE = "davit_mesh";

/** UDP and TCP port on each node's mesh address. */
export const ECHO_PORT = 7_374;

/** Returns the MAC address of a node's tunnel interface. */
export function tunnelMacAddress(nodeNumber: number): string {
  return `02:64:76:00:00:${nodeNumber.toString(16).padStart(2, "0")}`;
}

/**
 * The folder for davit's WireGuard configuration. It is a subfolder, so that wg-quick does not treat the file as its
 * own.
 */
export const WIREGUARD_DIR = "/etc/wireguard/davit";
