// Builds mesh nodes, endpoints and services for tests of how nodes apply routes (their network configuration).

import { asId } from "#core/base/ids.ts";
import type { Endpoint, MeshNode, MeshRoutes, ServiceRoutes } from "#core/model/network/routes.ts";

export function meshNode(number: number, changes: Partial<MeshNode> = {}): MeshNode {
  return {
    nodeId: asId<"node">(`n${number}`),
    name: `n${number}`,
    number,
    subnet: `10.210.${number}.0/24`,
    meshAddress: `10.210.0.${number}`,
    endpoint: { host: `192.0.2.${number}`, port: 51_820 },
    meshKey: `key${number}=`,
    ...changes,
  };
}

export function meshOf(count: number, changes: Partial<MeshRoutes> = {}): MeshRoutes {
  return {
    kind: "mesh",
    addressPool: "10.210.0.0/16",
    servicePool: "10.210.224.0/19",
    encryption: "wireguard",
    port: 51_820,
    nodes: Array.from({ length: count }, (_, at) => meshNode(at + 1)),
    ...changes,
  };
}

/** n1 and n2 are gateways, and n1 is the relay. n3 is in the main site too. n4 and n5 are in a shop, and n6 on a farm. */
export function meshWithSites(changes: Partial<MeshRoutes> = {}): MeshRoutes {
  const nodes = [
    meshNode(1, { gateway: { host: "one.example", port: 4_500 } }),
    meshNode(2, { gateway: { host: "two.example", port: 51_820 } }),
    meshNode(3),
    meshNode(4, { site: "shop" }),
    meshNode(5, { site: "shop" }),
    meshNode(6, { site: "farm" }),
  ];
  return meshOf(0, { nodes, relay: asId<"node">("n1"), ...changes });
}

export function endpoint(node: number, last: number, changes: Partial<Endpoint> = {}): Endpoint {
  return {
    taskId: asId<"task">(`t${node}-${last}`),
    nodeId: asId<"node">(`n${node}`),
    address: `10.210.${node}.${last}`,
    slot: 1,
    weight: 100,
    standing: "in",
    ...changes,
  };
}

/** Builds a service of a stack, by default in the stack's default network. */
export function serviceRoutes(stack: string, shortName: string, changes: Partial<ServiceRoutes> = {}): ServiceRoutes {
  return {
    kind: "service",
    serviceId: asId<"service">(`${stack}-${shortName}`),
    name: `${stack}_${shortName}`,
    stack,
    shortName,
    balance: "random",
    networks: [{ network: `${stack}_default`, aliases: [] }],
    ports: [],
    namedPorts: [],
    endpoints: [],
    ...changes,
  };
}
