// Builds the request with which an update compares a new task with an old one. It is one that any crawler sends, so it
// goes only to a route that is open to all. Pure.

import type { RouteRequest, TaskAssignment } from "../model/assignments.ts";
import type { IngressSpec } from "../model/network/ingress.ts";
import type { ServiceVersion, Task } from "../model/records.ts";
import type { ServiceSpec } from "../model/services/service-spec.ts";
import type { State } from "../model/world.ts";
import { routedVersionOf } from "./readiness-ports.ts";

/** An address for documentation (RFC 5737). With its node's address, the request might get the rights of a local one. */
const CLIENT_ADDRESS = "192.0.2.1";
const USER_AGENT = "davit-update-check";

/** Returns the route with the shortest path among those that anybody can ask with HTTP/1.1. */
export function publicRouteOf({ ingress = [] }: ServiceSpec): IngressSpec | undefined {
  return ingress
    .filter(({ host, protocol, redirectTo }) => !host.startsWith("*") && (protocol ?? redirectTo) === undefined)
    .filter(({ users, allow, deny }) => (users ?? allow ?? deny) === undefined)
    .toSorted((a, b) => a.path.length - b.path.length)[0];
}

/** `version` is the task's own. An old task gets the request of the version that replaces it. */
export function routeRequestField(
  state: State,
  task: Task,
  version: ServiceVersion,
): Pick<TaskAssignment, "routeRequest"> {
  const { routeCheck: check } = task;
  if (check === undefined) return {};
  const route = publicRouteOf(((check.role === "old" && routedVersionOf(state, task)) || version).spec);
  const role = check.role === "new" && check.isExcused ? "excused" : check.role;
  return route === undefined ? {} : { routeRequest: { role, ...requestFor(route) } };
}

function requestFor({ host, path, port, tls, stripPath, requestHeaders }: IngressSpec): Omit<RouteRequest, "role"> {
  const isStripped = stripPath === true && path !== "/";
  const headers = Object.entries({
    host,
    "user-agent": USER_AGENT,
    "x-forwarded-for": CLIENT_ADDRESS,
    "x-real-ip": CLIENT_ADDRESS,
    "x-forwarded-host": host,
    "x-forwarded-port": tls === "off" ? "80" : "443",
    "x-forwarded-proto": tls === "off" ? "http" : "https",
    ...(isStripped && { "x-forwarded-prefix": path }),
    ...Object.fromEntries(Object.entries(requestHeaders ?? {}).map(([name, value]) => [name.toLowerCase(), value])),
  });
  return {
    port,
    path: isStripped ? "/" : path,
    headers: Object.fromEntries(headers.filter(([, value]) => value !== "")),
    address: `${host}${path}`,
  };
}
