// Assigns the published ports of a stack's services. A port must be unique in the cluster, because every node forwards
// it to the service, even if a local program listens on it. A single port is used as given. From a range, the service
// gets the first free port, and keeps that port as long as the range includes it. If another service or a program on
// any host uses a port, the error names that owner. Pure.

import { DavitError } from "../../base/errors.ts";
import { type Cidr, contains, parseCidr } from "../../base/ip-address.ts";
import { firstFreePort, type HostPortBinding, PortClaims } from "../../facts/network/ports.ts";
import { nodesForTemplates } from "../../facts/nodes/node-constraints.ts";
import { nodesAroundTasks } from "../../facts/nodes/nodes.ts";
import { reservedForOthers } from "../../grants/reserved-after-restore.ts";
import { matchesPortSpec, type PublishedPort, portUnlessRange } from "../../model/network/published-port.ts";
import { DEFAULT_MESH_PORT, type CurrentListener, type Listener, type Node, TUNNEL_PORT } from "../../model/records.ts";
import type { PortSpec, ServiceSpec } from "../../model/services/service-spec.ts";
import { findCluster, type State } from "../../model/world.ts";
import { bindingOf } from "../../place/node-usage.ts";
import type { CommandContext } from "../base/command.ts";

/** A port that is in use. `usedByText` says who uses the port. If a program uses it, `node` is the program's host. */
type UsedPort = HostPortBinding & { readonly usedByText: string; readonly node?: string; readonly hint?: string };

/**
 * Returns the assigned ports, keyed by full service name. Throws `conflict` if another service or a program uses a
 * port, or if a range has no free port. If the caller's token must not reach outside its stack (`isConfined`), the
 * error does not name the program.
 */
export function assignPublishedPorts(
  state: State,
  stack: string | undefined,
  specs: readonly ServiceSpec[],
  { isConfined = false, listeners: currentListeners }: Pick<CommandContext, "isConfined" | "listeners"> = {},
): ReadonlyMap<string, readonly PublishedPort[]> {
  const services = [...state.service.values()];
  const usedPorts = new PortClaims([...otherStacksPorts(state, stack), ...stackHostPorts(specs)]);
  const listeners = new PortClaims(hostListenerPorts(state, specs, isConfined, currentListeners));
  const currentPorts = new Map(services.map((service) => [service.name, service.ports ?? []]));
  const assignedPorts = new Map<string, PublishedPort[]>();
  // Assign single ports first, so that a range cannot take a port that another service of the stack requires.
  for (const isSinglePortPass of [true, false]) {
    // The grants decide whether a confined token can have a reserved port as a single port.
    if (isConfined && !isSinglePortPass)
      for (const port of reservedForOthers(state, stack).ports) listeners.add({ ...port, usedByText: "taken" });
    for (const { name, template } of specs) {
      const currentByTarget = Map.groupBy(currentPorts.get(name) ?? [], ({ target }) => target);
      const assigned = assignedPorts.get(name) ?? [];
      for (const spec of template.ports) {
        if (spec.mode !== "ingress" || isSinglePort(spec) !== isSinglePortPass) continue;
        const currentNumbers = (currentByTarget.get(spec.target) ?? [])
          .filter((port) => matchesPortSpec(port, spec))
          .map((port) => port.published);
        // A service keeps its current port even if a program listens on it, because connections are already routed to
        // the service.
        const ownersOf = (port: HostPortBinding): readonly UsedPort[] => {
          const owners = usedPorts.ownersOf(port);
          return owners.length > 0 || currentNumbers.includes(port.published) ? owners : listeners.ownersOf(port);
        };
        const port = firstFreePort(spec, { ownersOf }, currentNumbers);
        if ("conflicts" in port) throw portConflictError(name, spec, port.conflicts);
        usedPorts.add({ ...port, usedByText: `also published by ${name}` });
        assigned.push(port);
      }
      if (assigned.length > 0) assignedPorts.set(name, assigned);
    }
  }
  return assignedPorts;
}

/** Returns the nodes that have last reported a program on one of the ports. */
export function nodesListeningOn(state: State, ports: readonly PortSpec[]): readonly Node[] {
  const isWanted = ({ port, protocol }: Listener): boolean =>
    ports.some((spec) => spec.protocol === protocol && port >= spec.published.from && port <= spec.published.to);
  return [...state.node.values()].filter(
    ({ id, confirmedDeadAtMs }) =>
      confirmedDeadAtMs === undefined && state.nodeStatus.get(id)?.listeners?.some(isWanted),
  );
}

function usedByService(port: PublishedPort, name: string): UsedPort {
  return { ...port, usedByText: `already published by ${name}` };
}

function otherStacksPorts(state: State, stack: string | undefined): readonly UsedPort[] {
  const others = [...state.service.values()].filter((service) => service.stack !== stack);
  const names = new Map(others.map((service) => [service.id, service.name]));
  const taskPorts = [...state.task.values()].flatMap((task): readonly UsedPort[] => {
    const name = names.get(task.serviceId);
    return name === undefined || task.desired !== "running"
      ? []
      : task.hostPorts.map((port) => usedByService(port, name));
  });
  return [...others.flatMap(({ name, ports = [] }) => ports.map((port) => usedByService(port, name))), ...taskPorts];
}

/** Returns the stack's fixed host-mode ports. Ranges are skipped, because each task picks a free port from them. */
function stackHostPorts(specs: readonly ServiceSpec[]): readonly UsedPort[] {
  return specs.flatMap(({ name, template }) =>
    template.ports
      .filter(({ mode }) => mode === "host")
      .flatMap(portUnlessRange)
      .map((port) => ({ ...port, usedByText: `also published by ${name}` })),
  );
}

/**
 * Returns the ports that programs on the hosts listen on, plus the ports of the network between the nodes (the mesh).
 * Publishing one of these ports would divert its connections to the service.
 */
function hostListenerPorts(
  state: State,
  specs: readonly ServiceSpec[],
  hidesPrograms: boolean,
  current: CommandContext["listeners"],
): readonly UsedPort[] {
  const { cluster: clusters, nodeStatus } = state;
  const [cluster] = clusters.values();
  const pool = cluster === undefined ? undefined : parseCidr(cluster.addressPool);
  const meshPorts = [cluster?.meshPort ?? DEFAULT_MESH_PORT, TUNNEL_PORT].map((published): UsedPort => ({
    published,
    protocol: "udp",
    usedByText: "used by the network between the nodes",
    hint: "publish another port",
  }));
  const templates = specs.map(({ template }) => template);
  // A site publishes only the ports of services that run there.
  const tasks = nodesForTemplates(state, templates).map(({ id }) => ({ nodeId: id }));
  const nodePorts = nodesAroundTasks(state, tasks).flatMap(({ id, name, confirmedDeadAtMs }) => {
    const listeners: readonly CurrentListener[] =
      confirmedDeadAtMs === undefined ? (current?.get(id) ?? nodeStatus.get(id)?.listeners ?? []) : [];
    return listeners
      .filter((listener) => !isInAddressPool(listener, pool))
      .map((listener): UsedPort => {
        const owner = listener.container === undefined ? listener.process : `the container ${listener.container}`;
        const process = owner === undefined || hidesPrograms ? "" : ` by ${owner}`;
        return { ...bindingOf(listener), usedByText: `in use on ${name}${process}`, node: name };
      });
  });
  return [...meshPorts, ...nodePorts];
}

/**
 * A listener inside the address pool belongs to davit. It causes no conflict, because published ports use the hosts'
 * own addresses.
 */
function isInAddressPool({ address }: Listener, pool: Cidr | undefined): boolean {
  return address !== undefined && pool !== undefined && contains(pool, address);
}

/** Warns about ports that are published on an address of a container or a service, where they answer nobody. */
export function portAddressWarnings(state: State, specs: readonly ServiceSpec[]): readonly string[] {
  const cluster = findCluster(state);
  if (cluster === undefined) return [];
  const pool = parseCidr(cluster.addressPool);
  return specs.flatMap(({ name, template }) =>
    template.ports.flatMap(({ hostIp, published }) =>
      hostIp !== undefined && contains(pool, hostIp)
        ? `${name}: port ${published.from} will not answer, because ${hostIp} is in the range for containers. Write an address of a host, or none`
        : [],
    ),
  );
}

/** `owners` are the services or programs that use the last port that was tried. */
function portConflictError(name: string, spec: PortSpec, owners: readonly UsedPort[]): DavitError {
  const { from, to } = spec.published;
  const subject = isSinglePort(spec)
    ? `port ${from}/${spec.protocol} is`
    : `all ports ${from}–${to}/${spec.protocol} are`;
  const [first] = owners;
  const hosts = [...new Set(owners.flatMap(({ node }) => node ?? []))];
  const hostList = hosts.length > 3 ? `${hosts.length} hosts` : hosts.join(" and ");
  const hint =
    first?.node === undefined
      ? (first?.hint ?? "publish another port. A published port answers on every node, so only one service can have it")
      : `stop that program on ${hostList}, or publish another port. A published port answers on every node, so davit would intercept the program's connections`;
  const message = `${subject} ${first?.usedByText ?? "taken"}`;
  return new DavitError("conflict", `cannot publish the ports of ${name}: ${message}`, {
    hint,
    details: [{ where: name, message }],
  });
}

function isSinglePort({ published }: PortSpec): boolean {
  return published.from === published.to;
}
