// Decides what becomes of a service that has left its stack's file. If clients may call it, it serves until the rest of
// the deployment has succeeded, unless another service needs what it has. Pure.

import type { VersionRef } from "../../model/deployment.ts";
import { routeKey } from "../../model/network/ingress.ts";
import { publishedPortsOf } from "../../model/network/published-port.ts";
import type { Service } from "../../model/records.ts";
import { isJobMode, type ServiceSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { servicesOfStack } from "../cluster/deployments.ts";
import { specOf } from "../services/current-version.ts";
import { localDataOf } from "../volumes/local-data.ts";
import { awaitedResultOf } from "./change-result.ts";
import type { ServiceUse } from "./service-uses.ts";

/** Whether the service works, and is routed, published, named by another service, or seen to listen. */
export function mayBeCalled(state: State, service: Service, uses: ReadonlySet<ServiceUse> | undefined): boolean {
  if (isJobMode(service.mode) || service.stopped === true) return false;
  const { ingress = [], exposed = [], template } = specOf(state, service);
  const statuses = [...state.task.values()].flatMap(({ id, serviceId, desired }) =>
    serviceId === service.id && desired === "running" ? (state.taskStatus.get(id) ?? []) : [],
  );
  const works =
    service.idleReplicas !== undefined || statuses.some(({ state: now, healthy }) => now === "running" && healthy);
  const hasPort = ingress.length + exposed.length + template.ports.length > 0;
  return works && (hasPort || uses !== undefined || statuses.some(({ isListening }) => isListening));
}

/**
 * Returns what `successor` needs of the leaving service, in words such as "its data". `before` has the successor as it
 * was, because what both have shared so far is no obstacle.
 */
export function neededFrom(before: State, after: State, leaving: Service, successor: Service): string | undefined {
  const [old, next] = [specOf(before, leaving), specOf(after, successor)];
  const earlier = before.service.get(successor.id);
  const isTaken = (partsOf: (spec: ServiceSpec) => readonly string[]): boolean => {
    const had = earlier === undefined ? [] : partsOf(specOf(before, earlier));
    return partsOf(next).some((part) => partsOf(old).includes(part) && !had.includes(part));
  };
  if (isTaken(({ template }) => localDataOf(template.container).map(({ source }) => source))) return "its data";
  if (portsOf(next, successor).some((port) => portsOf(old, leaving).includes(port))) return "its port";
  if (old.name === next.name || isTaken(namesOf)) return "its name";
  return isTaken(exclusivePartsOf) ? "its place" : undefined;
}

export function portsOf({ template }: ServiceSpec, { ports = [] }: Pick<Service, "ports">): readonly string[] {
  const onHosts = template.ports.flatMap(({ mode, published: { from, to }, protocol }) =>
    mode === "host" && from === to ? { published: from, protocol } : [],
  );
  return [...publishedPortsOf(template.ports, ports), ...onHosts].map((port) => `${port.published}/${port.protocol}`);
}

function namesOf({ name, stack = "", template }: ServiceSpec): readonly string[] {
  return [name.slice(stack.length + 1), ...template.networks.flatMap(({ aliases }) => aliases)];
}

/** Two services with one of these may be the same one under two names, and must not run side by side. */
function exclusivePartsOf({ template: { container, onLeaseLost } }: ServiceSpec): readonly string[] {
  return [
    ...(onLeaseLost === "stop" ? ["lease"] : []),
    ...(container.networkMode === undefined ? [] : [container.networkMode]),
    ...(container.runtime.devices ?? []).map((device) => JSON.stringify(device)),
  ];
}

/**
 * Returns the keys of the routes that the service does not serve now, because another service of its stack has them too.
 * `leaving` are all leaving services.
 */
export function withheldRoutesOf(state: State, service: Service, leaving: readonly Service[]): ReadonlySet<string> {
  const newestFirst = leaving
    .filter(({ stack }) => stack === service.stack)
    .sort((a, b) => b.createdAtMs - a.createdAtMs);
  if (newestFirst.length === 0) return new Set();
  const staying = servicesOfStack(state, service.stack).filter((one) => one.leaving === undefined);
  const byRank = [...newestFirst.filter((one) => keepsRoutes(state, one)), ...staying, ...newestFirst];
  const ahead = byRank.slice(
    0,
    byRank.findIndex(({ id }) => id === service.id),
  );
  return new Set(ahead.flatMap((one) => (specOf(state, one).ingress ?? []).map(routeKey)));
}

/** A leaving service gives up its routes when the rest is healthy. What has failed once must also pass its monitor period. */
function keepsRoutes(state: State, { leaving }: Service): boolean {
  const isHealthy = (awaited: VersionRef): boolean => {
    const result = awaitedResultOf(state, awaited);
    return (
      result === "succeeded" || (result === "monitored" && state.rollout.get(awaited.id)?.failedTaskIds.length === 0)
    );
  };
  return leaving?.awaits.every(isHealthy) === false;
}
