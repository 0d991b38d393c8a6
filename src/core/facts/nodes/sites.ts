// Answers questions about sites, edge nodes and gateways. A site is a group of nodes that reach each other directly.
// Ordinary nodes form the main site. An edge node is behind NAT and connects to the gateways, which are ordinary nodes
// with a public address. Pure.

import { withoutBrackets } from "../../base/ip-address.ts";
import { EDGE_LEASE_MS, LEASE_MS } from "../../model/nodes/lease.ts";
import { DEFAULT_MESH_PORT, type EdgeSettings, type Node } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { clusterOf } from "./nodes.ts";

/** The name of the site of all ordinary nodes. No edge node can have it. */
export const MAIN_SITE = "main";
/** The ratio of the default leases of edge nodes and other nodes. */
const EDGE_POLL_FACTOR = EDGE_LEASE_MS / LEASE_MS;

export function isEdgeNode(node: Pick<Node, "edge"> | undefined): boolean {
  return node?.edge !== undefined;
}

export function siteOf(node: Node): string {
  return node.edge?.site ?? MAIN_SITE;
}

/** Returns the duration of a node's lease. */
export function leaseMsOf({ edge }: Pick<Node, "edge">): number {
  return edge === undefined ? LEASE_MS : (edge.leaseMs ?? EDGE_LEASE_MS);
}

/** Returns the duration of the longest lease that the node may hold now. */
export function longestLeaseMsOf(node: Pick<Node, "edge">): number {
  return Math.max(leaseMsOf(node), node.edge?.formerLeaseMs ?? 0);
}

/**
 * Returns the settings with another lease, or with the default. They keep a longer lease in `formerLeaseMs`, so that it
 * also runs out under a coordinator that starts later.
 */
export function withLease(edge: EdgeSettings, leaseMs: number | undefined): EdgeSettings {
  const { leaseMs: _, formerLeaseMs: __, ...others } = edge;
  const changed = leaseMs === undefined ? others : { ...others, leaseMs };
  const formerLeaseMs = longestLeaseMsOf({ edge });
  return formerLeaseMs > leaseMsOf({ edge: changed }) ? { ...changed, formerLeaseMs } : changed;
}

/** Returns the gateways in the order in which they joined the cluster. */
export function gatewaysOf(state: State): readonly Node[] {
  return [...state.node.values()]
    .filter((node) => node.gateway !== undefined)
    .sort((a, b) => a.joinedAtMs - b.joinedAtMs);
}

/** Whether the edge node has reported a connection to the gateway since the gateway got its current address. */
export function hasReached(state: State, edgeNode: Node, { id, gateway, gatewaySerial }: Node): boolean {
  return (state.nodeStatus.get(edgeNode.id)?.reachedGateways ?? []).some(
    ({ nodeId, endpoint }) =>
      nodeId === id &&
      endpoint.serial === gatewaySerial &&
      withoutBrackets(endpoint.host) === gateway?.host &&
      endpoint.port === (gateway.port ?? clusterOf(state).meshPort ?? DEFAULT_MESH_PORT),
  );
}

/** Returns the nodes that are not edge nodes. */
export function mainSiteNodes(state: Pick<State, "node">): readonly Node[] {
  return [...state.node.values()].filter((node) => !isEdgeNode(node));
}

/** Returns how often the coordinator asks a node for something routine. An edge node's link may be metered. */
export function pollIntervalMsOf(node: Pick<Node, "edge">, mainSiteIntervalMs: number): number {
  return isEdgeNode(node) ? EDGE_POLL_FACTOR * mainSiteIntervalMs : mainSiteIntervalMs;
}
