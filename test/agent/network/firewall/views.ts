// Builds network views of a three-node cluster for the firewall tests, with one-line helpers for services and
// endpoints.

import { asId } from "#core/base/ids.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { Endpoint, MeshNode, NetworkRoutes, ServiceRoutes } from "#core/model/network/routes.ts";
import type { NetworkView } from "#ports/node-network.ts";
import type { HostNetworkInfo } from "#workers/agent/network/firewall/rule-inputs.ts";
import { taskAssignmentOf } from "../../agent-world.ts";

export const FACTS: HostNetworkInfo = {
  underlayAddresses: new Map([
    ["n1", "192.0.2.1"],
    ["n2", "192.0.2.2"],
    ["n3", "192.0.2.3"],
  ]),
};

export function meshNode(number: number): MeshNode {
  return {
    nodeId: asId(`n${number}`),
    name: `n${number}`,
    number,
    subnet: `10.210.${number}.0/24`,
    meshAddress: `10.210.0.${number}`,
    endpoint: { host: `192.0.2.${number}`, port: 51_820 },
  };
}

export function endpoint(address: string, changes: Partial<Endpoint> = {}): Endpoint {
  const node = address.split(".")[2] ?? "1";
  return {
    taskId: asId(`task-${address}`),
    nodeId: asId(`n${node}`),
    address,
    slot: 1,
    weight: 100,
    standing: "in",
    ...changes,
  };
}

/** Builds a service with the address 10.210.224.<number>, by default in the network "front". */
export function service(
  number: number,
  name: string,
  endpoints: readonly Endpoint[],
  changes: Partial<ServiceRoutes> = {},
): ServiceRoutes {
  return {
    kind: "service",
    serviceId: asId(`s${number}`),
    name: `shop_${name}`,
    stack: "shop",
    shortName: name,
    address: `10.210.224.${number}`,
    balance: "random",
    networks: inNetworks("front"),
    ports: [],
    namedPorts: [],
    endpoints,
    ...changes,
  };
}

export function inNetworks(...names: readonly string[]): ServiceRoutes["networks"] {
  return names.map((network) => ({ network, aliases: [] }));
}

export function taskAt(address: string, changes: Partial<TaskAssignment> = {}): TaskAssignment {
  return { ...taskAssignmentOf(1), address, ...changes };
}

/**
 * Returns the activator ports of node n1. The first scale-to-zero service gets ports from 41000, the next from 41100.
 */
export function activationsOf(services: readonly ServiceRoutes[]): NonNullable<NetworkView["wakeListeners"]> {
  const sleepers = services.filter(({ waking }) => waking !== undefined);
  return new Map(
    sleepers.map(({ serviceId, waking = [] }, at) => [
      serviceId,
      { address: "10.210.1.1", ports: new Map(waking.map((port, nth) => [port, 41_000 + at * 100 + nth])) },
    ]),
  );
}

/** Builds the network view of node n1. */
export function viewOf(services: readonly ServiceRoutes[], changes: Partial<NetworkView> = {}): NetworkView {
  const names = new Set(services.flatMap(({ networks }) => networks.map(({ network }) => network)));
  const networks: readonly NetworkRoutes[] = [...names].map((name) => ({
    kind: "network",
    name,
    internal: name.startsWith("internal"),
  }));
  return {
    node: {
      kind: "node",
      nodeId: asId("n1"),
      nodeName: "n1",
      subnet: "10.210.1.0/24",
      addressPool: "10.210.0.0/16",
      leaseMs: 6_000,
    },
    mesh: {
      kind: "mesh",
      addressPool: "10.210.0.0/16",
      servicePool: "10.210.224.0/19",
      encryption: "wireguard",
      port: 51_820,
      nodes: [meshNode(1), meshNode(2), meshNode(3)],
    },
    ingress: [],
    certificates: [],
    challenges: [],
    services,
    networks,
    tasks: [],
    ...changes,
  };
}
