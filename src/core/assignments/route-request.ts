// Builds the requests with which an update compares the answers of a route before and after it. Any crawler sends such
// requests, so they go only to routes that are open to all. Pure.

import { addressOfRoute, type PublicRoute, publicRoutesOf } from "../facts/services/served-ports.ts";
import type { RouteRequest, TaskAssignment } from "../model/assignments.ts";
import type { RouteCheck, ServiceVersion, Task } from "../model/records.ts";
import type { State } from "../model/world.ts";
import { routedVersionOf } from "./readiness-ports.ts";

/** An address for documentation (RFC 5737). With its node's address, the request might get the rights of a local one. */
const CLIENT_ADDRESS = "192.0.2.1";
const USER_AGENT = "davit-update-check";

/** `version` is the task's own. */
export function routeRequestFields(
  state: State,
  task: Task,
  version: ServiceVersion,
): Pick<TaskAssignment, "routeRequest" | "frontRequests" | "frontFailure"> {
  return { ...routeRequestField(state, task, version), ...frontRequestsField(state, task, version) };
}

/** An old task gets the request of the version that replaces it. */
function routeRequestField(
  state: State,
  task: Task,
  version: ServiceVersion,
): Pick<TaskAssignment, "routeRequest" | "frontFailure"> {
  const { routeCheck: check } = task;
  if (check === undefined) return {};
  if (check.role === "failed") return { frontFailure: check.reason };
  const [route] = publicRoutesOf(((check.role === "old" && routedVersionOf(state, task)) || version).spec);
  return route === undefined ? {} : { routeRequest: { role: roleOf(check), ...requestFor(route) } };
}

/** The answers of a task that serves already are only reported. */
function roleOf(check: Exclude<RouteCheck, { role: "failed" }>): RouteRequest["role"] {
  if (check.role === "old" || check.isServing === true) return "old";
  return check.isExcused === true ? "excused" : "new";
}

/** A task that is being replaced keeps the ports of its routes. */
function frontRequestsField(state: State, task: Task, version: ServiceVersion): Pick<TaskAssignment, "frontRequests"> {
  if (task.frontQuestion === undefined || task.desired !== "running") return {};
  const { id, addresses } = task.frontQuestion;
  const routed = routedVersionOf(state, task);
  const routes = publicRoutesOf((routed?.templateHash === version.templateHash ? routed : version).spec);
  const asked = routes.filter((route) => addresses.includes(addressOfRoute(route)));
  return { frontRequests: { id, requests: asked.map((route) => ({ role: "front", ...requestFor(route) })) } };
}

function requestFor(route: PublicRoute): Omit<RouteRequest, "role"> {
  const { host, path, port, tls, stripPath, requestHeaders } = route;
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
    address: addressOfRoute(route),
  };
}
