// Turns ingress routes into addresses that a browser can open. Pure.

import type { IngressRouteView } from "#contract/network/ingress.ts";

const HOST_NAME = /^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$/;

/**
 * Returns the route's http or https URL. Returns undefined for a wildcard, which names no single host. Also returns
 * undefined if the host or path could make the link lead to a different host than the link shows.
 */
export function routeUrl({ tls, host, path }: Pick<IngressRouteView, "tls" | "host" | "path">): string | undefined {
  return HOST_NAME.test(host) && path.startsWith("/")
    ? `${tls === "off" ? "http" : "https"}://${host}${path}`
    : undefined;
}
