// Plans the anti-spoofing rules that restrict each bridge port to its container's IP and MAC address. The rules have
// their own nftables table, `bridge davit`. That table checks each Ethernet frame before the bridge learns the sender's
// MAC address or forwards the frame. Until a port's container is identified, only the subnet check in the table
// `ip davit` applies to that port. Has no side effects.

import type { Ruleset } from "./ruleset.ts";

/**
 * The bridge port of one container: the name and index of its host interface, and the addresses that Docker assigned.
 */
export type BridgePort = {
  readonly containerId: string;
  readonly interfaceName: string;
  /** The interface index. Names are reused, but indexes are not. */
  readonly index: number;
  readonly address: string;
  readonly mac: string;
};

export const ANTI_SPOOFING_TABLE = "bridge davit";

/**
 * Plans the table. The set `seats` holds the bridge ports whose container is known. The chain `check_seat` checks the
 * source addresses of frames from those ports. ARP probes are allowed: their sender address is 0.0.0.0, so they cannot
 * change another container's ARP cache.
 */
export function planAntiSpoofing(bridgePorts: readonly BridgePort[]): Ruleset {
  const elements = (key: (bridgePort: BridgePort) => string): ReadonlyMap<string, string> =>
    new Map(bridgePorts.map((bridgePort) => [key(bridgePort), ""] as const).toSorted(([a], [b]) => (a < b ? -1 : 1)));
  return {
    table: ANTI_SPOOFING_TABLE,
    sets: new Map([
      ["seats", { type: "ifname", elements: elements(({ interfaceName }) => `"${interfaceName}"`) }],
      [
        "links",
        { type: "ifname . ether_addr", elements: elements(({ interfaceName, mac }) => `"${interfaceName}" . ${mac}`) },
      ],
      [
        "addresses",
        {
          type: "ifname . ipv4_addr",
          elements: elements(({ interfaceName, address }) => `"${interfaceName}" . ${address}`),
        },
      ],
    ]),
    chains: new Map([
      [
        "check_seat",
        {
          rules: [
            "iifname . ether saddr != @links drop",
            "iifname . ip saddr != @addresses drop",
            "arp saddr ip != 0.0.0.0 iifname . arp saddr ip != @addresses drop",
          ],
        },
      ],
      [
        "check_ports",
        {
          hook: "type filter hook prerouting priority filter; policy accept;",
          rules: ["iifname @seats goto check_seat"],
        },
      ],
    ]),
  };
}
