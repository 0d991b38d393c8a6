// Decides how two nodes reach each other in the mesh, the network between nodes. Nodes of one site connect directly.
// An edge node connects to each gateway. All other pairs send their packets through the relay, which is one of the
// gateways. Pure.

import type { MeshNode, MeshRoutes } from "../model/routes.ts";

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
  return { kind: "relayed", relay: mesh.nodes.find(({ nodeId }) => nodeId === mesh.relay) };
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
