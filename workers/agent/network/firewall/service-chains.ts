// Plans the nftables chains that load-balance connections to a service's endpoints. There is one chain per service
// address (for containers and the host) and one per published port (on all host addresses); verdict maps select the
// chain. While a service has no ready task, its own stack reaches the starting ones, and other connections are
// rejected. In a planned gap they wait (gap-rules.ts). If the service is scaled to zero, its connections go to the
// activator instead. The activator is a listener in the agent that holds the connections until a task is ready. Pure.

import { bindablePorts, isAnyAddress, type PublishedPort } from "#core/model/network/published-port.ts";
import { type Endpoint, type ServiceRoutes, scalesDownWhenIdle } from "#core/model/network/routes.ts";
import type { WakeListener, NetworkView } from "#ports/node-network.ts";
import { BRIDGE } from "../../plan/base/types.ts";
import { type BalanceRule, balanceRules, activeEndpoints, startingEndpoints } from "../base/balance.ts";
import { PUBLISHED_MARK } from "../base/mesh-names.ts";
import { entryEndpoints } from "../base/site-preference.ts";
import { addressHoldRule, HOLD_RULE, holdsConnections } from "./gap-rules.ts";
import { callerSetName } from "./membership.ts";
import { ACTIVITY_MARK } from "./names.ts";
import { hex, networkSetName, objectName, setElements } from "./rule-inputs.ts";
import type { Chain, NamedSet } from "./ruleset.ts";

export type ServiceChains = {
  readonly sets: ReadonlyMap<string, NamedSet>;
  readonly chains: ReadonlyMap<string, Chain>;
};

/**
 * Rules for both hooks that see a connection before routing: prerouting for incoming connections, and output for those
 * from the host itself.
 */
export const SERVICE_ADDRESS_RULE = "ip daddr vmap @service_addresses";
export const PUBLISHED_PORT_RULES = [
  "ip daddr . meta l4proto . th dport vmap @published_at",
  "meta l4proto . th dport vmap @published",
] as const;

/**
 * The kernel refuses a rule of more than 128 expressions, and each network takes two. It also cannot list a rule that
 * exceeds a memory page, and a set's name has up to 222 bytes.
 */
const MAX_NETWORKS_IN_RULE = 8;

export function planServiceChains(view: NetworkView): ServiceChains {
  const addresses = new Map<string, string>();
  const portsOnAnyAddress = new Map<string, string>();
  const portsOnHostIp = new Map<string, string>();
  const chains = new Map<string, Chain>();
  const stackSets = new Map<string, NamedSet>();
  for (const service of view.services) {
    const endpoints = activeEndpoints(service.endpoints);
    const listener = endpoints.length === 0 ? view.wakeListeners?.get(service.serviceId) : undefined;
    // In a stack that sleeps, only published ports lead to the activator, and only outside a planned gap. Its services
    // must reach each other on all ports while they start.
    const activator = service.sleepsWithStack ? undefined : listener;
    const starting = activator === undefined && service.stack !== undefined ? startingEndpoints(service.endpoints) : [];
    const isHeld = activator === undefined && holdsConnections(service);
    if (endpoints.length + starting.length === 0 && listener === undefined && !isHeld) continue;
    const hasAddressRules = endpoints.length + starting.length > 0 || activator !== undefined || isHeld;
    if (service.address !== undefined && hasAddressRules) {
      const name = objectName("service", service.name, service.serviceId);
      const rules =
        activator === undefined
          ? addressRules(service, [...endpoints, ...starting])
          : [...activatorRules(service, activator)];
      if (starting.length > 0) {
        const setName = objectName("stack", service.stack ?? "");
        if (!stackSets.has(setName)) stackSets.set(setName, stackAddresses(view, service));
        rules.unshift(`ip saddr != @${setName} return`);
      }
      if (isHeld) rules.unshift(addressHoldRule(view, service, starting));
      const check = planNetworkCheck(service);
      if (check.chain !== undefined) chains.set(...check.chain);
      chains.set(name, { rules: [check.rule, ...rules] });
      addresses.set(service.address, `goto ${name}`);
    }
    const entries = entryEndpoints(view, service);
    for (const port of bindablePorts(service.ports)) {
      const name = portChainName(port);
      const rules = portRules(service, port, entries, listener, isHeld);
      if (rules.length === 0) continue;
      chains.set(name, { rules });
      const key = `${port.protocol} . ${port.published}`;
      if (isAnyAddress(port.hostIp)) portsOnAnyAddress.set(key, `goto ${name}`);
      else portsOnHostIp.set(`${port.hostIp} . ${key}`, `goto ${name}`);
    }
  }
  const sets = new Map<string, NamedSet>([
    ["service_addresses", { type: "ipv4_addr : verdict", elements: addresses }],
    ["published", { type: "inet_proto . inet_service : verdict", elements: portsOnAnyAddress }],
    ["published_at", { type: "ipv4_addr . inet_proto . inet_service : verdict", elements: portsOnHostIp }],
    ...stackSets,
  ]);
  return { sets, chains };
}

function portRules(
  service: ServiceRoutes,
  port: PublishedPort,
  entries: readonly Endpoint[],
  activator: WakeListener | undefined,
  isHeld: boolean,
): readonly string[] {
  if (isHeld && port.protocol === "tcp") return [HOLD_RULE];
  if (activator === undefined) return entries.length === 0 ? [] : publishedRules(service, port, entries);
  const activatorPort = port.protocol === "tcp" ? activator.ports.get(port.target) : undefined;
  return activatorPort === undefined ? [] : [`meta l4proto tcp dnat ip to ${activator.address}:${activatorPort}`];
}

function addressRules(service: ServiceRoutes, endpoints: readonly Endpoint[]): string[] {
  if (endpoints.length === 0) return [];
  return [
    ...activityMarkRules(service),
    ...balanceRules(endpoints, service.balance).map((balanceRule) => renderNatRule(balanceRule, "dnat to")),
  ];
}

/** Returns the addresses of all tasks in the service's stack. */
function stackAddresses(view: NetworkView, { stack }: ServiceRoutes): NamedSet {
  const endpoints = view.services.flatMap((service) => (service.stack === stack ? service.endpoints : []));
  return { type: "ipv4_addr", elements: setElements(endpoints.map(({ address }) => address)) };
}

/**
 * Skips NAT for a container that shares no network with the service. The connection then keeps the service address as
 * its destination, so it is rejected. That is cleaner than rejecting it after NAT.
 */
function planNetworkCheck(service: ServiceRoutes): {
  readonly rule: string;
  readonly chain?: readonly [string, Chain];
} {
  const fromContainer = `iifname "${BRIDGE}"`;
  const sets = service.networks.map(({ network }) => `@${networkSetName(network)}`);
  if (sets.length <= MAX_NETWORKS_IN_RULE)
    return { rule: [fromContainer, ...sets.map((set) => `ip saddr != ${set}`), "return"].join(" ") };
  const name = objectName("clients", service.name, service.serviceId);
  // `accept` only ends the NAT chain. The filter chains still judge the connection.
  const rules = [...sets.map((set) => `ip saddr ${set} return`), "accept"];
  return { rule: `${fromContainer} jump ${name}`, chain: [name, { rules }] };
}

/** Marks the connections of a scale-to-zero service, so that its traffic can be detected. */
function activityMarkRules(service: ServiceRoutes): readonly string[] {
  return scalesDownWhenIdle(service) ? [`ct mark set ct mark | ${hex(ACTIVITY_MARK)}`] : [];
}

/**
 * Redirects connections to the activator while a service is scaled to zero. The service's policy is enforced here,
 * because the activator connects from the node's address, which every service accepts. Other ports and disallowed
 * clients are not redirected.
 */
function activatorRules({ policy }: ServiceRoutes, activator: WakeListener): readonly string[] {
  const redirectRules = (ports: readonly number[] | undefined): readonly string[] =>
    [...activator.ports]
      .filter(([port]) => ports === undefined || ports.includes(port))
      .map(([port, activatorPort]) => `tcp dport ${port} dnat ip to ${activator.address}:${activatorPort}`);
  if (policy === undefined) return redirectRules(undefined);
  const allowRules = policy.flatMap(({ from, ports }) =>
    redirectRules(ports.filter(({ protocol }) => protocol === "tcp").map(({ port }) => port)).map(
      (rule) => `ip saddr @${callerSetName(from)} ${rule}`,
    ),
  );
  return [...allowRules, ...redirectRules(undefined).map((rule) => `iifname != "${BRIDGE}" ${rule}`)];
}

/** Returns the rules for a published port. They mark the connection as having entered through a published port. */
function publishedRules(
  service: ServiceRoutes,
  port: PublishedPort,
  endpoints: readonly Endpoint[],
): readonly string[] {
  return [
    `ct mark set ct mark | ${hex(scalesDownWhenIdle(service) ? PUBLISHED_MARK | ACTIVITY_MARK : PUBLISHED_MARK)}`,
    ...balanceRules(endpoints, service.balance, port.target).map((balanceRule) =>
      renderNatRule(balanceRule, `meta l4proto ${port.protocol} dnat ip to`),
    ),
  ];
}

function renderNatRule({ condition, target }: BalanceRule, statement: string): string {
  return `${condition === "" ? "" : `${condition} `}${statement} ${target}`;
}

function portChainName(port: PublishedPort): string {
  const addressParts = isAnyAddress(port.hostIp) ? [] : [port.hostIp ?? ""];
  return objectName(port.protocol, String(port.published), ...addressParts);
}
