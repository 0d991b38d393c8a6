// Checks `ipv4_address` and `ipv6_address`. davit ignores both keys and assigns addresses itself. That is harmless
// unless something relies on the fixed address. So davit rejects a Compose file that uses the address elsewhere, for
// example as a DNS server. Pure.

import { type ComposeNode, get, type MapNode, type ScalarNode } from "../tree/node.ts";
import type { ComposeReader } from "../values/reader.ts";

const ADDRESS_KEYS = ["ipv4_address", "ipv6_address"] as const;
/** Matches possible IP addresses inside a string: 172.20.0.2#5053, http://[fd00::2]/. */
const ADDRESS_PATTERN = /\d+(?:\.\d+){3}|[\da-f]*:[\da-f:]+/gi;

export function checkFixedAddresses(
  reader: ComposeReader,
  mergedFile: MapNode,
  activeServices: readonly (readonly [string, MapNode])[],
): void {
  const owners = new Map<string, { readonly service: string; readonly path: string }>();
  const declarations = new Set<ComposeNode>();
  for (const [service, map] of activeServices) {
    const networks = get(map, "networks");
    if (networks?.kind !== "map") continue;
    for (const [network, { node }] of networks.entries) {
      for (const key of ADDRESS_KEYS) {
        const address = node.kind === "map" ? get(node, key) : undefined;
        if (address?.kind !== "scalar" || address.text === "") continue;
        owners.set(address.text, { service, path: `services.${service}.networks.${network}.${key}` });
        declarations.add(address);
      }
    }
  }
  if (owners.size === 0) return;
  for (const node of scalarsOf(mergedFile)) {
    if (declarations.has(node)) continue;
    for (const [address] of node.text.matchAll(ADDRESS_PATTERN)) {
      const owner = owners.get(address);
      if (owner !== undefined)
        reader.reportProblem(
          node.at,
          owner.path,
          `'${address}' is a fixed address, but davit assigns the addresses: use the service's name, ${owner.service}`,
        );
    }
  }
}

function* scalarsOf(node: ComposeNode): Iterable<ScalarNode> {
  switch (node.kind) {
    case "scalar":
      yield node;
      return;
    case "list":
      for (const item of node.items) yield* scalarsOf(item);
      return;
    case "map":
      for (const entry of node.entries.values()) yield* scalarsOf(entry.node);
  }
}
