// Decides which nodes are at fault when agents cannot connect to each other over the mesh, the network between nodes. A
// single agent cannot decide that, because its peer may be down or the peer's firewall may drop the packets. Pure.

import type { NodeId } from "../base/ids.ts";
import { hasIpv6Endpoint } from "../facts/nodes/nodes.ts";
import type { Node, NodeStatus } from "../model/records.ts";
import type { World } from "../model/world.ts";

const MAX_NAMES_SHOWN = 3;

/**
 * Returns the reason for each node whose mesh does not work. Considers only connected nodes that check the mesh.
 * A broken link is attributed to the end that has more broken links, or else to the end that cannot be reached.
 */
export function findMeshFaults({ state, presence }: Pick<World, "state" | "presence">): ReadonlyMap<NodeId, string> {
  const statuses = [...state.nodeStatus.values()].filter(
    ({ id, meshCheck }) => meshCheck !== undefined && presence.get(id) === "ready",
  );
  // An edge node keeps its lease through an outage of its uplink, so links between sites say nothing about a node.
  const siteOfId = (id: NodeId): string | undefined => state.node.get(id)?.edge?.site;
  const links = brokenLinks(statuses).filter(([from, to]) => siteOfId(from) === siteOfId(to));
  const brokenPeersByNode = new Map<NodeId, Set<NodeId>>(statuses.map(({ id }) => [id, new Set()]));
  for (const [from, to] of links) {
    brokenPeersByNode.get(from)?.add(to);
    brokenPeersByNode.get(to)?.add(from);
  }
  const brokenLinkCount = (id: NodeId): number => brokenPeersByNode.get(id)?.size ?? 0;
  const faults = new Map<NodeId, string>();
  for (const id of new Set(links.map(([from, to]) => (brokenLinkCount(from) > brokenLinkCount(to) ? from : to)))) {
    const names = [...(brokenPeersByNode.get(id) ?? [])].map((peer) => state.node.get(peer)?.name ?? peer).sort();
    const nodes = [id, ...(brokenPeersByNode.get(id) ?? [])].flatMap((each) => state.node.get(each) ?? []);
    faults.set(
      id,
      `connections with ${formatNames(names)} over the mesh fail${describeIpVersions(nodes) || describeSite(siteOfId(id))}`,
    );
  }
  for (const { id, meshCheck } of statuses)
    if (meshCheck?.hasSetupFailed === true) faults.set(id, meshCheck.reason ?? "the agent cannot set up the network");
  return faults;
}

/**
 * Returns the pairs of nodes in which the first cannot reach the second. A node that cannot set up its network is left
 * out, because that failure already explains its broken links.
 */
function brokenLinks(statuses: readonly NodeStatus[]): readonly (readonly [from: NodeId, to: NodeId])[] {
  const configured = statuses.filter(({ meshCheck }) => meshCheck?.hasSetupFailed !== true);
  const ids = new Set(configured.map(({ id }) => id));
  return configured.flatMap(({ id, meshCheck }) =>
    (meshCheck?.unreachablePeers ?? []).filter((peer) => ids.has(peer)).map((peer) => [id, peer] as const),
  );
}

function describeSite(site: string | undefined): string {
  return site === undefined ? "" : ` (check that these nodes of site ${site} are in one local network)`;
}

/** Returns a remark if only some of the nodes have an IPv6 address in the cluster. */
function describeIpVersions(nodes: readonly Node[]): string {
  const names = nodes.filter((node) => !hasIpv6Endpoint(node)).map(({ name }) => name);
  if (names.length === 0 || names.length === nodes.length) return "";
  return ` (the other end has an IPv6 address: check that IPv6 works on ${formatNames(names.sort())})`;
}

function formatNames(names: readonly string[]): string {
  const shown = names.slice(0, MAX_NAMES_SHOWN).join(", ");
  return names.length > MAX_NAMES_SHOWN ? `${shown} and ${names.length - MAX_NAMES_SHOWN} more` : shown;
}
