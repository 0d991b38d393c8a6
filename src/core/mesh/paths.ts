// Decides how two nodes reach each other in the mesh, the network between nodes. Nodes of one site connect directly.
// An edge node connects to each gateway. All other pairs send their packets through a relay: a gateway that both
// reach. Both directions of a pair must take the same way, because WireGuard accepts an address only from the peer to
// which it sends that address's packets. Pure.

import type { MeshNode, MeshRoutes } from "../model/network/routes.ts";

/** The largest packet between sites. Mobile links drop larger ones without telling the sender. */
export const MTU_BETWEEN_SITES = 1_280;
/**
 * The bytes reserved for WireGuard. It adds 60 bytes over IPv4 and 80 over IPv6. Over IPv4 the rest leaves room for
 * providers' encapsulation.
 */
export const WIREGUARD_OVERHEAD_BYTES = 80;

export type MeshPath =
  /** Both nodes are in one site, and each sends to the other's `endpoint`. */
  | { readonly kind: "site"; readonly endpoint: MeshNode["endpoint"] }
  /** From an edge node to a gateway's public address. */
  | { readonly kind: "toGateway"; readonly endpoint: MeshNode["endpoint"] }
  /** From a gateway to an edge node. The gateway answers to the address that the node's packets come from. */
  | { readonly kind: "toEdgeNode" }
  /** `relay` is undefined if the cluster has no gateway. */
  | { readonly kind: "relayed"; readonly relay: MeshNode | undefined };

export function pathBetween(mesh: MeshRoutes, from: MeshNode, to: MeshNode): MeshPath {
  if (from.site === to.site) return { kind: "site", endpoint: to.endpoint };
  if (to.gateway !== undefined) return { kind: "toGateway", endpoint: to.gateway };
  if (from.gateway !== undefined) return { kind: "toEdgeNode" };
  // Without a common gateway, each end uses its own, and those two pass the packets on in the main site.
  return { kind: "relayed", relay: relayFor(mesh, [from, to]) ?? relayFor(mesh, [from]) };
}

/**
 * Returns the WireGuard peer to which `from` sends its packets for `to`. An edge node and a gateway that it does not
 * reach use another gateway. `workingLinks` has the IDs of peers with which `from` has a recent handshake all the same:
 * that other gateway may have failed, and then no coordinator could correct the routes.
 */
export function nextHopOf(
  mesh: MeshRoutes,
  from: MeshNode,
  to: MeshNode,
  workingLinks: readonly string[] = [],
): MeshNode | undefined {
  const path = pathBetween(mesh, from, to);
  if (path.kind === "relayed") return path.relay;
  if (!isMissedLink(from, to) || workingLinks.includes(to.nodeId)) return to;
  return relayFor(mesh, [from, to]) ?? to;
}

/** Whether one of the nodes is a gateway that the other has not reached, according to the routes. */
export function isMissedLink(a: MeshNode, b: MeshNode): boolean {
  const [gateway, other] = a.gateway === undefined ? [b, a] : [a, b];
  return gateway.gateway !== undefined && !reaches(other, gateway);
}

/** Returns the mesh's relay if all these nodes reach it, or else the first gateway that they all reach. */
function relayFor(mesh: MeshRoutes, nodes: readonly MeshNode[]): MeshNode | undefined {
  const common = mesh.nodes.filter((each) => each.gateway !== undefined && nodes.every((node) => reaches(node, each)));
  return common.find(({ nodeId }) => nodeId === mesh.relay) ?? common[0];
}

function reaches({ onlyGateways }: MeshNode, gateway: MeshNode): boolean {
  return onlyGateways?.includes(gateway.nodeId) ?? true;
}

/** Returns the site of an edge node, or undefined for a node of the main site. */
export function edgeSiteOf(mesh: MeshRoutes, nodeId: string): string | undefined {
  return mesh.nodes.find((node) => node.nodeId === nodeId)?.site;
}

/** Returns the nodes of a node's site, including the node itself. */
export function nodesInSiteOf(mesh: MeshRoutes, nodeId: string): readonly MeshNode[] {
  const site = edgeSiteOf(mesh, nodeId);
  return mesh.nodes.filter((node) => node.site === site);
}

/** Returns the gateways that a node connects to, each with its public address as `endpoint`. Only edge nodes have any. */
export function gatewaysFor(mesh: MeshRoutes, nodeId: string): readonly MeshNode[] {
  if (edgeSiteOf(mesh, nodeId) === undefined) return [];
  return mesh.nodes.flatMap((node) =>
    node.gateway === undefined || node.meshKey === undefined ? [] : [{ ...node, endpoint: node.gateway }],
  );
}
