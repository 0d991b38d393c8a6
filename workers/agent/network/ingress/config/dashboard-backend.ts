// Defines the ingress proxy's backend for the dashboard. The backend forwards requests to a socket of the agent. Every
// proxy configuration contains this backend, so enabling the dashboard changes only the proxy's map of routes. Pure.

import { DASHBOARD_SERVICE_ID } from "#core/facts/access/dashboard.ts";
import type { BackendPool } from "./backend-pool.ts";
import type { ProxyRoute } from "./proxy-config.ts";
import { renderRateLimit } from "./render-backend.ts";

export const DASHBOARD_BACKEND = "davit-dashboard";
/**
 * The socket is outside the runtime directories of the agent and of the proxy. The proxy cannot enter the agent's
 * directory, and the proxy's directory is deleted with the last route.
 */
export const DASHBOARD_SOCKET = "/run/davit-dashboard.sock";
/**
 * The number of requests that each client address may send in ten seconds. Loading the page takes about ten requests.
 */
const MAX_REQUESTS_PER_ADDRESS = 300;
const UNAVAILABLE_PAGE =
  "<!doctype html><meta http-equiv=refresh content=5><title>davit</title><p>The coordinator of this cluster is not connected. This page tries again every five seconds.";

/**
 * The proxy waits for a request's whole body and keeps no idle connection to the agent. So clients that are not logged
 * in cannot tie up the agent's tunnel to the coordinator.
 */
export const DASHBOARD_BACKEND_SECTION = `backend ${DASHBOARD_BACKEND}
  option http-buffer-request
  option http-server-close
  retries 0
  ${renderRateLimit(MAX_REQUESTS_PER_ADDRESS, 10_000).join("\n  ")}
  http-error status 503 content-type text/html string "${UNAVAILABLE_PAGE}"
  timeout tunnel 1h
  server agent unix@${DASHBOARD_SOCKET}`;

export function isDashboardRoute({ serviceId }: Partial<Pick<ProxyRoute, "serviceId">>): boolean {
  return serviceId === DASHBOARD_SERVICE_ID;
}

/** Returns the name of each route's backend, by the route's key. */
export function backendNamesByRoute(
  pool: BackendPool,
  routes: readonly (Pick<ProxyRoute, "key"> & Partial<Pick<ProxyRoute, "serviceId">>)[],
): ReadonlyMap<string | undefined, string> {
  return new Map([
    ...pool.backends.map(({ route, name }) => [route, name] as const),
    ...routes.filter(isDashboardRoute).map(({ key }) => [key, DASHBOARD_BACKEND] as const),
  ]);
}
