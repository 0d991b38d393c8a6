// Estimates how many firewall rules and DNS entries a stack adds to every node. A node loads the rules of all stacks in
// one transaction, so one stack's rules delay those of the others. Settings multiply here, so the limits on tasks, ports
// and bytes do not bound the result. Pure.

import { wakePortsOf } from "../../model/scale.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";

/** A set counts as this many rules, because the kernel's time to load sets grows with the square of their number. */
const RULES_PER_SET = 20;
/** `balance: client` needs a map of up to 128 ranges for the service's address, and one for each published port. */
const RULES_PER_CLIENT_MAP = 60;

export type RuleSource = {
  readonly spec: ServiceSpec;
  readonly tasks: number;
  /** The name by which policies allow this service, if it is a copy that `davit run` has made. */
  readonly copyOf?: string;
};

export function countNetworkRules(services: readonly RuleSource[], networkCount: number): number {
  const copies = Map.groupBy(services, ({ copyOf }) => copyOf);
  let count = networkCount * RULES_PER_SET;
  for (const service of services) {
    count += balancingRules(service) + membershipRules(service);
    for (const { from, ports } of service.spec.reach?.policy ?? []) {
      const sets = Math.max(1, new Set(ports.map(({ protocol }) => protocol)).size);
      count += (1 + (copies.get(from)?.length ?? 0)) * (sets * RULES_PER_SET + ports.length);
    }
  }
  return count;
}

function balancingRules({ spec, tasks }: RuleSource): number {
  const { template, reach } = spec;
  const chains = 1 + template.ports.filter(({ mode }) => mode !== "host").length;
  const map = reach?.balance === "client" && tasks > 1 ? RULES_PER_CLIENT_MAP : 0;
  // A port that wakes the service has a listener on each node, and sets for the callers on edge nodes.
  return chains * (tasks + map) + wakePortsOf(spec).length * RULES_PER_SET;
}

/** Each network adds a rule for the service's outgoing connections and one for its address, and has its tasks and names. */
function membershipRules({ spec: { template, reach }, tasks }: RuleSource): number {
  const perNetwork = 2 + tasks + (reach?.names?.length ?? 0);
  return template.networks.reduce((count, { aliases }) => count + perNetwork + aliases.length, 0);
}
