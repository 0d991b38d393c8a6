// Derives the addresses and nftables object names that several firewall chains share. Pure.

import { DavitError } from "#core/base/errors.ts";
import { isIpv4, isIpv6 } from "#core/base/ip-address.ts";
import type { MeshNode } from "#core/model/network/routes.ts";
import { gatewayOf } from "#core/model/network/subnets.ts";
import type { NetworkView } from "#ports/node-network.ts";
import { BRIDGE } from "../../plan/base/types.ts";
import { hashOf } from "../base/balance.ts";
import { WIREGUARD_LINK, VXLAN_LINK } from "../base/mesh-names.ts";

/** The interfaces that may carry addresses from the cluster's pool. */
export const CLUSTER_LINKS = `{ "lo", "${BRIDGE}", "${WIREGUARD_LINK}", "${VXLAN_LINK}" }`;

/** Information from the host that the network view does not contain. */
export type HostNetworkInfo = {
  /**
   * Each node's address on the hosts' own network (not its mesh address), by node ID. A node whose host name did
   * not resolve has no entry.
   */
  readonly underlayAddresses: ReadonlyMap<string, string>;
  /** The connection attempts that the agent is deleting right now, each as the result of `replyTupleOf`. */
  readonly connectionsBeingDeleted?: readonly (readonly string[])[];
};

export type NodeAddresses = {
  readonly self: MeshNode;
  /** The first address of the node's subnet. It belongs to the bridge, and the resolver listens on it. */
  readonly gateway: string;
  readonly subnet: string;
  /** The cluster's address pool. */
  readonly pool: string;
  readonly servicePool: string;
  /** The edge nodes of other sites. */
  readonly untrustedNodes: readonly MeshNode[];
  /** The addresses that all other nodes, and this one, use inside the pool. */
  readonly meshAndGatewayAddresses: readonly string[];
  readonly gateways: readonly string[];
  /** The node numbers of the other nodes. */
  readonly peerNumbers: readonly number[];
  /** The nodes' IPv4 addresses on the hosts' own network. */
  readonly underlay: readonly string[];
  /** Whether other nodes reach this one over IPv6. It may then have no IPv4 routes. */
  readonly isIpv6Node: boolean;
  readonly isEncrypted: boolean;
};

/**
 * Collects the addresses that the rules need. Throws `unavailable` if the mesh does not list this node yet, because
 * rules built without its addresses would admit the wrong senders.
 */
export function nodeAddresses(view: NetworkView, facts: HostNetworkInfo): NodeAddresses {
  const self = view.mesh.nodes.find((node) => node.nodeId === view.node.nodeId);
  if (self === undefined) {
    throw new DavitError(
      "unavailable",
      `cannot create the firewall rules: the coordinator's routes do not include node ${view.node.nodeName} yet`,
      {
        hint: "the coordinator sends new routes when the node has joined. See `davit node ls`",
      },
    );
  }
  const nodes = view.mesh.nodes.toSorted((a, b) => a.number - b.number);
  const isUntrusted = ({ site }: MeshNode): boolean => site !== undefined && site !== self.site;
  const trustedNodes = nodes.filter((node) => !isUntrusted(node));
  const gateways = trustedNodes.map((node) => gatewayOf(node.subnet));
  return {
    self,
    gateway: gatewayOf(view.node.subnet),
    subnet: view.node.subnet,
    pool: view.mesh.addressPool,
    servicePool: view.mesh.servicePool,
    untrustedNodes: nodes.filter(isUntrusted),
    meshAndGatewayAddresses: [...trustedNodes.map((node) => node.meshAddress), ...gateways],
    gateways,
    peerNumbers: nodes.filter((node) => node !== self).map(({ number }) => number),
    underlay: [...new Set(nodes.flatMap((node) => facts.underlayAddresses.get(node.nodeId) ?? []))].filter(isIpv4),
    isIpv6Node: isIpv6(facts.underlayAddresses.get(self.nodeId) ?? ""),
    isEncrypted: view.mesh.encryption === "wireguard",
  };
}

/**
 * An object name that is longer than this is cut to this length, and a hash of the full name is appended. The result
 * stays below the kernel's limit of 255 characters.
 */
const MAX_NAME_LENGTH = 200;

/**
 * Builds the name of an nftables chain or set. Unsupported characters are replaced by their hex code, so different
 * names never collide.
 */
export function objectName(kind: string, ...parts: readonly string[]): string {
  const escapedParts = parts.map((part) =>
    part.replaceAll(/[^a-zA-Z0-9_-]/g, (character) => `/${character.charCodeAt(0).toString(16)}/`),
  );
  const name = [kind, ...escapedParts].join(".");
  return name.length <= MAX_NAME_LENGTH
    ? name
    : `${name.slice(0, MAX_NAME_LENGTH)}.${hashOf(name)}.${hashOf(`${name}/`)}`;
}

/** Returns the name of the set that holds a network's members. */
export function networkSetName(network: string): string {
  return objectName("network", network);
}

/** Converts keys to the elements of a plain set, which have empty values. */
export function setElements(keys: Iterable<string>): ReadonlyMap<string, string> {
  return new Map([...keys].map((key) => [key, ""]));
}

export function hex(number: number): string {
  return `0x${number.toString(16)}`;
}
