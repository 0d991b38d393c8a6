// Inspects the host network that carries the mesh (the private network between the nodes). Resolves the endpoint
// address of each other node, and finds the MTU towards that address. Host names are resolved on every call, unless the
// caller is content with the last address. If a lookup fails, the last known address is used.

import { lookup } from "node:dns/promises";
import { isIpv4, isIpv6, overlaps, withoutBrackets } from "#core/base/ip-address.ts";
import { gatewaysFor } from "#core/mesh/paths.ts";
import type { MeshNode, MeshRoutes } from "#core/model/network/routes.ts";
import type { Log } from "#ports/log.ts";
import { hasRouteTo } from "#system/has-route.ts";
import type { RunHostCommand } from "../../os/run-command.ts";

const LOOKUP_TIMEOUT_MS = 2_000;
/** The MTU of Ethernet and of the internet. It is also used if no route gives one. */
const DEFAULT_MTU = 1_500;
const PRIVATE_NETWORKS = [
  "10.0.0.0/8",
  "172.16.0.0/12",
  "192.168.0.0/16",
  "100.64.0.0/10",
  "169.254.0.0/16",
  "fc00::/7",
];

/** Resolves a name to one address. Returns undefined on failure or timeout. */
export type Lookup = (name: string) => Promise<string | undefined>;

/** Resolves a name with the host's resolver. */
export const resolveHostName: Lookup = async (name) => {
  const { promise: timeout, resolve } = Promise.withResolvers<undefined>();
  const timer = setTimeout(() => resolve(undefined), LOOKUP_TIMEOUT_MS);
  try {
    const addressOf = async (family: 4 | 6): Promise<string> => (await lookup(name, { family })).address;
    return await Promise.race([chooseAddress(addressOf, hasRouteTo), timeout]);
  } finally {
    clearTimeout(timer);
  }
};

/** Returns a name's IPv4 address, unless it has none, or this host has a route only to its IPv6 address. */
export async function chooseAddress(
  addressOf: (family: 4 | 6) => Promise<string>,
  hasRoute: (address: string) => Promise<boolean>,
): Promise<string | undefined> {
  const ipv4 = await addressOf(4).catch(() => undefined);
  if (ipv4 !== undefined && (await hasRoute(ipv4))) return ipv4;
  const ipv6 = await addressOf(6).catch(() => undefined);
  return ipv4 === undefined || (ipv6 !== undefined && (await hasRoute(ipv6))) ? ipv6 : ipv4;
}

export class EndpointResolver {
  readonly #lookup: Lookup;
  readonly #log: Log;
  readonly #lastAddresses = new Map<string, string>();

  constructor(lookUpName: Lookup, log: Log) {
    this.#lookup = lookUpName;
    this.#log = log;
  }

  /**
   * Returns the addresses by node id. A node is included if its endpoint is an IP address or has resolved at least
   * once. A node for which `keepsAddress` is true is not looked up again.
   */
  async resolveAll(
    nodes: MeshRoutes["nodes"],
    keepsAddress: (node: MeshNode) => boolean = () => false,
  ): Promise<ReadonlyMap<string, string>> {
    const resolved = await Promise.all(
      nodes.map(async (node): Promise<readonly [string, string] | undefined> => {
        const host = withoutBrackets(node.endpoint.host);
        const keptAddress = keepsAddress(node) ? this.#lastAddresses.get(host) : undefined;
        const address = keptAddress ?? (await this.#addressOf(node.name, host));
        return address === undefined ? undefined : [node.nodeId, address];
      }),
    );
    return new Map(resolved.filter((pair) => pair !== undefined));
  }

  async #addressOf(node: string, host: string): Promise<string | undefined> {
    if (isIpv4(host) || isIpv6(host)) return host;
    const address = await this.#lookup(host);
    if (address !== undefined) this.#lastAddresses.set(host, address);
    else
      this.#log.warn("a node's endpoint does not resolve to an address", {
        node,
        host,
        lastAddress: this.#lastAddresses.get(host) ?? "none",
      });
    return this.#lastAddresses.get(host);
  }
}

/**
 * Returns the endpoints that the node can send to. An address of another IP version than the node's own needs a route.
 * A peer that is left out can still connect to this node, and WireGuard then uses the address that the peer's packets
 * come from. A gateway cannot do that, so it always stays: the uplink may come up later. The mesh without encryption
 * uses only IPv4.
 */
export async function usableEndpoints(
  run: RunHostCommand,
  endpoints: ReadonlyMap<string, string>,
  mesh: MeshRoutes,
  nodeId: string,
): Promise<ReadonlyMap<string, string>> {
  if (mesh.encryption === "off") return new Map([...endpoints].filter(([, address]) => isIpv4(address)));
  const isSelfIpv6 = isIpv6(endpoints.get(nodeId) ?? "");
  const usable = new Map(endpoints);
  const gatewayIds = new Set<string>(gatewaysFor(mesh, nodeId).map((gateway) => gateway.nodeId));
  for (const [id, address] of endpoints) {
    if (isIpv6(address) === isSelfIpv6 || gatewayIds.has(id)) continue;
    if ((await run(["ip", "-j", "route", "get", address])).exitCode !== 0) usable.delete(id);
  }
  return usable;
}

/** Returns the interfaces that route to these addresses. Without addresses, it uses the default route. */
export async function findUplinks(run: RunHostCommand, addresses: readonly string[]): Promise<readonly string[]> {
  if (addresses.length === 0) {
    const ipv4Links = await findUplinks(run, ["192.0.2.1"]);
    return ipv4Links.length > 0 ? ipv4Links : await findUplinks(run, ["2001:db8::1"]);
  }
  const links = await Promise.all(
    addresses.map(async (address) => parseRouteDevice(await run(["ip", "-j", "route", "get", address]))),
  );
  return [...new Set(links.filter((link) => link !== undefined))];
}

/** Returns the smallest MTU of these interfaces. */
export function smallestMtu(links: readonly string[], mtuOf: (link: string) => number | undefined): number {
  const mtus = links.map((link) => mtuOf(link)).filter((mtu) => mtu !== undefined);
  return mtus.length === 0 ? DEFAULT_MTU : Math.min(...mtus);
}

/** Limits a link's MTU to what reaches these addresses. A cloud's jumbo frames do not pass its internet gateway. */
export function mtuTowards(addresses: readonly string[], linkMtu: number): number {
  const arePrivate = addresses.every((address) => PRIVATE_NETWORKS.some((network) => overlaps(network, address)));
  return arePrivate ? linkMtu : Math.min(linkMtu, DEFAULT_MTU);
}

function parseRouteDevice(result: { readonly exitCode: number; readonly stdout: string }): string | undefined {
  if (result.exitCode !== 0) return undefined;
  const [route] = JSON.parse(result.stdout) as readonly { readonly dev?: string; readonly type?: string }[];
  return route?.dev === "lo" ? undefined : route?.dev;
}
