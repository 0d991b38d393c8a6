// Plans a node's complete nftables table from its network view. It combines load balancing (service-chains.ts), NAT and
// marks (translation.ts), network membership (membership.ts) and the filter chains (isolation-rules.ts). Pure.

import { bindablePorts, isAnyAddress } from "../../../../src/core/model/published-port.ts";
import type { NetworkView } from "../../../../src/ports/node-network.ts";
import { PEER_MARK, tunnelAddress } from "../mesh/names.ts";
import { planDoors } from "./doors.ts";
import { elementsOf, hex, type HostFacts, type Places, placesOf } from "./facts.ts";
import { ends, guards } from "./guards.ts";
import { planMembership } from "./membership.ts";
import { TABLE } from "./names.ts";
import type { NamedSet, Ruleset } from "./ruleset.ts";
import { translation } from "./translation.ts";

/** Throws `unavailable` if the mesh does not list this node yet. */
export function planFirewall(view: NetworkView, facts: HostFacts): Ruleset {
  const places = placesOf(view, facts);
  const doors = planDoors(view);
  const membership = planMembership(view, places.servicePool);
  return {
    table: TABLE,
    sets: new Map([...fixedSets(view, places), ...doors.sets, ...membership.sets]),
    chains: new Map([
      ...ends(places),
      ...doors.chains,
      ...membership.chains,
      ...translation(places),
      ...guards(places, view.activations),
    ]),
  };
}

function fixedSets(view: NetworkView, places: Places): readonly (readonly [string, NamedSet])[] {
  const entries = places.peers.map((number) => [tunnelAddress(number), hex(PEER_MARK + number)] as const);
  const own = view.tasks
    .filter((task) => task.container.networkMode === undefined)
    .map((task) => `${task.address} . ${task.address}`);
  const hostPorts = bindablePorts(view.tasks.flatMap((task) => task.hostPorts));
  const everywhere = hostPorts.filter((port) => isAnyAddress(port.hostIp));
  const atOne = hostPorts.filter((port) => !everywhere.includes(port));
  return [
    ["nodes", { type: "ipv4_addr", elements: elementsOf(places.nodes) }],
    ["gateways", { type: "ipv4_addr", elements: elementsOf(places.gateways) }],
    ["underlay", { type: "ipv4_addr", elements: elementsOf(places.underlay) }],
    ["entries", { type: "ether_addr : mark", elements: new Map(entries) }],
    ["own", { type: "ipv4_addr . ipv4_addr", elements: elementsOf(own.toSorted()) }],
    [
      "host_ports",
      {
        type: "inet_proto . inet_service",
        elements: elementsOf(everywhere.map((port) => `${port.protocol} . ${port.published}`).toSorted()),
      },
    ],
    [
      "host_ports_at",
      {
        type: "ipv4_addr . inet_proto . inet_service",
        elements: elementsOf(atOne.map((port) => `${port.hostIp} . ${port.protocol} . ${port.published}`).toSorted()),
      },
    ],
  ];
}
