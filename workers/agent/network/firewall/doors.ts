// Plans the nftables chains that load-balance connections to a service's endpoints. There is one chain per service
// address (for containers and the host) and one per published port (on all host addresses); verdict maps select the
// chain. A service without endpoints gets no chain, so connections are rejected, unless it is asleep. Pure.

import { bindablePorts, isAnyAddress, type PublishedPort } from "../../../../src/core/model/published-port.ts";
import type { Endpoint, ServiceRoutes } from "../../../../src/core/model/routes.ts";
import type { Activation, NetworkView } from "../../../../src/ports/node-network.ts";
import { BRIDGE } from "../../plan/types.ts";
import { PUBLISHED_MARK } from "../mesh/names.ts";
import { type Choice, choices, chosenFrom } from "./balance.ts";
import { hex, networkSet, objectName } from "./facts.ts";
import { callerSet } from "./membership.ts";
import { CALLED_MARK } from "./names.ts";
import type { Chain, NamedSet } from "./ruleset.ts";

export type Doors = {
  readonly sets: ReadonlyMap<string, NamedSet>;
  readonly chains: ReadonlyMap<string, Chain>;
};

/**
 * Rules for both hooks that see a connection before routing: prerouting for incoming connections, and output for those
 * from the host itself.
 */
export const TO_SERVICE = "ip daddr vmap @service_addresses";
export const TO_PUBLISHED = [
  "ip daddr . meta l4proto . th dport vmap @published_at",
  "meta l4proto . th dport vmap @published",
] as const;

export function planDoors(view: NetworkView): Doors {
  const addresses = new Map<string, string>();
  const published = new Map<string, string>();
  const publishedAt = new Map<string, string>();
  const chains = new Map<string, Chain>();
  for (const service of view.services) {
    const endpoints = chosenFrom(service.endpoints);
    const activation = endpoints.length === 0 ? view.activations?.get(service.serviceId) : undefined;
    if (endpoints.length === 0 && activation === undefined) continue;
    if (service.address !== undefined) {
      const name = objectName("service", service.name, service.serviceId);
      const rules =
        activation === undefined
          ? [...noted(service), ...choices(endpoints, service.balance).map((choice) => led(choice, "dnat to"))]
          : wakingRules(service, activation);
      chains.set(name, { rules: [...membersOnly(service), ...rules] });
      addresses.set(service.address, `goto ${name}`);
    }
    for (const port of bindablePorts(service.ports)) {
      const name = portName(port);
      const at = activation?.ports.get(port.target);
      if (activation === undefined) chains.set(name, { rules: publishedRules(service, port, endpoints) });
      else if (port.protocol === "tcp" && at !== undefined)
        chains.set(name, { rules: [`meta l4proto tcp dnat ip to ${activation.address}:${at}`] });
      else continue;
      const key = `${port.protocol} . ${port.published}`;
      if (isAnyAddress(port.hostIp)) published.set(key, `goto ${name}`);
      else publishedAt.set(`${port.hostIp} . ${key}`, `goto ${name}`);
    }
  }
  const sets = new Map<string, NamedSet>([
    ["service_addresses", { type: "ipv4_addr : verdict", elements: addresses }],
    ["published", { type: "inet_proto . inet_service : verdict", elements: published }],
    ["published_at", { type: "ipv4_addr . inet_proto . inet_service : verdict", elements: publishedAt }],
  ]);
  return { sets, chains };
}

/**
 * Skips NAT for a container that shares no network with the service, so the connection is rejected at the service
 * address. After NAT it could not be rejected as cleanly.
 */
function membersOnly(service: ServiceRoutes): readonly string[] {
  const isNone = service.networks.map(({ network }) => `ip saddr != @${networkSet(network)}`);
  return [[`iifname "${BRIDGE}"`, ...isNone, "return"].join(" ")];
}

/** Marks the connections of a scale-to-zero service, so that its traffic can be detected. */
function noted(service: ServiceRoutes): readonly string[] {
  return service.waking === undefined ? [] : [`ct mark set ct mark | ${hex(CALLED_MARK)}`];
}

/**
 * Redirects connections for a sleeping service to the activator. The service's policy is enforced here, because the
 * activator connects from the node's address, which every service accepts. Other ports and disallowed clients are not
 * redirected.
 */
function wakingRules({ policy }: ServiceRoutes, activation: Activation): readonly string[] {
  const to = (ports: readonly number[] | undefined): readonly string[] =>
    [...activation.ports]
      .filter(([port]) => ports === undefined || ports.includes(port))
      .map(([port, at]) => `tcp dport ${port} dnat ip to ${activation.address}:${at}`);
  if (policy === undefined) return to(undefined);
  const allowed = policy.flatMap(({ from, ports }) =>
    to(ports.filter(({ protocol }) => protocol === "tcp").map(({ port }) => port)).map(
      (rule) => `ip saddr @${callerSet(from)} ${rule}`,
    ),
  );
  return [...allowed, ...to(undefined).map((rule) => `iifname != "${BRIDGE}" ${rule}`)];
}

/** Returns the rules for a published port. They mark the connection as having entered through a published port. */
function publishedRules(
  service: ServiceRoutes,
  port: PublishedPort,
  endpoints: readonly Endpoint[],
): readonly string[] {
  return [
    `ct mark set ct mark | ${hex(service.waking === undefined ? PUBLISHED_MARK : PUBLISHED_MARK | CALLED_MARK)}`,
    ...choices(endpoints, service.balance, port.target).map((choice) =>
      led(choice, `meta l4proto ${port.protocol} dnat ip to`),
    ),
  ];
}

function led({ when, target }: Choice, verdict: string): string {
  return `${when === "" ? "" : `${when} `}${verdict} ${target}`;
}

function portName(port: PublishedPort): string {
  const at = isAnyAddress(port.hostIp) ? [] : [port.hostIp ?? ""];
  return objectName(port.protocol, String(port.published), ...at);
}
