// Computes the allocated and free resources of one node: CPUs, memory, generic resources and host ports. Filters and
// scores read them for every node that could take a task. Pure.

import type { ServiceId, TaskId } from "../base/ids.ts";
import { ownValue } from "../base/own-value.ts";
import { firstFreePort, type HostPortBinding, PortClaims } from "../facts/network/ports.ts";
import type { GenericResourceIds, HostPort, Listener, Node, NodeStatus, Volume } from "../model/records.ts";
import type { PortSpec, ResourceAmounts } from "../model/services/service-spec.ts";
import type { VolumePin } from "../model/volumes/volume-pin.ts";
import type { State } from "../model/world.ts";
import type { NodeAddresses } from "./node-addresses.ts";

/**
 * One ranking criterion. `name` describes it to users. `isVolatile` marks a score that changes constantly. Such a
 * score never makes a task leave its node.
 */
export type Score = {
  readonly name: string;
  readonly scoreOf: (usage: NodeUsage) => number;
  readonly isVolatile?: true;
};

/**
 * Identifies the tasks of one service that have the same template and the same number of forced restarts. A rollout
 * replaces every task whose TemplateKey differs from the service's current one.
 */
export type TemplateKey = string;

export function templateKeyOf(serviceId: ServiceId, templateHash: string, forceUpdateCount: number): TemplateKey {
  return `${serviceId}/${forceUpdateCount}/${templateHash}`;
}

/** The numbers of one service's tasks on one node. */
export type TaskCounts = {
  /** The tasks that should run. */
  total: number;
  readonly byTemplate: Map<TemplateKey, number>;
  /** The tasks that are not terminating. They count for affinity. */
  active: number;
  /** The completed tasks. They do not count for anti-affinity. */
  completed: number;
};

/** One node with its allocations. */
export type NodeUsage = {
  readonly node: Node;
  readonly status: NodeStatus | undefined;
  cpus: number;
  memoryBytes: number;
  readonly generic: Map<string, number>;
  /** IDs of the generic resources that tasks use. */
  readonly usedGenericIds: Map<string, Set<string>>;
  taskCount: number;
  readonly countsOf: (id: ServiceId) => Readonly<TaskCounts>;
  /**
   * Maps a service name to the services on this node that have a mandatory anti-affinity rule against that service,
   * with their task counts.
   */
  readonly antiAffinityByTarget: Map<string, Map<string, number>>;
  readonly ports: { readonly port: HostPort; readonly taskId: TaskId; readonly serviceId: ServiceId }[];
  readonly addresses: NodeAddresses;
};

/** A volume on the nodes' own disks, whose tasks must run where its data is. A new one has no copies. */
export type PinnedVolume = VolumePin & { readonly volume: Volume };

/** Describes the requested resources that a node lacks. Returns an empty string if it has them all. */
export function describeMissingResources(usage: NodeUsage, requested: ResourceAmounts): string {
  const { node, status } = usage;
  const capacity = status?.resources ?? { cpus: 0, memoryBytes: 0 };
  const missing: string[] = [];
  // The epsilon absorbs floating-point errors in sums of CPU fractions.
  const freeCpus = capacity.cpus - node.reserved.cpus - usage.cpus + 1e-9;
  if (requested.cpus > 0 && requested.cpus > freeCpus) missing.push(`${requested.cpus} CPUs free`);
  const freeBytes = capacity.memoryBytes - node.reserved.memoryBytes - usage.memoryBytes;
  if (requested.memoryBytes > 0 && requested.memoryBytes > freeBytes) {
    missing.push(`${Math.ceil(requested.memoryBytes / 1_048_576)} MiB of memory free`);
  }
  for (const kind of Object.keys(requested.generic).sort()) {
    const amount = requested.generic[kind] ?? 0;
    const free =
      genericCapacityOf(node, status, kind) -
      (ownValue(node.reserved.generic, kind) ?? 0) -
      (usage.generic.get(kind) ?? 0);
    if (amount > free) missing.push(`${amount} ${kind}`);
  }
  return missing.join(" and ");
}

/**
 * Picks free IDs for the requested generic resources, skipping resources that have no IDs. Returns undefined if too few
 * are free.
 */
export function pickGenericIds(
  { node, usedGenericIds }: NodeUsage,
  requested: ResourceAmounts,
): GenericResourceIds | undefined {
  const pickedIds: Record<string, readonly string[]> = {};
  for (const [kind, amount] of Object.entries(requested.generic)) {
    const allIds = ownValue(node.generic, kind);
    if (allIds === undefined || typeof allIds === "number" || amount === 0) continue;
    const freeIds = allIds.filter((id) => usedGenericIds.get(kind)?.has(id) !== true).slice(0, amount);
    if (freeIds.length < amount) return undefined;
    pickedIds[kind] = freeIds;
  }
  return pickedIds;
}

/** Returns a node's amount of a generic resource. A value set by a user overrides the one that the agent detected. */
export function genericCapacityOf(node: Node, status: NodeStatus | undefined, kind: string): number {
  return genericResourceCount(ownValue(node.generic, kind) ?? ownValue(status?.resources.generic, kind) ?? 0);
}

/** Returns the amount of a generic resource that is given as a number or as a list of IDs. */
export function genericResourceCount(amount: number | readonly string[]): number {
  return typeof amount === "number" ? amount : amount.length;
}

/** Returns the reserved fraction of a node's CPU or memory, whichever is larger. */
export function reservedFraction({ status, cpus, memoryBytes }: NodeUsage): number {
  if (status === undefined) return 1;
  return Math.max(cpus / (status.resources.cpus || 1), memoryBytes / (status.resources.memoryBytes || 1));
}

/** Finds a free host port for each port in host mode, or returns the first port that is taken. */
export function hostPortsFor(
  state: State,
  usage: NodeUsage,
  specs: readonly PortSpec[],
  serviceId: ServiceId,
): readonly HostPort[] | { readonly takenPort: PortSpec; readonly owner: string } {
  const chosenPorts: HostPort[] = [];
  let claims: PortClaims<PortClaim> | undefined;
  for (const spec of specs) {
    if (spec.mode !== "host") continue;
    claims ??= new PortClaims(portClaimsOn(state, usage, serviceId));
    const port = firstFreePort(spec, claims);
    if ("conflicts" in port) return { takenPort: spec, owner: port.conflicts[0]?.owner ?? "" };
    chosenPorts.push(port);
    claims.add({ ...port, owner: "the task itself" });
  }
  return chosenPorts;
}

type PortClaim = HostPortBinding & { readonly owner: string };

/** Yields the claims on a node's ports that can block a task of the service, with the most useful reason first. */
function* portClaimsOn(state: State, usage: NodeUsage, serviceId: ServiceId): Iterable<PortClaim> {
  // A published port is claimed on every node, because each node forwards its connections to the service.
  for (const { name, ports = [] } of state.service.values())
    for (const port of ports) yield { ...port, owner: `${name}, on every node` };
  for (const allocation of usage.ports)
    yield { ...allocation.port, owner: describePortOwner(state, allocation.serviceId, serviceId) };
  for (const listener of usage.status?.listeners ?? [])
    yield { ...bindingOf(listener), owner: "something outside davit" };
}

function describePortOwner({ service }: State, ownerId: ServiceId, requester: ServiceId): string {
  if (ownerId === requester) return "another task of the service";
  return service.get(ownerId)?.name ?? "a task that is stopping";
}

/** Converts a listening socket to the port binding that it occupies. */
export function bindingOf({ protocol, port, address }: Listener): HostPortBinding {
  return { protocol, published: port, ...(address === undefined ? {} : { hostIp: address }) };
}
