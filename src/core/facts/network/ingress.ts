// Lists the ingress routes of the whole cluster. Pure.

import type { IngressSpec } from "../../model/network/ingress.ts";
import { type State, versionKey } from "../../model/world.ts";
import { dashboardOf, dashboardRoute } from "../access/dashboard.ts";

/**
 * Returns the routes of all services and of the dashboard. `owner` is the service's name or "the dashboard", for use in
 * messages.
 */
export function allRoutes(state: State): readonly { readonly owner: string; readonly route: IngressSpec }[] {
  const dashboard = dashboardOf(state);
  const serviceRoutes = [...state.service.values()].flatMap(({ id, name, version }) =>
    (state.serviceVersion.get(versionKey(id, version))?.spec.ingress ?? []).map((route) => ({ owner: name, route })),
  );
  return dashboard === undefined
    ? serviceRoutes
    : [...serviceRoutes, { owner: "the dashboard", route: dashboardRoute(dashboard) }];
}
