// Inspects the host network that carries the mesh (the private network between the nodes). Resolves the endpoint
// address of each other node, and finds the MTU towards that address. Host names are resolved on every call; if a
// lookup fails, the last known address is used.

import { lookup } from "node:dns/promises";
import { isIPv4 } from "node:net";
import type { MeshRoutes } from "../../../../src/core/model/routes.ts";
import type { Log } from "../../../../src/ports/log.ts";
import type { RunHostCommand } from "../run-command.ts";

const LOOKUP_TIMEOUT_MS = 2_000;
/** The Ethernet MTU, used if no route gives one. */
const DEFAULT_MTU = 1_500;

/** Resolves a name to an IPv4 address. Returns undefined on failure or timeout. */
export type Lookup = (name: string) => Promise<string | undefined>;

/** Resolves a name with the host's resolver. */
export const resolveHostName: Lookup = async (name) => {
  const { promise: timeout, resolve } = Promise.withResolvers<undefined>();
  const timer = setTimeout(() => resolve(undefined), LOOKUP_TIMEOUT_MS);
  try {
    const resolved = await Promise.race([lookup(name, { family: 4 }), timeout]);
    return resolved?.address;
  } catch {
    return undefined;
  } finally {
    clearTimeout(timer);
  }
};

export class EndpointResolver {
  readonly #lookup: Lookup;
  readonly #log: Log;
  readonly #lastAddresses = new Map<string, string>();

  constructor(lookUpName: Lookup, log: Log) {
    this.#lookup = lookUpName;
    this.#log = log;
  }

  /**
   * Returns the addresses by node id. A node is included if its endpoint is an IPv4 address or has resolved at least
   * once.
   */
  async resolveAll(nodes: MeshRoutes["nodes"]): Promise<ReadonlyMap<string, string>> {
    const resolved = await Promise.all(
      nodes.map(async ({ nodeId, name, endpoint }): Promise<readonly [string, string] | undefined> => {
        const address = await this.#addressOf(name, endpoint.host);
        return address === undefined ? undefined : [nodeId, address];
      }),
    );
    return new Map(resolved.filter((pair) => pair !== undefined));
  }

  async #addressOf(node: string, host: string): Promise<string | undefined> {
    if (isIPv4(host)) return host;
    const address = await this.#lookup(host);
    if (address !== undefined) this.#lastAddresses.set(host, address);
    else
      this.#log.warn("a node's endpoint does not resolve to an IPv4 address", {
        node,
        host,
        lastAddress: this.#lastAddresses.get(host) ?? "none",
      });
    return this.#lastAddresses.get(host);
  }
}

/** Returns the interfaces that route to these addresses. Without addresses, it uses the default route. */
export async function findUplinks(run: RunHostCommand, addresses: readonly string[]): Promise<readonly string[]> {
  const targets = addresses.length === 0 ? ["192.0.2.1"] : addresses;
  const links = await Promise.all(
    targets.map(async (address) => parseRouteDevice(await run(["ip", "-j", "route", "get", address]))),
  );
  return [...new Set(links.filter((link) => link !== undefined))];
}

/** Returns the smallest MTU of these interfaces. */
export function smallestMtu(links: readonly string[], mtuOf: (link: string) => number | undefined): number {
  const mtus = links.map((link) => mtuOf(link)).filter((mtu) => mtu !== undefined);
  return mtus.length === 0 ? DEFAULT_MTU : Math.min(...mtus);
}

function parseRouteDevice(result: { readonly exitCode: number; readonly stdout: string }): string | undefined {
  if (result.exitCode !== 0) return undefined;
  const [route] = JSON.parse(result.stdout) as readonly { readonly dev?: string; readonly type?: string }[];
  return route?.dev === "lo" ? undefined : route?.dev;
}
