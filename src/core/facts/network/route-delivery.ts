// Tells how far the routes of a service have come on the nodes, so that a waiting command knows whether to wait longer.
// Lost nodes, offline edge nodes, and the edge nodes of other sites do not count. Pure.

import { ingressChoiceOf } from "../../model/nodes/ingress-label.ts";
import type { Node, Service } from "../../model/records.ts";
import type { World } from "../../model/world.ts";
import { nodesWithOutdatedRoutes } from "../nodes/nodes.ts";
import { currentVersion } from "../services/current-version.ts";
import { progressDeadlineMs } from "../services/rollouts.ts";
import { closedPortReason } from "../services/served-ports.ts";
import { isHealthy } from "../services/tasks.ts";

/**
 * A `slow` node works and will apply the routes, and an `impaired` one may never do so. A `refusing` node cannot serve
 * the service's HTTP routes.
 */
export type NodeDelivery = {
  readonly name: string;
  readonly state: "applied" | "reloading" | "slow" | "impaired" | "refusing";
};

export function hasHttpRoutes({ state }: World, service: Service): boolean {
  return (currentVersion(state, service).spec.ingress ?? []).length > 0;
}

/** Returns the state of each node, sorted by name. `generation` is the version of the routes that it needs. */
export function routeDelivery(world: World, service: Service, generation: number): readonly NodeDelivery[] {
  const tasks = [...world.state.task.values()].filter(
    ({ serviceId, desired }) => serviceId === service.id && desired === "running",
  );
  const stateOf = (node: Node): NodeDelivery["state"] => {
    const applied = world.appliedGenerations.get(node.id);
    if (world.presence.get(node.id) === "ready" && applied?.servicesAwaitingReload?.includes(service.id))
      return "reloading";
    if ((applied?.routesApplied ?? 0) < generation) return isImpaired(world, node) ? "impaired" : "slow";
    const isRefusing = applied?.hasIngressFailed === true || applied?.servicesWithRejectedRoutes?.includes(service.id);
    return isRefusing && hasHttpRoutes(world, service) ? "refusing" : "applied";
  };
  // No node has applied an infinite generation, so these are all nodes that count.
  const nodes = nodesWithOutdatedRoutes(world, Infinity, tasks);
  const isOut = (node: Node): boolean => ingressChoiceOf(node) === "off" && hasHttpRoutes(world, service);
  const areAllOut = nodes.every(isOut);
  return nodes.flatMap((node): readonly NodeDelivery[] => {
    const state = stateOf(node);
    if (state !== "applied" || !isOut(node)) return [{ name: node.name, state }];
    // A node that its owner keeps out of the ingress is worth a word only if no other is left.
    return areAllOut ? [{ name: node.name, state: "refusing" }] : [];
  });
}

/**
 * Says which route of a service that has just changed leads to a port on which no task listens. The program may still be
 * starting. An older fault must not delay the commands that come later.
 */
export function awaitedRoute(world: World, service: Service, nowMs: number): string | undefined {
  const { state } = world;
  const { spec, createdAtMs } = currentVersion(state, service);
  if (service.updatedAtMs !== createdAtMs || nowMs - createdAtMs > progressDeadlineMs(spec.update)) return undefined;
  const statuses = [...state.task.values()]
    .filter((task) => task.serviceId === service.id && isHealthy(world, task))
    .map(({ id }) => state.taskStatus.get(id));
  const route = spec.ingress?.find(
    ({ port }) => statuses.length > 0 && statuses.every((status) => status?.ports?.open.includes(port) === false),
  );
  return (
    route &&
    `${route.host}: ${closedPortReason(statuses[0], [route.port]) ?? `no task listens on port ${route.port} yet`}`
  );
}

function isImpaired({ state, presence }: World, { id }: Node): boolean {
  const { conditions = {}, meshCheck } = state.nodeStatus.get(id) ?? {};
  const fault = conditions.engine ?? conditions.disk ?? conditions.ingress;
  return presence.get(id) !== "ready" || meshCheck?.hasSetupFailed === true || fault !== undefined;
}
