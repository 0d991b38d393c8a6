// Keeps connections inside a node's site where that is possible. A link between sites is slow, and may be metered. Pure.

import { edgeSiteOf, nodesInSiteOf } from "#core/mesh/paths.ts";
import type { Endpoint, ServiceRoutes } from "#core/model/network/routes.ts";
import type { NetworkView } from "#ports/node-network.ts";
import { activeEndpoints } from "./balance.ts";

/**
 * Gives the endpoints in other sites the weight 0, for each service that has an active endpoint in this node's site.
 * The view's states must already include what this node knows about its peers, so that it fails over by itself.
 */
export function preferOwnSite(view: NetworkView): NetworkView {
  const siteNodeIds = nodesInSiteOf(view.mesh, view.node.nodeId).map(({ nodeId }) => nodeId);
  if (siteNodeIds.length === view.mesh.nodes.length) return view;
  const nearNodes = new Set(siteNodeIds);
  const isNear = ({ nodeId }: Endpoint): boolean => nearNodes.has(nodeId);
  const services = view.services.map((service) =>
    activeEndpoints(service.endpoints).some(isNear)
      ? { ...service, endpoints: service.endpoints.map((each) => (isNear(each) ? each : { ...each, weight: 0 })) }
      : service,
  );
  const isEdgeNode = edgeSiteOf(view.mesh, view.node.nodeId) !== undefined;
  return { ...view, services, siteNodeIds, ...(isEdgeNode ? { entryNodeIds: siteNodeIds } : {}) };
}

/** Returns the endpoints that get new connections from this node's published ports and ingress. */
export function entryEndpoints(
  { entryNodeIds }: Pick<NetworkView, "entryNodeIds">,
  service: ServiceRoutes | undefined,
): readonly Endpoint[] {
  return activeEndpoints(service?.endpoints ?? []).filter(({ nodeId }) => entryNodeIds?.includes(nodeId) ?? true);
}
