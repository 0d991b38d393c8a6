// Plans the rules that make new TCP connections wait while davit replaces a service's last task. They drop the first
// packet. The client's kernel repeats it, and the next try reaches the new task. That needs no state, keeps the client's
// address, and works for every protocol. Pure.

import type { Endpoint, ServiceRoutes } from "#core/model/network/routes.ts";
import type { NetworkView } from "#ports/node-network.ts";
import { activeEndpoints } from "../base/balance.ts";

/** Other packets belong to a connection of the old task, whose client should get its reset at once. */
export const HOLD_RULE = "tcp flags syn / syn,ack drop";

export function holdsConnections({ gap, endpoints }: ServiceRoutes): boolean {
  return gap !== undefined && activeEndpoints(endpoints).every(({ taskId }) => gap.stoppingTaskIds.includes(taskId));
}

/**
 * The service's own tasks do not wait. Nor do the unready tasks of its stack once it has `starting` ones, because two
 * services may need each other to become ready.
 */
export function addressHoldRule(view: NetworkView, service: ServiceRoutes, starting: readonly Endpoint[]): string {
  const stack = starting.length === 0 ? [] : view.services.filter((other) => other.stack === service.stack);
  const unready = stack.flatMap(({ endpoints }) => endpoints.filter(({ standing }) => standing === "waiting"));
  const addresses = [...new Set([...service.endpoints, ...unready].map(({ address }) => address))].toSorted();
  return addresses.length === 0 ? HOLD_RULE : `ip saddr != { ${addresses.join(", ")} } ${HOLD_RULE}`;
}
