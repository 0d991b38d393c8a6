// Plans the kernel state of the mesh: the network that connects a node's containers to those on other nodes. There is
// one WireGuard interface with a peer per node. A VXLAN tunnel inside WireGuard carries the connections that must keep
// the client's address. Routes and routing rules decide whether a packet uses the tunnel or plain WireGuard. With
// encryption off, all traffic uses the tunnel directly on the hosts' network. Nodes of
// different sites are peers only if one of them is a gateway. Pure.

import { isIpv6, parseCidr, renderAddress, withBrackets } from "#core/base/ip-address.ts";
import {
  type MeshPath,
  MTU_BETWEEN_SITES,
  nextHopOf,
  pathBetween,
  WIREGUARD_OVERHEAD_BYTES,
} from "#core/mesh/paths.ts";
import type { MeshNode, MeshRoutes } from "#core/model/network/routes.ts";
import { TUNNEL_PORT } from "#core/model/records.ts";
import {
  FIRST_RULE_PRIORITY,
  FIRST_ROUTING_TABLE,
  WIREGUARD_LINK,
  PEER_MARK_BASE,
  PEER_MASK,
  PUBLISHED_MARK,
  VXLAN_LINK,
  tunnelMacAddress,
} from "../base/mesh-names.ts";

/** Facts about the hosts' own network, on which the mesh runs. */
export type Underlay = {
  /** The smallest MTU of the interfaces that route to the peers. */
  readonly smallestMtu: number;
  /** The address of each node's endpoint, by node id. A peer whose name did not resolve, or without a route, has none. */
  readonly endpoints: ReadonlyMap<string, string>;
  /** The value of net.ipv4.conf.all.rp_filter. The kernel uses the larger of this and the interface's own value. */
  readonly reversePathFilter: number;
  /** The IDs of peers in other sites that answer, although the routes say that they do not. */
  readonly workingLinks?: readonly string[];
};

export type WireguardPeer = {
  readonly publicKey: string;
  readonly path: Exclude<MeshPath["kind"], "relayed">;
  readonly allowedIps: readonly string[];
  /** Such as "192.0.2.7:51820". Absent while unknown; the peer must then start the handshake. */
  readonly endpoint?: string;
};

/**
 * The desired kernel state. Its strings have the same format as those from read-state.ts, so the two can be compared as
 * sets.
 */
export type MeshPlan = {
  readonly wireguard?: {
    readonly port: number;
    readonly mtu: number;
    readonly peers: readonly WireguardPeer[];
  };
  readonly tunnel: { readonly macAddress: string; readonly mtu: number };
  /** Such as "davit-wg 10.210.0.1/32". */
  readonly addresses: readonly string[];
  /** Arguments for `ip route`, with the table last: "10.210.2.0/24 dev davit-wg src 10.210.0.1 table 254". */
  readonly routes: readonly string[];
  /** Arguments for `ip rule`: "pref 7302 fwmark 0x101/0x1ff lookup 7301". */
  readonly rules: readonly string[];
  /** Such as "10.210.0.2 lladdr 02:64:76:00:00:02". */
  readonly neighbours: readonly string[];
  /** The tunnel's forwarding database entries, such as "02:64:76:00:00:02 dst 10.210.0.2". */
  readonly fdbEntries: readonly string[];
  readonly sysctls: Readonly<Record<string, string>>;
};

const VXLAN_OVERHEAD_BYTES = 50;
/** The minimum MTU that IPv6-capable software expects. The bridge's MTU is never set lower. */
const MIN_MTU = 1_280;
const MAIN_ROUTING_TABLE = 254;
/** WireGuard's keep-alive intervals. 0 is none. */
const KEEP_ALIVE_SECONDS: Readonly<Record<WireguardPeer["path"], number>> = {
  // Half the shortest UDP timeout that is common in routers. With a keep-alive, a new interface also starts a handshake
  // immediately. Otherwise peers would use their old session keys for another 15 seconds.
  site: 25,
  // The next packet tells the gateway a new address. TCP's backoff can double the wait, and a packet can be lost.
  toGateway: 10,
  // The edge node's packets keep its router's mapping open, and its link may be metered.
  toEdgeNode: 0,
};

/**
 * Returns the MTU of the bridge and its containers. It always allows for WireGuard's overhead, so switching encryption
 * on or off needs no new bridge.
 */
export function bridgeMtu(smallestMtu: number): number {
  return Math.max(MIN_MTU, smallestMtu - WIREGUARD_OVERHEAD_BYTES);
}

/** Plans the mesh for a node. Returns undefined if the mesh does not list the node yet. */
export function planMesh(mesh: MeshRoutes, nodeId: string, underlay: Underlay): MeshPlan | undefined {
  const self = mesh.nodes.find((node) => node.nodeId === nodeId);
  if (self === undefined) return undefined;
  const peers = mesh.nodes.filter((node) => node.nodeId !== nodeId).toSorted((a, b) => a.number - b.number);
  const isEncrypted = mesh.encryption === "wireguard";
  const mtu = bridgeMtu(underlay.smallestMtu);
  const reachablePeers = isEncrypted ? peers : peers.filter((peer) => underlay.endpoints.has(peer.nodeId));
  // A host that has only IPv6 has no route to IPv4 clients, so the reverse path filter would drop their packets from the
  // tunnel. There, the filter looks in the table of the node at which the client entered, by the packet's mark. An
  // earlier rule keeps the same mark from sending the packet back.
  const isIpv6Node = isIpv6(underlay.endpoints.get(nodeId) ?? "");
  const tunnelDestination = (peer: MeshNode): string =>
    isEncrypted ? peer.meshAddress : (underlay.endpoints.get(peer.nodeId) ?? "");
  return {
    ...(isEncrypted ? { wireguard: planWireguard(mesh, self, peers, underlay) } : {}),
    tunnel: {
      macAddress: tunnelMacAddress(self.number),
      mtu: isEncrypted ? mtu - VXLAN_OVERHEAD_BYTES : underlay.smallestMtu - VXLAN_OVERHEAD_BYTES,
    },
    // The address is set on both interfaces, because the kernel deletes the routes of an interface that loses its last
    // address.
    addresses: [...(isEncrypted ? [WIREGUARD_LINK] : []), VXLAN_LINK].map((link) => `${link} ${self.meshAddress}/32`),
    routes: reachablePeers.flatMap((peer) => routesTo(peer, self, isEncrypted)),
    rules: [
      ...(isIpv6Node ? [`pref ${FIRST_RULE_PRIORITY} to ${self.subnet} lookup main`] : []),
      ...planRules(mesh, reachablePeers, tunnelDestination),
    ],
    neighbours: reachablePeers.map((peer) => `${peer.meshAddress} lladdr ${tunnelMacAddress(peer.number)}`),
    fdbEntries: reachablePeers.map((peer) => `${tunnelMacAddress(peer.number)} dst ${tunnelDestination(peer)}`),
    sysctls: {
      ...planSysctls(underlay, isEncrypted),
      ...(isIpv6Node ? { [`net/ipv4/conf/${VXLAN_LINK}/src_valid_mark`]: "1" } : {}),
    },
  };
}

function planWireguard(
  mesh: MeshRoutes,
  self: MeshNode,
  others: readonly MeshNode[],
  underlay: Underlay,
): NonNullable<MeshPlan["wireguard"]> {
  const nodesByHop = Map.groupBy(others, (node) => nextHopOf(mesh, self, node, underlay.workingLinks));
  return {
    port: mesh.port,
    mtu: bridgeMtu(underlay.smallestMtu),
    peers: others.flatMap((peer) => {
      const path = pathBetween(mesh, self, peer);
      if (peer.meshKey === undefined || path.kind === "relayed") return [];
      const address = underlay.endpoints.get(peer.nodeId);
      const allowedIps = (nodesByHop.get(peer) ?? []).flatMap((node) => [`${node.meshAddress}/32`, node.subnet]);
      const endpoint =
        address === undefined || path.kind === "toEdgeNode"
          ? {}
          : { endpoint: `${withBrackets(address)}:${path.endpoint.port}` };
      return [{ publicKey: peer.meshKey, path: path.kind, allowedIps, ...endpoint }];
    }),
  };
}

function routesTo(peer: MeshNode, self: MeshNode, isEncrypted: boolean): readonly string[] {
  const viaTunnel = `via ${peer.meshAddress} dev ${VXLAN_LINK}`;
  const mtu = (bytes: number): string => (peer.site === self.site ? "" : ` mtu ${bytes}`);
  const source = `src ${self.meshAddress}${mtu(MTU_BETWEEN_SITES)}`;
  const tunnelMtu = mtu(MTU_BETWEEN_SITES - VXLAN_OVERHEAD_BYTES);
  return [
    `${peer.meshAddress} dev ${isEncrypted ? WIREGUARD_LINK : VXLAN_LINK} ${source} table ${MAIN_ROUTING_TABLE}`,
    `${peer.subnet} ${isEncrypted ? `dev ${WIREGUARD_LINK}` : viaTunnel} ${source} table ${MAIN_ROUTING_TABLE}`,
    `${peer.subnet} ${viaTunnel}${tunnelMtu} table ${FIRST_ROUTING_TABLE}`,
    `default ${viaTunnel}${tunnelMtu} table ${FIRST_ROUTING_TABLE + peer.number}`,
  ];
}

/**
 * Plans the routing rules. The tunnel's outer packets inherit the mark of the inner packet, so their rule must come
 * first, or they would be routed into the tunnel again.
 */
function planRules(
  mesh: MeshRoutes,
  peers: readonly MeshNode[],
  tunnelDestination: (peer: MeshNode) => string,
): readonly string[] {
  const outerDestinations =
    mesh.encryption === "wireguard"
      ? [`${renderAddress(parseCidr(mesh.addressPool).base)}/24`]
      : peers.map((peer) => tunnelDestination(peer));
  return [
    ...outerDestinations.map(
      (to) => `pref ${FIRST_RULE_PRIORITY} to ${to} ipproto udp dport ${TUNNEL_PORT} lookup main`,
    ),
    `pref ${FIRST_RULE_PRIORITY + 1} fwmark ${hex(PUBLISHED_MARK)}/${hex(PUBLISHED_MARK)} lookup ${FIRST_ROUTING_TABLE}`,
    ...peers.map(
      ({ number }) =>
        `pref ${FIRST_RULE_PRIORITY + 1 + number} fwmark ${hex(PEER_MARK_BASE + number)}/${hex(PEER_MASK)} lookup ${FIRST_ROUTING_TABLE + number}`,
    ),
  ];
}

function hex(number: number): string {
  return `0x${number.toString(16)}`;
}

/**
 * Plans the sysctls. Packets from clients of published ports come out of the tunnel with external source addresses, so
 * strict reverse path filtering would drop them. Without bridge-nf-call-iptables, traffic between containers on one
 * host would bypass all rules.
 */
function planSysctls(underlay: Underlay, isEncrypted: boolean): Readonly<Record<string, string>> {
  const rpFilter = underlay.reversePathFilter === 1 ? "2" : "0";
  return {
    "net/ipv4/ip_forward": "1",
    "net/bridge/bridge-nf-call-iptables": "1",
    [`net/ipv4/conf/${VXLAN_LINK}/rp_filter`]: rpFilter,
    ...(isEncrypted ? { [`net/ipv4/conf/${WIREGUARD_LINK}/rp_filter`]: rpFilter } : {}),
  };
}

/** Renders the configuration file for `wg syncconf`. */
export function renderWireguardConfig(wireguard: NonNullable<MeshPlan["wireguard"]>, privateKey: string): string {
  const head = `[Interface]\nPrivateKey = ${privateKey}\nListenPort = ${wireguard.port}\n`;
  const peers = wireguard.peers.map(({ publicKey, path, allowedIps, endpoint }) => {
    const lines = [
      "[Peer]",
      `PublicKey = ${publicKey}`,
      ...(allowedIps.length === 0 ? [] : [`AllowedIPs = ${allowedIps.join(", ")}`]),
      ...(endpoint === undefined ? [] : [`Endpoint = ${endpoint}`]),
      `PersistentKeepalive = ${KEEP_ALIVE_SECONDS[path]}`,
    ];
    return `\n${lines.join("\n")}\n`;
  });
  return head + peers.join("");
}
