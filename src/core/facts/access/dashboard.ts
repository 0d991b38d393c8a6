// Defines the settings of the dashboard that the coordinator serves through the ingress, and the logins to it. Pure.

import { asId, type ServiceId } from "../../base/ids.ts";
import type { IngressSpec } from "../../model/network/ingress.ts";
import type { DashboardSettings } from "../../model/records.ts";
import { findCluster, type State } from "../../model/world.ts";

export const MAX_INVITATION_LIFETIME_S = 30 * 86_400;

/**
 * Stands in for a service's ID and name in the dashboard's route. No service can have this ID. It sorts before all
 * other IDs, so a node prefers this route to a service's route with the same host.
 */
export const DASHBOARD_SERVICE_ID: ServiceId = asId("-dashboard");

/** Returns the settings, or undefined if the dashboard is disabled. */
export function dashboardOf(state: State): DashboardSettings | undefined {
  return findCluster(state)?.dashboard;
}

/** Returns the dashboard's route. Nodes ignore its port, because they send the requests to their agent. */
export function dashboardRoute({ host, tls }: DashboardSettings): IngressSpec {
  return { host, path: "/", port: 443, tls };
}
