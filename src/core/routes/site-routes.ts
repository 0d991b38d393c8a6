// Selects the part of the routes (the network configuration sent to nodes) that an edge site gets. A device may be
// stolen, and its link may be metered. So it learns only about its site's services and those that share a network with
// them, and it gets private keys only for its site's services. Pure.

import { assertNever } from "../base/invariant.ts";
import { mayRunOn } from "../facts/nodes/node-constraints.ts";
import { siteOf } from "../facts/nodes/sites.ts";
import { certificateName } from "../model/network/ingress.ts";
import type { RoutesSection, ServiceRoutes } from "../model/network/routes.ts";
import type { Node, Service } from "../model/records.ts";
import { type State, versionKey } from "../model/world.ts";

/** How much of a section a site gets. A service that runs elsewhere comes without its published ports. */
export type SectionShare = "whole" | "withoutPorts" | "none";

/** Returns the function that decides about each of these sections. */
export function sharesOfSite(
  state: State,
  site: string,
  sections: readonly RoutesSection[],
): (section: RoutesSection) => SectionShare {
  const services = sections.filter((section) => section.kind === "service");
  const ownIds = servicesOfSite(state, site, services);
  const ownNetworks = networksOf(services.filter(({ serviceId }) => ownIds.has(serviceId)));
  const certificates = new Set(
    sections
      .flatMap((section) => (section.kind === "ingress" && ownIds.has(section.serviceId) ? section.routes : []))
      .flatMap((route) => certificateName(route) ?? []),
  );
  const wholeIf = (isNeeded: boolean): SectionShare => (isNeeded ? "whole" : "none");
  return (section) => {
    switch (section.kind) {
      case "mesh":
        return "whole";
      case "service":
        if (ownIds.has(section.serviceId)) return "whole";
        return section.networks.some(({ network }) => ownNetworks.has(network)) ? "withoutPorts" : "none";
      case "network":
        return wholeIf(ownNetworks.has(section.name));
      case "ingress":
        return wholeIf(ownIds.has(section.serviceId));
      case "certificate":
        return wholeIf(certificates.has(section.name));
      case "challenge":
        return wholeIf(certificates.size > 0);
      default:
        return assertNever(section);
    }
  };
}

/**
 * Returns the IDs of the services that have a task in the site, or whose constraints allow one there. A site so keeps a
 * service's routes and certificates while the service sleeps, or while its only task is replaced.
 */
function servicesOfSite(state: State, site: string, services: readonly ServiceRoutes[]): ReadonlySet<string> {
  const nodes = [...state.node.values()].filter((node) => siteOf(node) === site);
  const nodeIds = new Set(nodes.map(({ id }) => id));
  const own = services.filter(
    ({ serviceId, endpoints }) =>
      endpoints.some(({ nodeId }) => nodeIds.has(nodeId)) || mayRunInSite(state, state.service.get(serviceId), nodes),
  );
  return new Set(own.map(({ serviceId }) => serviceId));
}

function mayRunInSite(state: State, service: Service | undefined, nodes: readonly Node[]): boolean {
  const placement =
    service && state.serviceVersion.get(versionKey(service.id, service.version))?.spec.template.placement;
  return placement !== undefined && nodes.some((node) => mayRunOn(state, placement, node));
}

function networksOf(services: readonly ServiceRoutes[]): ReadonlySet<string> {
  return new Set(services.flatMap(({ networks }) => networks.map(({ network }) => network)));
}
