// Reads the host's IPv6 addresses from /proc. The file is empty if IPv6 is switched off with sysctl, and missing if the
// kernel has no IPv6.

import { readFileSync } from "node:fs";
import { tryRead } from "#disk/read-file.ts";

/** `isReachable`: other machines can use the address, because it is neither loopback nor link-local, and is ready. */
export type Ipv6Address = { readonly address: string; readonly isReachable: boolean };

/** The kernel's flag for an address that it has not yet found to be unique on its link. Programs cannot bind to it. */
const TENTATIVE_FLAG = 0x40;

export function readIpv6Addresses(): readonly Ipv6Address[] {
  return tryRead(() => parseIpv6Addresses(readFileSync("/proc/net/if_inet6", "utf8"))) ?? [];
}

/** Each line has an address, its interface's index, its prefix length, its scope, its flags and the interface's name. */
export function parseIpv6Addresses(table: string): readonly Ipv6Address[] {
  return table.split("\n").flatMap((line) => {
    const [hex = "", , , scope, flags] = line.split(/\s+/);
    if (flags === undefined) return [];
    const isReachable = scope === "00" && (Number.parseInt(flags, 16) & TENTATIVE_FLAG) === 0;
    return [{ address: (hex.match(/.{4}/g) ?? []).join(":"), isReachable }];
  });
}
