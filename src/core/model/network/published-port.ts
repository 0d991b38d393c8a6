// Defines the published ports of services, matches them to port specifications and validates their host addresses.
// Pure.

import { isIpv4 } from "../../base/ip-address.ts";
import type { PortProtocol, PortSpec } from "../services/service-spec.ts";

/** A port on which every node accepts connections for a service. */
export type PublishedPort = {
  readonly published: number;
  readonly target: number;
  readonly protocol: PortProtocol;
  /** The host address that the port is bound to. If absent, it is bound to all addresses. */
  readonly hostIp?: string;
};

/** Whether the published port satisfies the specification. */
export function matchesPortSpec(port: PublishedPort, spec: PortSpec): boolean {
  return (
    port.target === spec.target &&
    port.protocol === spec.protocol &&
    port.hostIp === spec.hostIp &&
    port.published >= spec.published.from &&
    port.published <= spec.published.to
  );
}

/**
 * Returns the published ports of a service version. Each port specification gets the allocated port that matches it.
 * There may be no match, for example after a rollback. A specification with a single port then gets that port, and a
 * specification with a range gets no port.
 */
export function publishedPortsOf(
  specs: readonly PortSpec[],
  allocated: readonly PublishedPort[],
): readonly PublishedPort[] {
  const byTarget = Map.groupBy(allocated, ({ target }) => target);
  return specs
    .filter(({ mode }) => mode === "ingress")
    .flatMap((spec) => byTarget.get(spec.target)?.find((port) => matchesPortSpec(port, spec)) ?? portUnlessRange(spec));
}

/** Returns the port of a specification that names exactly one published port, or nothing for a range. */
export function portUnlessRange({ target, published, protocol, hostIp }: PortSpec): readonly PublishedPort[] {
  if (published.from !== published.to) return [];
  return [{ published: published.from, target, protocol, ...(hostIp === undefined ? {} : { hostIp }) }];
}

/**
 * Whether the host address includes all IPv4 addresses. `::` means every address of both versions.
 */
export function isAnyAddress(ip: string | undefined): boolean {
  return ip === undefined || ip === "" || ip === "0.0.0.0" || ip === "::";
}

/** Returns an error message if a port's host address is invalid. The address becomes part of firewall rules. */
export function hostIpProblem(ip: string | undefined): string | undefined {
  if (ip === undefined || isAnyAddress(ip) || isIpv4(ip)) return undefined;
  const truncated = ip.length > 60 ? `${ip.slice(0, 60)}…` : ip;
  return ip.includes(":")
    ? `host address '${truncated}' is IPv6, and a port cannot be bound to one IPv6 address: write 127.0.0.1 for the host itself, or leave the address out`
    : `host address '${truncated}' is not an IPv4 address: write one such as 127.0.0.1, or leave it out`;
}

/**
 * Returns the ports to send to nodes. Earlier releases stored host addresses without validating them. A port with an
 * address that is not IPv4 is omitted, because it would invalidate all of the node's firewall rules.
 */
export function bindablePorts<Port extends { readonly hostIp?: string }>(ports: readonly Port[]): readonly Port[] {
  if (ports.every(({ hostIp }) => hostIp === undefined)) return ports;
  return ports
    .filter(({ hostIp }) => hostIpProblem(hostIp) === undefined)
    .map((port) => (port.hostIp === "::" ? { ...port, hostIp: "0.0.0.0" } : port));
}

/** Removes the host address `::`. For nodes, only a port without an address also answers over IPv6. */
export function withoutIpv6Wildcard(port: PublishedPort): PublishedPort {
  const { hostIp, ...onAllAddresses } = port;
  return hostIp === "::" ? onAllAddresses : port;
}

/** Whether the number is a valid port. */
export function isPort(port: number): boolean {
  return Number.isSafeInteger(port) && port >= 1 && port <= 65_535;
}
