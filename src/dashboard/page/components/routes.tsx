// Renders ingress routes as links that open in a new tab.

import type { VNode } from "preact";
import type { IngressRouteView } from "#contract/network/ingress.ts";
import type { Cluster } from "../../model/cluster.ts";
import { routeUrl } from "../../model/routes.ts";
import { type QueryState, useQuery } from "../data/live.ts";

/** Returns a text that changes whenever a service is changed, added or removed. */
export function servicesKey({ services }: Cluster): string {
  return [...services.values()].map(({ index }) => index).join();
}

export function useRoutes(cluster: Cluster): QueryState<readonly IngressRouteView[]> {
  return useQuery("GET /v1/ingress", {}, servicesKey(cluster));
}

export function RouteLink({ route }: { readonly route: IngressRouteView }): VNode {
  const url = routeUrl(route);
  const text = route.host + (route.path === "/" ? "" : route.path);
  return url === undefined ? (
    <span>{text}</span>
  ) : (
    <a class="external" href={url} target="_blank" rel="noopener noreferrer">
      {text}
    </a>
  );
}

type RouteLinksProps = { readonly routes: readonly IngressRouteView[]; readonly limit?: number };

export function RouteLinks({ routes, limit = Infinity }: RouteLinksProps): VNode | null {
  if (routes.length === 0) return null;
  return (
    <span class="row">
      {routes.slice(0, limit).map((route) => (
        <RouteLink route={route} />
      ))}
      {routes.length > limit && <span class="dim">and {routes.length - limit} more</span>}
    </span>
  );
}
