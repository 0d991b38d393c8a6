// Defines what only happens in a cluster with sites: faults of uplinks and gateways, commands about gateways and leases,
// and services that ask for edge nodes.

import { updateNode } from "#core/commands/nodes/nodes.ts";
import { gatewaysOf } from "#core/facts/nodes/sites.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import type { State } from "#core/model/world.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";
import { type Fault, fault } from "../workload/faults.ts";
import type { UserAction } from "../workload/placement-actions.ts";
import type { Cluster } from "../world/cluster.ts";
import { publicNameOf } from "./site-network.ts";

function uplinkFault(name: string, everyMs: number, lastsMs: number): Fault {
  return fault(name, everyMs, lastsMs, ({ sites }, _, chance) =>
    sites?.cut(chance.pick([...sites.uplinks.keys()]) ?? ""),
  );
}

export const SITE_FAULTS: readonly Fault[] = [
  uplinkFault("uplink flaps", 50_000, 20_000),
  uplinkFault("site cut off", 250_000, 200_000),
  fault("gateway loses power", 150_000, 60_000, ({ nodes, machine }, _, chance) => {
    const gateway = chance.pick(gatewaysOf(machine.file.state));
    const host = nodes.find(({ id }) => id === gateway?.id);
    host?.powerOff();
    return () => host?.powerOn();
  }),
];

/** A join ends with the node's first session. Until then davit lets the user change or remove the gateway. */
export function hasUnfinishedJoin({ node, nodeStatus }: State): boolean {
  return [...node.keys()].some((id) => !nodeStatus.has(id));
}

/** Returns a command that changes a lease or a gateway. None is forced, and some addresses are mistyped. */
export function randomSiteAction({ nodes, state }: Cluster, chance: SeededRandom): UserAction | undefined {
  const host = chance.pick(nodes);
  if (host === undefined) return undefined;
  if (host.plan.site !== undefined) {
    const leaseMs = chance.oneOf(15_000, 30_000, 60_000, 120_000);
    return { what: `lease of ${host.name} ${leaseMs} ms`, command: updateNode({ ref: host.id, patch: { leaseMs } }) };
  }
  if (hasUnfinishedJoin(state)) return undefined;
  const address = chance.oneOf(publicNameOf(host), publicNameOf(host), "mistyped.example.com", undefined, undefined);
  const patch = { gateway: address === undefined ? null : { host: address } };
  return { what: `gateway ${host.name} at ${address ?? "none"}`, command: updateNode({ ref: host.id, patch }) };
}

/** Lets most services ask for one site, for all edge nodes or for all nodes. */
export function withRandomSites(spec: ServiceSpec, chance: SeededRandom): ServiceSpec {
  const choice = chance.oneOf(undefined, "node.site shop", "node.site shop", "node.edge true", "node.site *");
  if (choice === undefined) return spec;
  const [attribute = "", value = ""] = choice.split(" ");
  const { placement } = spec.template;
  const constraints = [...placement.constraints, { attribute, operator: "==", value } as const];
  return { ...spec, template: { ...spec.template, placement: { ...placement, constraints } } };
}
