// Recreates the networks that the coordinator's backup lacks, and corrects the owners that have changed since. Pure.

import { deepEqual } from "../base/canonical.ts";
import type { ServiceId } from "../base/ids.ts";
import type { NetworkOwnership, RoutesSection } from "../model/network/routes.ts";
import type { Network } from "../model/records.ts";
import { buildNetworkSection } from "../routes/cluster-routes.ts";
import type { AdoptionBuilder } from "./draft.ts";
import { serviceRoutesOf } from "./reports.ts";

export function adoptNetworks(draft: AdoptionBuilder, serviceId: ServiceId, routes: readonly RoutesSection[]): void {
  const existingNames = new Set([...draft.state.network.values()].map(({ name }) => name));
  for (const { network: name } of serviceRoutesOf(routes, serviceId)?.networks ?? []) {
    if (existingNames.has(name)) continue;
    const internal = routes.some((section) => section.kind === "network" && section.name === name && section.internal);
    putNetwork(draft, { name, internal, ...ownerOf(name, routes) });
  }
}

/** Gives each network the owner that the nodes have stored, even if no task runs on it. */
export function adoptNetworkOwners(draft: AdoptionBuilder, routes: readonly RoutesSection[]): void {
  const known = new Map([...draft.state.network.values()].map((network) => [network.name, network]));
  for (const { name, internal, ownership } of routes.filter((section) => section.kind === "network")) {
    const existing = known.get(name);
    if (ownership !== undefined && !deepEqual(ownership, existing && buildNetworkSection(existing).ownership))
      putNetwork(draft, { ...ownership, name, internal }, existing);
  }
}

function putNetwork(
  draft: AdoptionBuilder,
  settings: NetworkOwnership & Pick<Network, "name" | "internal">,
  existing?: Network,
): void {
  const record: Network = {
    ...settings,
    id: existing?.id ?? draft.context.newId<"network">(),
    index: (existing?.index ?? 0) + 1,
    createdAtMs: existing?.createdAtMs ?? draft.context.nowMs,
    driver: "bridge",
    labels: {},
  };
  draft.apply({ op: "put", kind: "network", record });
}

/**
 * Old routes list a network's members, but not its owner. So a stack gets the network if the name says
 * so, or if it is alone there and not confined. Any other network is external, until a deployment defines it.
 */
function ownerOf(name: string, routes: readonly RoutesSection[]): NetworkOwnership {
  const members = routes
    .filter((section) => section.kind === "service")
    .filter(({ networks }) => networks.some(({ network }) => network === name));
  const named = members.filter(({ stack }) => stack !== undefined && name.startsWith(`${stack}_`));
  const stacks = new Set((named.length > 0 ? named : members).map(({ stack }) => stack));
  if (stacks.size > 1 || (named.length === 0 && members.some(({ isConfined }) => isConfined)))
    return { external: true };
  const [stack] = stacks;
  return { ...(stack !== undefined && { stack }), external: false };
}
