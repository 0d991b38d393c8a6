// Reads the current state of the mesh (the network between the nodes) from the kernel with `ip -j`, `bridge -j` and
// `wg show … dump`. Converts the state to the string format of plan-mesh.ts. The commands run in parallel, and the
// parsers are pure.

import { type RunHostCommand, runOrThrow } from "../../os/run-command.ts";
import {
  FIRST_RULE_PRIORITY,
  LAST_RULE_PRIORITY,
  WIREGUARD_LINK,
  ROUTE_PROTOCOL,
  VXLAN_LINK,
} from "../base/mesh-names.ts";

export type LinkState = { readonly mtu: number; readonly address: string; readonly isUp: boolean };

export type WireguardState = {
  readonly publicKey: string;
  readonly port: number;
  readonly peers: ReadonlyMap<string, WireguardPeerState>;
};

export type WireguardPeerState = {
  readonly allowedIps: readonly string[];
  readonly endpoint?: string;
  /** The time of the last handshake in Unix seconds, or 0 if there was none. */
  readonly handshakeAt: number;
  readonly receivedBytes: number;
  readonly sentBytes: number;
};

export type MeshState = {
  readonly wireguardLink: LinkState | undefined;
  readonly vxlanLink: LinkState | undefined;
  readonly wireguard: WireguardState | undefined;
  readonly addresses: ReadonlySet<string>;
  readonly routes: ReadonlySet<string>;
  readonly rules: ReadonlySet<string>;
  readonly neighbours: ReadonlySet<string>;
  readonly fdbEntries: ReadonlySet<string>;
};

/** The mesh's state, plus the facts about other interfaces that planning needs. */
export type HostState = MeshState & {
  /** The IPv4 addresses of all interfaces other than the mesh's. */
  readonly hostAddresses: ReadonlySet<string>;
  readonly links: ReturnType<typeof parseLinks>;
  readonly mtuOf: (link: string) => number | undefined;
};

/** The state of a host on which the mesh is not set up. */
export const EMPTY_STATE: MeshState = {
  wireguardLink: undefined,
  vxlanLink: undefined,
  wireguard: undefined,
  addresses: new Set(),
  routes: new Set(),
  rules: new Set(),
  neighbours: new Set(),
  fdbEntries: new Set(),
};

type Scalar = string | number | undefined;
type Json = Readonly<Record<string, Scalar>>;

type LinkJson = {
  readonly ifname: string;
  readonly mtu: number;
  readonly address?: string;
  readonly flags: readonly string[];
  readonly addr_info: readonly { readonly family: string; readonly local: string; readonly prefixlen: number }[];
};

function parseJsonList(output: string): readonly Json[] {
  if (output.trim() === "") return [];
  return (JSON.parse(output) as readonly Json[]).filter((entry) => Object.keys(entry).length > 0);
}

/** Parses `ip -j addr show`: every interface with its addresses. */
export function parseLinks(output: string): ReadonlyMap<string, LinkState & { readonly addresses: readonly string[] }> {
  const links = (JSON.parse(output) as readonly LinkJson[]).map(({ ifname, mtu, address = "", flags, addr_info }) => {
    const addresses = addr_info
      .filter(({ family }) => family === "inet")
      .map(({ local, prefixlen }) => `${local}/${prefixlen}`);
    return [ifname, { mtu, address, isUp: flags.includes("UP"), addresses }] as const;
  });
  return new Map(links);
}

/** Parses `ip -j route show table all proto 73`. */
export function parseRoutes(output: string): ReadonlySet<string> {
  const texts = parseJsonList(output).map((route) => {
    const via = route["gateway"] === undefined ? "" : ` via ${String(route["gateway"])}`;
    const source = route["prefsrc"] === undefined ? "" : ` src ${String(route["prefsrc"])}`;
    const { metrics } = route as { readonly metrics?: readonly { readonly mtu?: number }[] };
    const mtu = metrics?.[0]?.mtu === undefined ? "" : ` mtu ${metrics[0].mtu}`;
    return `${String(route["dst"])}${via} dev ${String(route["dev"])}${source}${mtu} table ${String(route["table"] ?? 254)}`;
  });
  return new Set(texts);
}

/** Parses `ip -j rule show` and keeps the rules in davit's priority range. */
export function parseRules(output: string): ReadonlySet<string> {
  const meshRules = parseJsonList(output).filter(
    ({ priority }) => Number(priority) >= FIRST_RULE_PRIORITY && Number(priority) <= LAST_RULE_PRIORITY,
  );
  const texts = meshRules.map((rule) => {
    const to =
      rule["dst"] === undefined || rule["dst"] === "all"
        ? ""
        : ` to ${String(rule["dst"])}${prefixSuffix(rule["dstlen"])}`;
    const mark = rule["fwmark"] === undefined ? "" : ` fwmark ${String(rule["fwmark"])}/${String(rule["fwmask"])}`;
    const protocol = rule["ipproto"] === undefined ? "" : ` ipproto ${String(rule["ipproto"])}`;
    const port = rule["dport"] === undefined ? "" : ` dport ${String(rule["dport"])}`;
    return `pref ${String(rule["priority"])}${to}${mark}${protocol}${port} lookup ${String(rule["table"])}`;
  });
  return new Set(texts);
}

function prefixSuffix(length: Scalar): string {
  return length === undefined ? "" : `/${length}`;
}

/** Parses `ip -j neigh show dev davit-vx nud permanent`. */
export function parseNeighbours(output: string): ReadonlySet<string> {
  return new Set(parseJsonList(output).map(({ dst, lladdr }) => `${String(dst)} lladdr ${String(lladdr)}`));
}

/** Parses `bridge -j fdb show dev davit-vx`. */
export function parseForwarding(output: string): ReadonlySet<string> {
  const entries = parseJsonList(output).filter(({ dst }) => dst !== undefined);
  return new Set(entries.map(({ mac, dst }) => `${String(mac)} dst ${String(dst)}`));
}

/** Parses `wg show davit-wg dump`: one line for the interface, then one per peer, with tab-separated columns. */
export function parseWireguard(output: string): WireguardState | undefined {
  const [head, ...lines] = output.split("\n").filter((line) => line !== "");
  if (head === undefined) return undefined;
  const [, publicKey = "", port = "0"] = head.split("\t");
  const peers = lines.map((line) => {
    const [key = "", , endpoint = "(none)", allowedIps = "", handshakeAt = "0", received = "0", sent = "0"] =
      line.split("\t");
    const networks = allowedIps === "(none)" ? [] : allowedIps.split(",").toSorted();
    const endpointField = endpoint === "(none)" ? {} : { endpoint };
    const counters = { handshakeAt: Number(handshakeAt), receivedBytes: Number(received), sentBytes: Number(sent) };
    return [key, { allowedIps: networks, ...counters, ...endpointField }] as const;
  });
  return { publicKey, port: Number(port), peers: new Map(peers) };
}

/** Reads the current state. A missing interface is `undefined`. */
export async function readMeshState(run: RunHostCommand): Promise<HostState> {
  const action = "read the mesh's state";
  const [links, routes, rules, neighbours, forwarding, wireguard] = await Promise.all([
    runOrThrow(run, action, ["ip", "-j", "addr", "show"]).then(parseLinks),
    runOrThrow(run, action, ["ip", "-j", "-4", "route", "show", "table", "all", "proto", String(ROUTE_PROTOCOL)]),
    runOrThrow(run, action, ["ip", "-j", "-4", "rule", "show"]),
    run(["ip", "-j", "-4", "neigh", "show", "dev", VXLAN_LINK, "nud", "permanent"]),
    run(["bridge", "-j", "fdb", "show", "dev", VXLAN_LINK]),
    run(["wg", "show", WIREGUARD_LINK, "dump"]),
  ]);
  const meshLinks = [WIREGUARD_LINK, VXLAN_LINK];
  return {
    wireguardLink: links.get(WIREGUARD_LINK),
    vxlanLink: links.get(VXLAN_LINK),
    wireguard: parseWireguard(wireguard.stdout),
    addresses: new Set(
      meshLinks.flatMap((link) => (links.get(link)?.addresses ?? []).map((address) => `${link} ${address}`)),
    ),
    routes: parseRoutes(routes),
    rules: parseRules(rules),
    neighbours: parseNeighbours(neighbours.exitCode === 0 ? neighbours.stdout : ""),
    fdbEntries: parseForwarding(forwarding.exitCode === 0 ? forwarding.stdout : ""),
    links,
    mtuOf: (link) => links.get(link)?.mtu,
    hostAddresses: new Set(
      [...links.entries()].flatMap(([link, { addresses }]) =>
        meshLinks.includes(link) ? [] : addresses.map((address) => address.split("/")[0] ?? ""),
      ),
    ),
  };
}
