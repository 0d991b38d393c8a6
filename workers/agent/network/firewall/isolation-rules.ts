// Plans the nftables chains that isolate containers: they drop spoofed source addresses, decide which traffic is
// forwarded, and limit access to the host. Unknown traffic is dropped, so a node with outdated rules allows less, never
// more. Pure.

import { usesHostGateway } from "#core/facts/network/host-gateway.ts";
import { TUNNEL_PORT } from "#core/model/records.ts";
import { PEER_IMAGE_PORT } from "#core/protocol/image-calls.ts";
import type { NetworkView } from "#ports/node-network.ts";
import { BRIDGE } from "../../plan/base/types.ts";
import { PEER_MARK_BASE } from "../base/mesh-names.ts";
import { DNS_FALLBACK_PORT } from "../dns/dns-controller.ts";
import { MATCH_PUBLISHED_PORT } from "./membership.ts";
import { ACCEPTED_MARK } from "./names.ts";
import { hex, CLUSTER_LINKS, type NodeAddresses } from "./rule-inputs.ts";
import type { Chain } from "./ruleset.ts";
import type { SiteRules } from "./site-rules.ts";

const MATCH_REPLIES = "ct state established,related";
/** Matches DNS traffic: port 53, and the fallback port that the resolver uses if another program has bound 53. */
const MATCH_DNS = `meta l4proto { tcp, udp } th dport { 53, ${DNS_FALLBACK_PORT} }`;

/**
 * Returns the chains that give the final verdict: `passed` accepts, `refused` rejects, and `outward` accepts only
 * traffic that leaves the cluster or uses a published port. Denied connections are rejected, not dropped, so clients do
 * not wait for a timeout. A TCP connection is normally rejected with a reset. If its destination was rewritten by NAT,
 * a reset would have the wrong source address, so an ICMP error is sent instead. Clients treat both as "connection
 * refused".
 */
export function verdictChains(addresses: NodeAddresses): readonly (readonly [string, Chain])[] {
  return [
    ["passed", { rules: [`meta mark set meta mark | ${hex(ACCEPTED_MARK)}`, "accept"] }],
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
          `${MATCH_PUBLISHED_PORT}${addresses.servicePool} goto passed`,
          `ip daddr ${addresses.pool} goto refused`,
          "goto passed",
        ],
      },
    ],
  ];
}

/**
 * Returns the filter chains. `check_source` checks source addresses, `judge` filters forwarded traffic, and `host_door`
 * filters traffic to the host itself. `guard_own` filters traffic that the host sends. The map `narrowed` holds the
 * destinations that have an access policy. The map `senders` holds each container's rules for outgoing traffic.
 */
export function isolationChains(
  addresses: NodeAddresses,
  view: NetworkView,
  siteRules: SiteRules,
): readonly (readonly [string, Chain])[] {
  const { pool, servicePool } = addresses;
  return [
    ["check_source", sourceCheckChain(addresses, siteRules)],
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
          `${MATCH_REPLIES} goto passed`,
          ...siteRules.forward,
          `ct mark & ${hex(PEER_MARK_BASE)} != 0 goto passed`,
          "ip saddr @nodes goto passed",
          `ip daddr ${servicePool} goto refused`,
          `ip saddr != ${pool} ct status dnat goto passed`,
          `ip saddr != ${pool} drop`,
          `ip daddr @gateways ${MATCH_DNS} goto passed`,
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
    ["host_door", { rules: hostRules(addresses, view, siteRules) }],
    [
      "guard_own",
      {
        hook: "type filter hook output priority filter + 5; policy accept;",
        rules: [`ip daddr ${servicePool} goto refused`],
      },
    ],
  ];
}

function sourceCheckChain({ pool, subnet, gateway, isEncrypted }: NodeAddresses, siteRules: SiteRules): Chain {
  return {
    hook: "type filter hook prerouting priority raw; policy accept;",
    rules: [
      'iifname != "lo" ip daddr 127.0.0.0/8 drop',
      `iifname "${BRIDGE}" ip saddr != ${subnet} drop`,
      `iifname "${BRIDGE}" ip saddr ${gateway} drop`,
      `iifname != { "lo", "${BRIDGE}" } ip saddr ${subnet} drop`,
      ...(isEncrypted ? [`iifname != ${CLUSTER_LINKS} ip saddr ${pool} drop`] : []),
      ...siteRules.source,
      // Drops SYN-ACKs for connection attempts whose conntrack entries the agent is deleting. This chain runs before
      // connection tracking, so the dropped packet does not change the entry.
      "tcp flags syn,ack / syn,ack ip saddr . tcp sport . ip daddr . tcp dport @abandoned drop",
    ],
  };
}

/**
 * Allows all containers to reach these services on the host: DNS, the activator (which holds connections for services
 * that are scaled to zero), host ports published through Docker, and the ingress.
 */
function hostRules({ gateway, pool }: NodeAddresses, view: NetworkView, siteRules: SiteRules): readonly string[] {
  const activatorPorts = [...(view.wakeListeners?.values() ?? [])]
    .flatMap(({ ports }) => [...ports.values()])
    .toSorted((a, b) => a - b);
  return [
    `${MATCH_REPLIES} accept`,
    ...siteRules.host,
    ...(activatorPorts.length === 0
      ? []
      : [`ct status dnat ip daddr ${gateway} tcp dport { ${activatorPorts.join(", ")} } accept`]),
    `ip daddr ${gateway} ${MATCH_DNS} accept`,
    `ip daddr ${gateway} icmp type echo-request accept`,
    `ip daddr ${pool} goto refused`,
    "tcp dport { 80, 443 } accept",
    "meta l4proto . th dport @host_ports accept",
    "ip daddr . meta l4proto . th dport @host_ports_at accept",
    ...hostGatewayRules(view),
    "goto refused",
  ];
}

/**
 * Lets tasks with `host-gateway` reach the other programs on the host, unless their stack is confined or all their
 * networks are internal. davit's own ports stay closed: through the tunnel's, a task could forge any source address.
 */
function hostGatewayRules({ tasks, services, networks, mesh }: NetworkView): readonly string[] {
  const openNetworks = new Set(networks.filter(({ internal }) => !internal).map(({ name }) => name));
  const allowed = tasks.filter(({ container, isConfined, taskId }) => {
    if (!usesHostGateway(container) || isConfined === true) return false;
    // A task that has ended is no endpoint, and its address may belong to another task.
    const service = services.find(({ endpoints }) => endpoints.some((endpoint) => endpoint.taskId === taskId));
    if (service === undefined || service.isConfined === true) return false;
    return service.networks.some(({ network }) => openNetworks.has(network));
  });
  if (allowed.length === 0) return [];
  return [
    `meta l4proto { tcp, udp } th dport ${TUNNEL_PORT}-${PEER_IMAGE_PORT} goto refused`,
    `udp dport ${mesh.port} goto refused`,
    `iifname "${BRIDGE}" ip saddr { ${allowed.map(({ address }) => address).join(", ")} } accept`,
  ];
}
