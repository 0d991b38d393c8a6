// Plans the nftables chains for the connections of the IPv6 relay (see ipv6-relay-plan.ts). The chains of published
// ports choose a task for them. These chains add what a connection from outside gets on its way in, so that the task's
// node cannot tell the difference. Pure.

import type { NetworkView } from "#ports/node-network.ts";
import { BRIDGE } from "../../plan/base/types.ts";
import { RELAY_ADDRESS, RELAY_SOURCES, relayedPorts, SUBSTITUTE_ADDRESS } from "../base/ipv6-relay-plan.ts";
import { PUBLISHED_MARK, VXLAN_LINK } from "../base/mesh-names.ts";
import { hex } from "./rule-inputs.ts";
import type { Chain } from "./ruleset.ts";

/**
 * `route_relayed` runs after the destination NAT. It sends connections to other nodes through the tunnel. `guard_relayed`
 * refuses those that found no task, because they would reach a program on the host. `leave_relayed` runs before the
 * chain `leave`, which would give them the node's address.
 */
export function relayChains(view: NetworkView): readonly (readonly [string, Chain])[] {
  if (relayedPorts(view).length === 0) return [];
  const mark = hex(PUBLISHED_MARK);
  return [
    [
      "route_relayed",
      {
        hook: "type route hook output priority -95; policy accept;",
        rules: [`ip saddr ${RELAY_SOURCES} ct mark & ${mark} != 0 meta mark set ${mark}`],
      },
    ],
    [
      "guard_relayed",
      {
        hook: "type filter hook output priority filter + 5; policy accept;",
        rules: [`ip daddr ${RELAY_ADDRESS} goto refused`],
      },
    ],
    [
      "leave_relayed",
      {
        hook: "type nat hook postrouting priority srcnat - 6; policy accept;",
        rules: [`ip saddr ${RELAY_SOURCES} oifname { "${BRIDGE}", "${VXLAN_LINK}" } snat to ${SUBSTITUTE_ADDRESS}`],
      },
    ],
  ];
}
