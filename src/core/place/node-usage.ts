// Computes the allocated and free resources of one node: CPUs, memory, generic resources, addresses and host ports. The
// addresses of a node's subnet are assigned in rotation, so that each is reused as late as possible. Pure.

import { nodesWithOutdatedRoutes } from "../facts/nodes.ts";
import { firstFreePort, type HostPortBinding, PortClaims } from "../facts/ports.ts";
import type { NodeId, ServiceId, TaskId } from "../model/ids.ts";
import type { GenericResourceIds, HostPort, Listener, Node, NodeStatus, Volume } from "../model/records.ts";
import type { PortSpec, ResourceAmounts } from "../model/service-spec.ts";
import { parseCidr, renderAddress } from "../model/ip-address.ts";
import type { State, World } from "../model/world.ts";

/**
 * Both tasks and quarantine records reserve an address. A quarantine record blocks the address of a former task while
 * nodes may still route to it. `lastAssignedAtMs` is the creation time of the newest task that has had the address.
 */
type AddressUsage = {
  readonly reservationCount: number;
  readonly lastAssignedAtMs: number;
  /** The stack of the task that has the address. Absent if the task has stopped, or is only prepared to replace one on this node. */
  readonly stack: string | undefined;
};

/**
 * Identifies the tasks of one service that have the same template and the same number of forced restarts. A rollout
 * replaces every task whose TemplateKey differs from the service's current one.
 */
export type TemplateKey = string;

export function templateKeyOf(serviceId: ServiceId, templateHash: string, forceUpdateCount: number): TemplateKey {
  return `${serviceId}/${forceUpdateCount}/${templateHash}`;
}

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
  readonly taskCountByService: Map<ServiceId, number>;
  /** Number of non-terminating tasks by service. They count for affinity. */
  readonly activeByService: Map<ServiceId, number>;
  /** Number of completed tasks by service. They do not count for anti-affinity. */
  readonly completedByService: Map<ServiceId, number>;
  /**
   * Maps a service name to the services on this node that have a mandatory anti-affinity rule against that service,
   * with their task counts.
   */
  readonly antiAffinityByTarget: Map<string, Map<string, number>>;
  readonly taskCountByTemplate: Map<TemplateKey, number>;
  readonly ports: { readonly port: HostPort; readonly taskId: TaskId; readonly serviceId: ServiceId }[];
  readonly addresses: Map<string, AddressUsage>;
  usedAddressCount: number;
  /**
   * Quarantined addresses have no task, but some node may still route to them. Each address maps to the first
   * generation (version) of the routes that no longer contains the address.
   */
  readonly quarantinedAddresses: Map<string, number>;
};

/**
 * A volume whose data is on the local disks of `nodeIds`, so that its tasks must run there. A new volume has no node
 * until the first task that uses it is placed. If a global service also mounts the volume, `tiedNodeIds` are the nodes
 * whose data the non-global services use. `staleNodeIds` have outdated data.
 */
export type PinnedVolume = {
  readonly volume: Volume;
  readonly nodeIds: readonly NodeId[];
  readonly tiedNodeIds?: readonly NodeId[];
  readonly staleNodeIds: readonly NodeId[];
};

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
      genericCapacityOf(node, status, kind) - (node.reserved.generic[kind] ?? 0) - (usage.generic.get(kind) ?? 0);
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
    const allIds = node.generic?.[kind];
    if (allIds === undefined || typeof allIds === "number" || amount === 0) continue;
    const freeIds = allIds.filter((id) => usedGenericIds.get(kind)?.has(id) !== true).slice(0, amount);
    if (freeIds.length < amount) return undefined;
    pickedIds[kind] = freeIds;
  }
  return pickedIds;
}

/** Returns a node's amount of a generic resource. A value set by a user overrides the one that the agent detected. */
export function genericCapacityOf(node: Node, status: NodeStatus | undefined, kind: string): number {
  return genericResourceCount(node.generic?.[kind] ?? status?.resources.generic[kind] ?? 0);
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

/**
 * The range of host numbers for task addresses. Lower numbers belong to the bridge and the node's own services; higher
 * ones are spare.
 */
export const FIRST_HOST_NUMBER = 10;
export const LAST_HOST_NUMBER = 250;

/** Whether a node has a free address. */
export function hasFreeAddress(world: World, usage: NodeUsage): boolean {
  return hasUnreservedAddress(usage) || oldestQuarantinedAddress(world, usage) !== undefined;
}

function hasUnreservedAddress({ usedAddressCount }: NodeUsage): boolean {
  return usedAddressCount < LAST_HOST_NUMBER - FIRST_HOST_NUMBER + 1;
}

/**
 * Returns the next address for a task: one that was never used, or else the least recently used free one. Returns
 * undefined if all are in use.
 */
export function nextAddress(world: World, usage: NodeUsage): string | undefined {
  const { base } = parseCidr(usage.node.subnet);
  let oldest: { readonly address: string; readonly lastAssignedAtMs: number } | undefined;
  for (let host = FIRST_HOST_NUMBER; host <= LAST_HOST_NUMBER; host++) {
    const address = renderAddress(base + host);
    const addressUsage = usage.addresses.get(address);
    if (addressUsage === undefined) return address;
    if (
      addressUsage.reservationCount === 0 &&
      (oldest === undefined || addressUsage.lastAssignedAtMs < oldest.lastAssignedAtMs)
    ) {
      oldest = { address, lastAssignedAtMs: addressUsage.lastAssignedAtMs };
    }
  }
  return oldest?.address ?? oldestQuarantinedAddress(world, usage);
}

/**
 * Returns the oldest quarantined address as a last resort, but only if all nodes that may still route to it are lost or
 * are edge nodes of another site. Without this exception, a node that is down for days would block placements on other nodes. A lost node gets new
 * routes as soon as it returns.
 */
function oldestQuarantinedAddress(
  world: World,
  { node, quarantinedAddresses, addresses }: NodeUsage,
): string | undefined {
  // The quarantine record itself is one reservation. A second one belongs to a task.
  const unused = [...quarantinedAddresses].filter(([address]) => (addresses.get(address)?.reservationCount ?? 0) < 2);
  const [oldest] = unused.sort(([a, generationA], [b, generationB]) => generationA - generationB || (a < b ? -1 : 1));
  if (oldest === undefined) return undefined;
  const [address, generation] = oldest;
  return nodesWithOutdatedRoutes(world, generation, [{ nodeId: node.id }]).length === 0 ? address : undefined;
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
  for (const port of listeningPorts(usage.status)) yield { ...port, owner: "something outside davit" };
}

function describePortOwner({ service }: State, ownerId: ServiceId, requester: ServiceId): string {
  if (ownerId === requester) return "another task of the service";
  return service.get(ownerId)?.name ?? "a task that is stopping";
}

function listeningPorts(status: NodeStatus | undefined): readonly HostPortBinding[] {
  if (status?.listeners !== undefined) return status.listeners.map(bindingOf);
  // Older agents report only the protocol and the port, as "tcp/22".
  return (status?.listening ?? []).map((text) => {
    const [protocol, port] = text.split("/");
    return { protocol: protocol === "udp" ? "udp" : "tcp", published: Number(port) };
  });
}

/** Converts a listening socket to the port binding that it occupies. */
export function bindingOf({ protocol, port, address }: Listener): HostPortBinding {
  return { protocol, published: port, ...(address === undefined ? {} : { hostIp: address }) };
}
