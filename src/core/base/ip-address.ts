// Parses, compares and formats IPv4 and IPv6 addresses and networks. `Cidr` is an IPv4 network with its address as a
// number, for the arithmetic of the cluster's address pool. Functions that take networks as text accept both
// versions. Pure.

import { DavitError } from "./errors.ts";

export type Cidr = { readonly base: number; readonly prefixLength: number };

/** A single address is a network whose prefix has all `bits`. In `value`, the bits after the prefix are not cleared. */
type Network = { readonly bits: 32 | 128; readonly value: bigint; readonly prefixLength: number };

const IPV4_PATTERN = /^(\d{1,3})\.(\d{1,3})\.(\d{1,3})\.(\d{1,3})$/;
const IPV6_GROUP_COUNT = 8;

/** Returns an IPv4 address as a 32-bit number, or undefined for any other text. Leading zeros are allowed. */
export function parseIpv4(text: string): number | undefined {
  const bytes = IPV4_PATTERN.exec(text)?.slice(1).map(Number);
  return bytes?.every((byte) => byte <= 255) === true ? bytes.reduce((sum, byte) => sum * 256 + byte, 0) : undefined;
}

/** Formats a 32-bit number as an address, such as "10.210.3.10". */
export function renderAddress(address: number): string {
  return `${address >>> 24}.${(address >>> 16) & 0xff}.${(address >>> 8) & 0xff}.${address & 0xff}`;
}

/** Whether the text is an IPv4 address. Leading zeros are refused, because some programs read them as octal numbers. */
export function isIpv4(text: string): boolean {
  const address = parseIpv4(text);
  return address !== undefined && renderAddress(address) === text;
}

/** Whether the text is an IPv6 address, without brackets and without an interface (`%eth0`). */
export function isIpv6(text: string): boolean {
  return parseIpv6(text) !== undefined;
}

function parseIpv6(text: string): bigint | undefined {
  const halves = withoutDottedEnd(text)
    .split("::")
    .map((half) => (half === "" ? [] : half.split(":")));
  const [head = [], tail] = halves;
  const omittedCount = IPV6_GROUP_COUNT - head.length - (tail?.length ?? 0);
  if (halves.length > 2 || (tail === undefined ? omittedCount !== 0 : omittedCount < 1)) return undefined;
  const groups = [...head, ...Array.from({ length: omittedCount }, () => "0"), ...(tail ?? [])];
  if (!groups.every((group) => /^[\da-f]{1,4}$/i.test(group))) return undefined;
  return BigInt(`0x${groups.map((group) => group.padStart(4, "0")).join("")}`);
}

/** Rewrites the end of an address such as "::ffff:192.0.2.1" as two hexadecimal groups. */
function withoutDottedEnd(text: string): string {
  const start = text.lastIndexOf(":") + 1;
  const end = text.slice(start);
  if (!isIpv4(end)) return text;
  const hex = (parseIpv4(end) ?? 0).toString(16).padStart(8, "0");
  return `${text.slice(0, start)}${hex.slice(0, 4)}:${hex.slice(4)}`;
}

function parseNetwork(text: string): Network | undefined {
  const [, address = "", length] = /^([^/]+)(?:\/(\d{1,3}))?$/.exec(text) ?? [];
  const ipv4 = parseIpv4(address);
  const value = ipv4 === undefined ? parseIpv6(address) : BigInt(ipv4);
  const bits = ipv4 === undefined ? 128 : 32;
  const prefixLength = Number(length ?? bits);
  return value === undefined || prefixLength > bits ? undefined : { bits, value, prefixLength };
}

/** Whether the text is an address or a network of either version, such as "10.0.0.7" or "2001:db8::/32". */
export function isAddressOrNetwork(text: string): boolean {
  const [address = ""] = text.split("/");
  return (isIpv4(address) || isIpv6(address)) && parseNetwork(text) !== undefined;
}

/** Whether a network is larger than any provider's, and not private. The largest of CDNs are about /10 and /24. */
export function isHugePublicNetwork(text: string): boolean {
  const network = parseNetwork(text);
  if (network === undefined) return false;
  const { bits, prefixLength } = network;
  if (bits === 32) return prefixLength < 8;
  return prefixLength < 16 && !(prefixLength >= 6 && overlaps(text, "fc00::/6"));
}

/** Whether the text is an IPv4 address of RFC 1918. */
export function isPrivateIpv4(text: string): boolean {
  return ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"].some((network) => overlaps(text, network));
}

/** IPv4 networks that the internet does not reach, besides those of RFC 1918. VPNs such as Tailscale use the third. */
const LOCAL_IPV4: readonly string[] = ["127.0.0.0/8", "169.254.0.0/16", "100.64.0.0/10"];

/** Whether the internet may reach the address. False for a host name. */
export function isPublicAddress(text: string): boolean {
  if (!isIpv4(text)) return overlaps(text, "2000::/3");
  return !isPrivateIpv4(text) && !LOCAL_IPV4.some((network) => overlaps(text, network));
}

/** Whether two networks or addresses have an address in common. Invalid text overlaps nothing. */
export function overlaps(left: string, right: string): boolean {
  const [a, b] = [parseNetwork(left), parseNetwork(right)];
  if (a === undefined || b === undefined || a.bits !== b.bits) return false;
  const hostBits = BigInt(a.bits - Math.min(a.prefixLength, b.prefixLength));
  return a.value >> hostBits === b.value >> hostBits;
}

/** Parses "10.210.0.0/16". Throws `invalid_input`. */
export function parseCidr(text: string): Cidr {
  const [, addressText = "", length] = /^(.*)\/(\d{1,2})$/.exec(text) ?? [];
  const [address, prefixLength] = [parseIpv4(addressText), Number(length)];
  if (address === undefined || prefixLength > 32) {
    throw new DavitError("invalid_input", `'${text}' is not an IPv4 network`, {
      hint: "write it like 10.210.0.0/16",
    });
  }
  return { base: networkAddress(address, prefixLength), prefixLength };
}

function networkAddress(address: number, bits: number): number {
  return bits === 0 ? 0 : (address & (0xffffffff << (32 - bits))) >>> 0;
}

/** Whether the address is inside the network. Returns false if it is not an IPv4 address. */
export function contains(cidr: Cidr, text: string): boolean {
  const address = parseIpv4(text);
  return address !== undefined && networkAddress(address, cidr.prefixLength) === cidr.base;
}

/** Formats a network, such as "10.210.3.0/24". */
export function renderCidr(cidr: Cidr): string {
  return `${renderAddress(cidr.base)}/${cidr.prefixLength}`;
}

/** Whether the text is a valid network with a prefix length, of either version. */
export function isNetwork(text: string): boolean {
  return text.includes("/") && parseNetwork(text) !== undefined;
}

/**
 * Returns what identifies the client at an address: the /64 network for IPv6, because a client can use every address
 * in it. Any other text is returned as it is.
 */
export function clientKeyOf(address: string): string {
  const value = parseIpv6(address);
  if (value === undefined) return address;
  const groups = [112n, 96n, 80n, 64n].map((shift) => ((value >> shift) & 0xffffn).toString(16));
  return `${groups.join(":")}::/64`;
}

/** Puts an IPv6 address in brackets, as it is written before a port. Any other host is returned as it is. */
export function withBrackets(host: string): string {
  return isIpv6(host) ? `[${host}]` : host;
}

export function withoutBrackets(host: string): string {
  return host.replace(/^\[(.*)\]$/, "$1");
}
