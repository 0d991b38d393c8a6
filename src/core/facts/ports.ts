// Detects conflicts between host ports and finds free ones. Specification validation, the allocation of published
// ports, the scheduler and the agent all use these rules. Each caller passes in the ports that are already in use.
// Pure.

import { isAnyAddress, type PublishedPort } from "../model/published-port.ts";
import type { PortProtocol, PortSpec } from "../model/service-spec.ts";

/** A port bound to one address of a host. A missing or wildcard address means all addresses. */
export type HostPortBinding = { readonly published: number; readonly protocol: PortProtocol; readonly hostIp?: string };

/**
 * Parses "8080/tcp", the format used for container labels and for ports read from the kernel's tables. The result
 * applies to all addresses.
 */
export function parsePort(text: string): HostPortBinding {
  const [published, protocol] = text.split("/");
  return { published: Number(published), protocol: protocol === "udp" ? "udp" : "tcp" };
}

/**
 * Returns the first of the used ports (`claims`) that conflicts with the requested one, or undefined if that port is
 * free.
 */
export function portOwner<Claim extends HostPortBinding>(
  requested: HostPortBinding,
  claims: Iterable<Claim>,
): Claim | undefined {
  for (const claim of claims) if (bindingsConflict(claim, requested)) return claim;
  return undefined;
}

function bindingsConflict(a: HostPortBinding, b: HostPortBinding): boolean {
  if (a.published !== b.published || a.protocol !== b.protocol) return false;
  return isAnyAddress(a.hostIp) || isAnyAddress(b.hostIp) || a.hostIp === b.hostIp;
}

/**
 * Returns the first free port in the specification's range, trying `preferred` ports first. If none is free, returns
 * all claims on the last port of the range, in their original order.
 */
export function firstFreePort<Claim extends HostPortBinding>(
  spec: PortSpec,
  claims: Iterable<Claim>,
  preferred: readonly number[] = [],
): PublishedPort | { readonly owners: readonly Claim[] } {
  const { target, protocol, hostIp } = spec;
  const { from, to } = spec.published;
  const portAt = (published: number): PublishedPort => ({
    published,
    target,
    protocol,
    ...(hostIp === undefined ? {} : { hostIp }),
  });
  const claimsInRange = [...claims].filter(({ published }) => published >= from && published <= to);
  const isFree = (published: number): boolean => portOwner(portAt(published), claimsInRange) === undefined;
  const freePreferred = preferred.find(isFree);
  if (freePreferred !== undefined) return portAt(freePreferred);
  for (let published = from; published <= to; published++) if (isFree(published)) return portAt(published);
  return { owners: claimsInRange.filter((claim) => portOwner(portAt(to), [claim]) !== undefined) };
}
