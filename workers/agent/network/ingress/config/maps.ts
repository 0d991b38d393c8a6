// Builds HAProxy's lookup maps, in memory and as files: host and path to backend, and ACME challenge path to response.
// A route's value has three parts: the backend, flags, and the service name for the log. The flags are +r (redirect to
// HTTPS), +m (maintenance), +w (requests wait), +l (access log), +t (TLS passthrough by SNI), +2 (HTTP/2 to the tasks)
// and +z (compression). The flags part always starts with "-", even if there are no flags. Pure.

import type { ProxyConfig, ProxyRoute } from "./proxy-config.ts";
import { CHALLENGE_PATH, HEALTH_PATH } from "./render-config.ts";

/** The entries of a map, sorted by key. */
export type ProxyMap = ReadonlyMap<string, string>;

/** Builds the map from route keys to values. A route for which `backendOf` returns no backend is left out. */
export function routesMap(routes: readonly ProxyRoute[], backendOf: (key: string) => string | undefined): ProxyMap {
  return new Map(
    routes.flatMap((route) => {
      const backend = backendOf(route.key);
      return backend === undefined ? [] : [[route.key, `${backend}|${flagsOf(route)}|${route.serviceName}`] as const];
    }),
  );
}

function flagsOf({ spec, isInMaintenance, isHeld }: ProxyRoute): string {
  const redirectsToHttps = spec.tls !== "off" && spec.plainHttp !== true;
  return `-${redirectsToHttps ? "+r" : ""}${isInMaintenance ? "+m" : ""}${isHeld ? "+w" : ""}${spec.accessLog === true ? "+l" : ""}${spec.protocol === "tcp" ? "+t" : ""}${spec.protocol === "h2c" ? "+2" : ""}${spec.compress === true ? "+z" : ""}`;
}

/** Extracts the backend's name from a value of the routes map. */
export function backendOfMapValue(value: string): string {
  return value.slice(0, value.indexOf("|"));
}

/** Builds the map from ACME challenge paths to their responses. */
export function challengesMap({ challenges }: Pick<ProxyConfig, "challenges">): ProxyMap {
  const entries = challenges.map(({ token, answer }) => [`${CHALLENGE_PATH}${token}`, answer] as const);
  return new Map(entries.toSorted(([a], [b]) => (a < b ? -1 : 1)));
}

/** Builds the map behind the health check. It is empty after a boot, until the agent has set up the network. */
export function healthMap({ isHealthy }: Pick<ProxyConfig, "isHealthy">): ProxyMap {
  return new Map(isHealthy ? [[HEALTH_PATH, "ok"]] : []);
}

/** Renders the map file that the proxy reads at start-up. */
export function renderMap(map: ProxyMap): string {
  return [...map].map(([key, value]) => `${key} ${value}\n`).join("");
}
