// Divides the cluster's IPv4 address pool into a /24 subnet for each node and a range for service addresses. Pure.

import { DavitError } from "../../base/errors.ts";
import { type Cidr, parseCidr, renderAddress, renderCidr } from "../../base/ip-address.ts";

/**
 * Prefix length of a node's subnet. Its 254 addresses are more than the containers that one host is expected to run.
 */
export const NODE_SUBNET_BITS = 24;

/** Service addresses use the last 1/2^3 (one eighth) of the pool. */
const SERVICE_POOL_EXTRA_PREFIX_BITS = 3;
/** The highest node number. It must fit in one byte, because firewall marks and link addresses are derived from it. */
const MAX_NODE_NUMBER = 254;

/**
 * Parses an address pool and checks its size: it must hold several node subnets and the service range, and be no larger
 * than a private range (/8). Throws `invalid_input`.
 */
export function parseAddressPool(text: string): Cidr {
  const pool = parseCidr(text);
  const maxBits = NODE_SUBNET_BITS - SERVICE_POOL_EXTRA_PREFIX_BITS;
  if (pool.prefixLength > maxBits || pool.prefixLength < 8) {
    throw new DavitError("invalid_input", `address pool ${text}: must be between /8 and /${maxBits}`, {
      hint: `each node takes a /${NODE_SUBNET_BITS} of the pool, and services take its last eighth: a /16 has room for ${lastNodeNumber({ base: 0, prefixLength: 16 })} nodes, a /${maxBits} for ${lastNodeNumber({ base: 0, prefixLength: maxBits })}`,
    });
  }
  return pool;
}

/** Returns the part of the pool that is used for service addresses. No node subnet overlaps it. */
export function servicePool(pool: Cidr): Cidr {
  const size = 2 ** (32 - pool.prefixLength);
  const partCount = 2 ** SERVICE_POOL_EXTRA_PREFIX_BITS;
  return {
    base: pool.base + (size / partCount) * (partCount - 1),
    prefixLength: pool.prefixLength + SERVICE_POOL_EXTRA_PREFIX_BITS,
  };
}

function lastNodeNumber(pool: Cidr): number {
  const partCount = 2 ** SERVICE_POOL_EXTRA_PREFIX_BITS;
  const count = (2 ** (NODE_SUBNET_BITS - pool.prefixLength) / partCount) * (partCount - 1);
  return Math.min(count - 1, MAX_NODE_NUMBER);
}

/** Returns the index of a node's subnet in the pool, 1–254. */
export function nodeNumber(pool: Cidr, subnet: string): number {
  return (parseCidr(subnet).base - pool.base) / 2 ** (32 - NODE_SUBNET_BITS);
}

/** Returns a node's address on the mesh (the network between nodes). The address is in subnet 0, which no node gets. */
export function meshAddress(pool: Cidr, subnet: string): string {
  return renderAddress(pool.base + nodeNumber(pool, subnet));
}

/** Returns the first free subnet after subnet 0, or undefined if the pool is exhausted. */
export function nextSubnet(pool: Cidr, usedSubnets: ReadonlySet<string>): string | undefined {
  const size = 2 ** (32 - NODE_SUBNET_BITS);
  for (let index = 1; index <= lastNodeNumber(pool); index++) {
    const subnet = renderCidr({ base: pool.base + index * size, prefixLength: NODE_SUBNET_BITS });
    if (!usedSubnets.has(subnet)) return subnet;
  }
  return undefined;
}

/**
 * Returns the first free service address after `lastAddress`, wrapping around at the end of the range. Returns
 * undefined if all are in use.
 */
export function nextServiceAddress(
  pool: Cidr,
  usedAddresses: ReadonlySet<string>,
  lastAddress: string | undefined,
): string | undefined {
  const { base, prefixLength } = servicePool(pool);
  const size = 2 ** (32 - prefixLength);
  // the loop skips the network address and the broadcast address
  const startOffset = lastAddress === undefined ? 0 : parseCidr(`${lastAddress}/32`).base - base;
  for (let step = 1; step <= size; step++) {
    const offset = (startOffset + step) % size;
    if (offset === 0 || offset === size - 1) continue;
    const address = renderAddress(base + offset);
    if (!usedAddresses.has(address)) return address;
  }
  return undefined;
}

/** Returns the first address of a node's subnet. It belongs to the bridge, and the node's resolver listens on it. */
export function gatewayOf(subnet: string): string {
  return renderAddress(parseCidr(subnet).base + 1);
}
