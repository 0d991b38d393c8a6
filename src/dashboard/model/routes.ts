// Turns ingress routes into addresses that a browser can open. Pure.

import type { IngressRouteView } from "../../contract/ingress.ts";

const HOST_NAME = /^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$/;

/**
 * Returns the route's http or https URL. Returns undefined for a wildcard, which names no single host, and for any text
 * that could make the link lead to another host than the one that it shows.
 */
export function routeUrl({ tls, host, path }: Pick<IngressRouteView, "tls" | "host" | "path">): string | undefined {
  return HOST_NAME.test(host) && path.startsWith("/")
    ? `${tls === "off" ? "http" : "https"}://${host}${path}`
    : undefined;
}
