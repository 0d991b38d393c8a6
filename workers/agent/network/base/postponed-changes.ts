// Decides whether a change of the network view may wait for further changes. When many tasks start together, each one
// that becomes ready would otherwise make every node load new rules, and that slows down the remaining starts. Pure.

import type { Endpoint, ServiceRoutes } from "#core/model/network/routes.ts";
import type { NetworkView } from "#ports/node-network.ts";
import { isSameView } from "./network-view.ts";

/**
 * Whether `next` differs from `applied` only by tasks that became ready, and none of these is urgently needed. Every
 * other change, such as a task that leaves load balancing, must be applied at once.
 */
export function mayPostpone(applied: NetworkView, next: NetworkView): boolean {
  const appliedServices = new Map(applied.services.map((service) => [service.serviceId, service]));
  const services = next.services.map((service) => withoutSpareTasks(appliedServices.get(service.serviceId), service));
  return isSameView(applied, { ...next, services });
}

/**
 * Returns the service with its newly ready tasks set back to `waiting`, if it can do without them: more tasks than
 * these already serve, and further ones are still starting.
 */
function withoutSpareTasks(applied: ServiceRoutes | undefined, next: ServiceRoutes): ServiceRoutes {
  if (applied === undefined || !next.endpoints.some(isWaiting)) return next;
  const waitingTasks = new Set(applied.endpoints.filter(isWaiting).map(({ taskId }) => taskId));
  const isNewlyReady = ({ taskId, standing }: Endpoint): boolean => standing === "in" && waitingTasks.has(taskId);
  const servingCount = applied.endpoints.filter(({ standing, weight }) => standing === "in" && weight > 0).length;
  if (next.endpoints.filter(isNewlyReady).length >= servingCount) return next;
  const endpoints = next.endpoints.map((endpoint): Endpoint =>
    isNewlyReady(endpoint) ? { ...endpoint, standing: "waiting" } : endpoint,
  );
  return { ...next, endpoints };
}

function isWaiting({ standing }: Endpoint): boolean {
  return standing === "waiting";
}
