// Computes the `ip -batch` and `bridge -batch` commands that turn the kernel's mesh state into the planned state. The
// mesh is the network between nodes. The lists are empty if nothing differs. For an empty state, the commands create
// the whole mesh. The mesh's systemd unit uses those commands to start the mesh without the agent. Pure.

import { TUNNEL_PORT } from "#core/model/records.ts";
import {
  FIRST_RULE_PRIORITY,
  LAST_RULE_PRIORITY,
  WIREGUARD_LINK,
  ROUTE_PROTOCOL,
  VXLAN_ID,
  VXLAN_LINK,
} from "../base/mesh-names.ts";
import { SILENT_AFTER_SECONDS } from "./gateway-links.ts";
import type { MeshPlan, WireguardPeer } from "./plan-mesh.ts";
import type { LinkState, MeshState, WireguardState } from "./read-state.ts";

export type MeshCommands = { readonly ip: readonly string[]; readonly bridge: readonly string[] };

/**
 * Returns the commands in order: interfaces first, then their addresses, neighbours, routes and rules. Old addresses
 * and neighbours are deleted before their replacements are added.
 */
export function planMeshCommands(plan: MeshPlan, state: MeshState): MeshCommands {
  // Changing an interface's MAC address makes the kernel drop its neighbours, including permanent ones.
  const neighbours = state.vxlanLink?.address === plan.tunnel.macAddress ? state.neighbours : new Set<string>();
  const ip = [
    ...vxlanLinkChanges(plan, state.vxlanLink),
    ...wireguardLinkChanges(plan, state.wireguardLink),
    ...obsoleteEntries(plan.addresses, state.addresses).map((text) => `addr del ${addressArguments(text)}`),
    ...missingEntries(plan.addresses, state.addresses).map((text) => `addr replace ${addressArguments(text)}`),
    ...obsoleteEntries(plan.neighbours, neighbours).map((text) => `neigh del ${text.split(" ")[0]} dev ${VXLAN_LINK}`),
    ...missingEntries(plan.neighbours, neighbours).map(
      (text) => `neigh replace ${text} dev ${VXLAN_LINK} nud permanent`,
    ),
    ...missingEntries(plan.routes, state.routes).map((text) => `route replace ${routeArguments(text)}`),
    ...obsoleteEntries(routesToKeep(plan.routes, state.routes), state.routes).map(
      (text) => `route del ${routeArguments(text)}`,
    ),
    ...missingEntries(plan.rules, state.rules).map((text) => `rule add ${text}`),
    ...obsoleteEntries(plan.rules, state.rules).map((text) => `rule del ${text}`),
  ];
  const bridge = [
    ...obsoleteEntries(plan.fdbEntries, state.fdbEntries).map((text) => `fdb del ${text} dev ${VXLAN_LINK} self`),
    ...missingEntries(plan.fdbEntries, state.fdbEntries).map(
      (text) => `fdb replace ${text} dev ${VXLAN_LINK} self permanent`,
    ),
  ];
  return { ip, bridge };
}

/** Returns the commands that remove the whole mesh, including its interfaces. */
export function planMeshRemoval(state: MeshState): readonly string[] {
  return [
    ...[...state.rules].filter(isMeshRule).map((text) => `rule del ${text}`),
    ...[...state.routes].map((text) => `route del ${routeArguments(text)}`),
    ...(state.vxlanLink === undefined ? [] : [`link del ${VXLAN_LINK}`]),
    ...(state.wireguardLink === undefined ? [] : [`link del ${WIREGUARD_LINK}`]),
  ];
}

function isMeshRule(rule: string): boolean {
  const preference = Number(rule.split(" ")[1]);
  return preference >= FIRST_RULE_PRIORITY && preference <= LAST_RULE_PRIORITY;
}

function missingEntries(planned: readonly string[], existing: ReadonlySet<string>): readonly string[] {
  return planned.filter((text) => !existing.has(text));
}

function obsoleteEntries(planned: readonly string[], existing: ReadonlySet<string>): readonly string[] {
  const plannedSet = new Set(planned);
  return [...existing].filter((text) => !plannedSet.has(text));
}

/**
 * Returns the routes that must not be deleted: the planned ones, and those that `route replace` has already
 * overwritten. A route is identified by its destination and table.
 */
function routesToKeep(planned: readonly string[], existing: ReadonlySet<string>): readonly string[] {
  const plannedKeys = new Set(planned.map((text) => routeKeyOf(text)));
  return [...planned, ...[...existing].filter((text) => plannedKeys.has(routeKeyOf(text)))];
}

function routeKeyOf(route: string): string {
  return `${route.split(" ")[0]} ${route.slice(route.lastIndexOf("table"))}`;
}

function addressArguments(text: string): string {
  const [link, address] = text.split(" ");
  return `${address} dev ${link}`;
}

function routeArguments(text: string): string {
  return `${text}${text.includes(" via ") ? " onlink" : ""} proto ${ROUTE_PROTOCOL}`;
}

function vxlanLinkChanges({ tunnel }: MeshPlan, state: LinkState | undefined): readonly string[] {
  const setCommand = `link set ${VXLAN_LINK} address ${tunnel.macAddress} mtu ${tunnel.mtu} up`;
  if (state === undefined)
    return [
      `link add ${VXLAN_LINK} type vxlan id ${VXLAN_ID} dstport ${TUNNEL_PORT} nolearning`,
      // The tunnel gets no IPv6 address, because it has no IPv6 neighbours.
      `link set ${VXLAN_LINK} addrgenmode none`,
      setCommand,
    ];
  if (state.address !== tunnel.macAddress) return [setCommand];
  return state.isUp && state.mtu === tunnel.mtu ? [] : [`link set ${VXLAN_LINK} mtu ${tunnel.mtu} up`];
}

/**
 * Returns the commands that configure the WireGuard interface. Only the mesh's systemd unit creates or removes the
 * interface. The unit uses the kernel's WireGuard if possible, and otherwise a user-space implementation.
 */
function wireguardLinkChanges({ wireguard }: MeshPlan, state: LinkState | undefined): readonly string[] {
  if (wireguard === undefined || (state?.isUp === true && state.mtu === wireguard.mtu)) return [];
  return [`link set ${WIREGUARD_LINK} mtu ${wireguard.mtu} up`];
}

/**
 * Whether the interface's key, port or peers differ from the plan. Endpoints are not compared, because WireGuard may
 * have learned a newer one from a peer behind NAT.
 */
export function wireguardDiffersFromPlan(
  wireguard: NonNullable<MeshPlan["wireguard"]>,
  publicKey: string,
  state: WireguardState | undefined,
): boolean {
  if (state === undefined || state.publicKey !== publicKey || state.port !== wireguard.port) return true;
  if (state.peers.size !== wireguard.peers.length) return true;
  return wireguard.peers.some(({ publicKey: key, allowedIps }) => {
    const peer = state.peers.get(key);
    return peer === undefined || peer.allowedIps.join(",") !== allowedIps.toSorted().join(",");
  });
}

/**
 * Leaves out the endpoint of each peer in the site that answers at another one, unless the planned one is new.
 * WireGuard then keeps the address that it has learned, which for a peer behind NAT may be the only one that works.
 */
export function keepLearnedEndpoints(
  peers: readonly WireguardPeer[],
  previousConfig: string,
  state: WireguardState | undefined,
  nowMs: number,
): readonly WireguardPeer[] {
  return peers.map((peer) => {
    const { endpoint, ...withoutEndpoint } = peer;
    const section = previousConfig.split("[Peer]").find((text) => text.includes(peer.publicKey)) ?? "";
    const current = state?.peers.get(peer.publicKey);
    if (peer.path !== "site" || current === undefined || current.endpoint === endpoint) return peer;
    const isWorking = nowMs / 1_000 - current.handshakeAt <= SILENT_AFTER_SECONDS;
    return isWorking && section.includes(`Endpoint = ${endpoint}\n`) ? withoutEndpoint : peer;
  });
}
