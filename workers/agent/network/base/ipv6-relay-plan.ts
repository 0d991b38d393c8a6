// Decides which published ports answer over IPv6, and defines the addresses that connect the relay to the packet rules.
// Containers have only IPv4. So the relay accepts a client over IPv6, and connects to the same port of RELAY_ADDRESS.
// From there the rules treat the connection like one from outside. Pure.

import { clientKeyOf, parseCidr, renderAddress } from "#core/base/ip-address.ts";
import type { PublishedPort } from "#core/model/network/published-port.ts";
import type { NetworkView } from "#ports/node-network.ts";
import { hashOf } from "./balance.ts";

/** A loopback address that no program uses, so that the rules can refuse whatever does not lead to a service. */
export const RELAY_ADDRESS = "127.63.0.6";
/** The relay connects from these loopback addresses, one for each client. */
export const RELAY_SOURCES = "127.64.0.0/10";
/**
 * The expression that changes a relay's source address to one in 240.64.0.0/10, which is reserved and which no real
 * client has. With the node's own address, every IPv6 client would get the trust that programs give to their network.
 */
export const SUBSTITUTE_ADDRESS = "ip saddr & 0.255.255.255 | 240.0.0.0";

/**
 * Returns the ports that answer over IPv6. A port with a host address does not, even if that is 0.0.0.0. Nor does one
 * that a task of this node has in the mode `host`, because Docker must be able to bind it.
 */
export function relayedPorts({ mesh, services, tasks }: NetworkView): readonly PublishedPort[] {
  if (mesh.ipv6 !== true) return [];
  const hostPorts = new Set(tasks.flatMap((task) => task.hostPorts).map((port) => portName(port)));
  return services
    .flatMap(({ ports }) => ports)
    .filter((port) => (port.hostIp ?? "") === "" && !hostPorts.has(portName(port)));
}

/** Returns a name such as "8080/tcp". */
export function portName({ published, protocol }: PublishedPort): string {
  return `${published}/${protocol}`;
}

/** Returns the address from which the relay connects for a client. It is the same on every node. */
export function relaySourceOf(clientAddress: string): string {
  const { base, prefixLength } = parseCidr(RELAY_SOURCES);
  return renderAddress(base + (hashOf(clientKeyOf(clientAddress)) % 2 ** (32 - prefixLength)));
}
