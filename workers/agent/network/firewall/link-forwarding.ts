// Finds the host's interfaces that carry the containers' traffic but do not forward packets. Besides
// `net.ipv4.ip_forward`, the kernel has a forwarding setting for each interface. The agent reports such interfaces but
// does not change them, because the administrator may have switched forwarding off to keep the host from routing
// between its networks. Pure.

import { parseIpv4 } from "#core/base/ip-address.ts";

type Route = { readonly link: string; readonly destination: number; readonly mask: number; readonly metric: number };

/**
 * Returns the interfaces of the default route and of the route to the node's own address. `routeTable` is the text of
 * /proc/net/route.
 */
export function findTrafficLinks(routeTable: string, nodeAddress: string | undefined): readonly string[] {
  const routes = parseRouteTable(routeTable).toSorted((a, b) => b.mask - a.mask || a.metric - b.metric);
  const address = parseIpv4(nodeAddress ?? "");
  const found = [
    routes.find(({ mask }) => mask === 0),
    routes.find(({ destination, mask }) => address !== undefined && (address & mask) >>> 0 === destination),
  ];
  return [...new Set(found.flatMap((route) => route?.link ?? []))];
}

function parseRouteTable(text: string): readonly Route[] {
  const rows = text.split("\n").slice(1);
  return rows.flatMap((row) => {
    const [link = "", destination = "", , , , , metric, mask] = row.split(/\s+/);
    if (mask === undefined) return [];
    return [{ link, destination: parseAddress(destination), mask: parseAddress(mask), metric: Number(metric) }];
  });
}

/** Parses a hexadecimal address of /proc/net/route. Its bytes are in reverse order on x86_64 and arm64. */
function parseAddress(hex: string): number {
  return Number.parseInt((hex.match(/../g) ?? []).toReversed().join(""), 16);
}

/** Describes interfaces that do not forward, with the command that repairs them. Undefined if there are none. */
export function describeLinksWithoutForwarding(links: readonly string[]): string | undefined {
  if (links.length === 0) return undefined;
  // In the name of a setting, a slash stands for a dot in the interface's name.
  const settings = links.map((link) => `net.ipv4.conf.${link.replaceAll(".", "/")}.forwarding=1`).join(" ");
  return `forwarding is switched off on ${links.join(" and ")}, which blocks published ports and the containers' own connections there (run \`sysctl -w ${settings}\` on the host, and correct it in /etc/sysctl.d or the host's network configuration)`;
}
