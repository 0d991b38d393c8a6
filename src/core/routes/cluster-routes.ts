// Builds the sections of the routes (the network configuration sent to nodes) that describe the mesh (the network
// between nodes) and the Compose networks. Pure.

import { type Cidr, overlaps, parseCidr, renderCidr, withBrackets } from "../base/ip-address.ts";
import type { TrustedProxies } from "../model/network/ingress.ts";
import type { MeshEndpoint } from "../model/network/mesh-endpoint.ts";
import type { MeshNode, MeshRoutes, NetworkRoutes } from "../model/network/routes.ts";
import { meshAddress, nodeNumber, servicePool } from "../model/network/subnets.ts";
import { DEFAULT_MESH_PORT, type Cluster, type Network, type Node } from "../model/records.ts";
import { findCluster, type State } from "../model/world.ts";
import { chooseRelay, onlyGatewaysOf } from "./choose-relay.ts";

export const MESH_SECTION_KEY = "mesh";

/** Returns the key of a network's section. */
export function networkSectionKey(name: string): string {
  return `network/${name}`;
}

/** Returns the settings of the mesh between nodes, or undefined if there is no cluster yet. */
export function buildMeshSection(state: State): MeshRoutes | undefined {
  const cluster = findCluster(state);
  if (cluster === undefined) return undefined;
  const pool = parseCidr(cluster.addressPool);
  const nodes = [...state.node.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
  const relay = chooseRelay(state);
  return {
    kind: "mesh",
    addressPool: cluster.addressPool,
    servicePool: renderCidr(servicePool(pool)),
    encryption: cluster.encryption ?? "wireguard",
    port: cluster.meshPort ?? DEFAULT_MESH_PORT,
    ...(cluster.ipv6 === true ? { ipv6: true } : {}),
    ...(cluster.trustedProxies === undefined ? {} : { trustedProxies: exceptNodes(cluster.trustedProxies, nodes) }),
    ...(relay === undefined ? {} : { relay: relay.id }),
    nodes: nodes.map((node) => meshNode(state, cluster, pool, node)),
  };
}

/** A node is trusted only if the list names its very address, as for a balancer on that host. */
function exceptNodes(trusted: TrustedProxies, nodes: readonly Node[]): TrustedProxies {
  const hosts = new Set(nodes.flatMap(({ address, meshEndpoint = address }) => [address.host, meshEndpoint.host]));
  const except = [...hosts].filter((host) => {
    const matches = trusted.addresses.filter((entry) => overlaps(entry, host));
    return matches.length > 0 && !matches.some((entry) => /^[^/]+$|^[^:]+\/32$|\/128$/.test(entry));
  });
  return except.length === 0 ? trusted : { ...trusted, except };
}

/** Returns one node's entry in the mesh section, or undefined if there is no cluster yet. */
export function meshNodeOf(state: State, node: Node): MeshNode | undefined {
  const cluster = findCluster(state);
  return cluster === undefined ? undefined : meshNode(state, cluster, parseCidr(cluster.addressPool), node);
}

function meshNode(state: State, cluster: Cluster, pool: Cidr, node: Node): MeshNode {
  // An edge node keeps the key of its join. A stolen device could otherwise report the key of another node.
  const meshKey = node.edge?.meshKey ?? state.nodeStatus.get(node.id)?.meshKey;
  const onlyGateways = onlyGatewaysOf(state, node);
  const withPort = ({ host, port }: MeshEndpoint): MeshNode["endpoint"] => ({
    host: withBrackets(host),
    port: port ?? cluster.meshPort ?? DEFAULT_MESH_PORT,
  });
  return {
    nodeId: node.id,
    name: node.name,
    number: nodeNumber(pool, node.subnet),
    subnet: node.subnet,
    meshAddress: meshAddress(pool, node.subnet),
    endpoint: withPort(node.meshEndpoint ?? { host: node.address.host }),
    ...(meshKey === undefined ? {} : { meshKey }),
    agentKey: node.agentKey,
    ...(node.edge === undefined ? {} : { site: node.edge.site }),
    ...(onlyGateways === undefined ? {} : { onlyGateways }),
    ...(node.gateway === undefined
      ? {}
      : {
          gateway: {
            ...withPort(node.gateway),
            ...(node.gatewaySerial === undefined ? {} : { serial: node.gatewaySerial }),
          },
        }),
  };
}

export function buildNetworkSection({ name, internal, stack, external, isKeptForOthers }: Network): NetworkRoutes {
  const ownership = { ...(stack !== undefined && { stack }), external, ...(isKeptForOthers && { isKeptForOthers }) };
  return { kind: "network", name, internal, ownership };
}
