// Plans the rules that decide which containers may connect to each other. Each network gets an address set. Each
// combination of networks gets a chain of allowed destinations; the map `senders` picks that chain by source address.
// Each service with an access policy gets a chain of allowed clients; the map `narrowed` picks that chain by
// destination address. All nodes have the same sets, so a connection is checked at both ends. An unknown address can
// reach nothing. Pure.

import { networksOfEndpoint, type ServiceRoutes } from "#core/model/network/routes.ts";
import type { NetworkView } from "#ports/node-network.ts";
import { setElements, networkSetName, objectName } from "./rule-inputs.ts";
import type { Chain, NamedSet } from "./ruleset.ts";

export type NetworkAccessRules = {
  readonly sets: ReadonlyMap<string, NamedSet>;
  readonly chains: ReadonlyMap<string, Chain>;
};

/**
 * The first part of an nftables condition. It matches connections that entered through a port published by davit or
 * Docker, not through a service address. To complete it, append the range of service addresses (the service pool).
 */
export const MATCH_PUBLISHED_PORT = "ct status dnat ct original ip daddr != ";

export function planNetworkAccess(view: NetworkView, servicePool: string): NetworkAccessRules {
  const internalNetworks = new Set(view.networks.filter((network) => network.internal).map((network) => network.name));
  const egressJumps = new Map<string, string>();
  const policyJumps = new Map<string, string>();
  const members = new Map<string, Set<string>>();
  const chains = new Map<string, Chain>();
  const callers = new Set<string>();
  const addEgressChain = (attachments: ServiceRoutes["networks"]) => {
    const networks = [...new Set(attachments.map(({ network }) => network))].toSorted();
    const egressChain = objectName("from", ...networks);
    if (!chains.has(egressChain)) chains.set(egressChain, { rules: egressRules(networks, internalNetworks) });
    return { networks, egressChain };
  };
  for (const service of view.services) {
    const ofService = addEgressChain(service.networks);
    const policyChain = objectName("to", service.name, service.serviceId);
    if (service.policy !== undefined) {
      chains.set(policyChain, { rules: policyRules(service.policy, servicePool) });
      for (const rule of service.policy) callers.add(rule.from);
    }
    for (const network of ofService.networks) if (!members.has(network)) members.set(network, new Set());
    for (const endpoint of service.endpoints) {
      const { address, excludedNetworks } = endpoint;
      const { networks, egressChain } =
        excludedNetworks === undefined ? ofService : addEgressChain(networksOfEndpoint(service, endpoint));
      egressJumps.set(address, `goto ${egressChain}`);
      if (service.policy !== undefined) policyJumps.set(address, `jump ${policyChain}`);
      for (const network of networks) members.get(network)?.add(address);
    }
  }
  const sets = new Map<string, NamedSet>([
    ["senders", { type: "ipv4_addr : verdict", elements: egressJumps }],
    ["narrowed", { type: "ipv4_addr : verdict", elements: policyJumps }],
  ]);
  for (const [network, addresses] of members) sets.set(networkSetName(network), addressSet(addresses));
  for (const caller of callers) {
    const endpoints = view.services.find((service) => service.serviceId === caller)?.endpoints ?? [];
    sets.set(callerSetName(caller), addressSet(endpoints.map(({ address }) => address)));
  }
  return { sets, chains };
}

/** Returns the name of a caller's address set. A caller is a service that a policy lists as an allowed client. */
export function callerSetName(serviceId: string): string {
  return objectName("caller", serviceId);
}

function addressSet(addresses: Iterable<string>): NamedSet {
  return { type: "ipv4_addr", elements: setElements(addresses) };
}

/**
 * Allows traffic to members of the same networks, and to the outside unless all those networks are internal. The chain
 * `passed` accepts, `refused` rejects, and `outward` accepts only traffic that leaves the cluster or uses a published
 * port.
 */
function egressRules(networks: readonly string[], internalNetworks: ReadonlySet<string>): readonly string[] {
  const isInternalOnly = networks.length > 0 && networks.every((network) => internalNetworks.has(network));
  return [
    ...networks.map((network) => `ip daddr @${networkSetName(network)} goto passed`),
    isInternalOnly ? "goto refused" : "goto outward",
  ];
}

/**
 * Enforces a service's policy. For an allowed client, the chain ends with `return`, and the client's networks are then
 * checked as usual. All other clients are rejected.
 */
function policyRules(policy: NonNullable<ServiceRoutes["policy"]>, servicePool: string): readonly string[] {
  const allowRules = policy.flatMap(({ from, ports }) =>
    (["tcp", "udp"] as const).flatMap((protocol) => {
      const numbers = [...new Set(ports.filter((port) => port.protocol === protocol).map(({ port }) => port))];
      if (numbers.length === 0) return [];
      return [
        `ip saddr @${callerSetName(from)} ${protocol} dport { ${numbers.toSorted((a, b) => a - b).join(", ")} } return`,
      ];
    }),
  );
  return [`${MATCH_PUBLISHED_PORT}${servicePool} return`, ...allowRules, "goto refused"];
}
