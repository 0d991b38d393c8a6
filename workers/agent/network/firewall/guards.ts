// Plans the nftables chains that isolate containers: they drop spoofed source addresses, decide which traffic is
// forwarded, and limit access to the host. Unknown traffic is dropped, so a node with outdated rules allows less, never
// more. Pure.

import type { NetworkView } from "../../../../src/ports/node-network.ts";
import { BRIDGE } from "../../plan/types.ts";
import { OTHER_PORT } from "../dns/resolver-part.ts";
import { PEER_MARK } from "../mesh/names.ts";
import { hex, OUR_LINKS, type Places } from "./facts.ts";
import { CAME_BY_PORT } from "./membership.ts";
import { PASSED_MARK } from "./names.ts";
import type { Chain } from "./ruleset.ts";

const REPLIES = "ct state established,related";
/** Matches DNS traffic: port 53, and the fallback port that the resolver uses if another program has bound 53. */
const FOR_NAMES = `meta l4proto { tcp, udp } th dport { 53, ${OTHER_PORT} }`;

/**
 * Returns the chains that give the final verdict. Denied connections are rejected, not dropped, so clients do not wait
 * for a timeout. The rejection is a TCP reset. After NAT, a reset would have the wrong source address, so ICMP is used,
 * which clients also treat as "connection refused".
 */
export function ends(places: Places): readonly (readonly [string, Chain])[] {
  return [
    ["passed", { rules: [`meta mark set meta mark | ${hex(PASSED_MARK)}`, "accept"] }],
    [
      "refused",
      {
        rules: [
          "ct status & dnat == 0 meta l4proto tcp reject with tcp reset",
          "reject with icmp type port-unreachable",
        ],
      },
    ],
    [
      "outward",
      {
        rules: [
          `${CAME_BY_PORT}${places.servicePool} goto passed`,
          `ip daddr ${places.pool} goto refused`,
          "goto passed",
        ],
      },
    ],
  ];
}

/** Returns the filter chains: first for source addresses, then for forwarded traffic, then for the host itself. */
export function guards(places: Places, activations: NetworkView["activations"]): readonly (readonly [string, Chain])[] {
  const { pool, subnet, gateway, servicePool } = places;
  return [
    [
      "check_source",
      {
        hook: "type filter hook prerouting priority raw; policy accept;",
        rules: [
          'iifname != "lo" ip daddr 127.0.0.0/8 drop',
          `iifname "${BRIDGE}" ip saddr != ${subnet} drop`,
          `iifname "${BRIDGE}" ip saddr ${gateway} drop`,
          `iifname != { "lo", "${BRIDGE}" } ip saddr ${subnet} drop`,
          ...(places.isEncrypted ? [`iifname != ${OUR_LINKS} ip saddr ${pool} drop`] : []),
        ],
      },
    ],
    [
      "guard_forwarded",
      {
        hook: "type filter hook forward priority filter - 10; policy accept;",
        rules: [`ip saddr ${pool} goto judge`, `ip daddr ${pool} goto judge`],
      },
    ],
    [
      "judge",
      {
        rules: [
          `${REPLIES} goto passed`,
          `ct mark & ${hex(PEER_MARK)} != 0 goto passed`,
          "ip saddr @nodes goto passed",
          `ip daddr ${servicePool} goto refused`,
          `ip saddr != ${pool} ct status dnat goto passed`,
          `ip saddr != ${pool} drop`,
          `ip daddr @gateways ${FOR_NAMES} goto passed`,
          "ip daddr vmap @narrowed",
          "ip saddr vmap @senders",
          "drop",
        ],
      },
    ],
    [
      "guard_host",
      {
        hook: "type filter hook input priority filter - 10; policy accept;",
        rules: [`ip saddr ${pool} ip saddr != @nodes goto host_door`],
      },
    ],
    ["host_door", { rules: hostRules(places, activations) }],
    [
      "guard_own",
      {
        hook: "type filter hook output priority filter + 5; policy accept;",
        rules: [`ip daddr ${servicePool} goto refused`],
      },
    ],
  ];
}

/**
 * Allows containers to reach only these services on the host: DNS, the activator for sleeping services, host ports
 * published through Docker, and the ingress.
 */
function hostRules({ gateway, pool }: Places, activations: NetworkView["activations"]): readonly string[] {
  const held = [...(activations?.values() ?? [])].flatMap(({ ports }) => [...ports.values()]).toSorted((a, b) => a - b);
  return [
    `${REPLIES} accept`,
    ...(held.length === 0 ? [] : [`ct status dnat ip daddr ${gateway} tcp dport { ${held.join(", ")} } accept`]),
    `ip daddr ${gateway} ${FOR_NAMES} accept`,
    `ip daddr ${gateway} icmp type echo-request accept`,
    `ip daddr ${pool} goto refused`,
    "tcp dport { 80, 443 } accept",
    "meta l4proto . th dport @host_ports accept",
    "ip daddr . meta l4proto . th dport @host_ports_at accept",
    "goto refused",
  ];
}
