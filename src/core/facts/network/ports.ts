// Detects conflicts between host ports and finds free ones. Specification validation, the allocation of published
// ports, the scheduler and the agent all use these rules. Each caller passes in the ports that are already in use.
// Pure.

import { isAnyAddress, type PublishedPort } from "../../model/network/published-port.ts";
import type { PortProtocol, PortSpec } from "../../model/services/service-spec.ts";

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
 * Returns the first of the used ports that conflicts with the requested one, or undefined if that port is
 * free.
 */
export function findConflictingBinding<Binding extends HostPortBinding>(
  requested: HostPortBinding,
  usedPorts: Iterable<Binding>,
): Binding | undefined {
  for (const usedPort of usedPorts) if (bindingsConflict(usedPort, requested)) return usedPort;
  return undefined;
}

function bindingsConflict(a: HostPortBinding, b: HostPortBinding): boolean {
  if (a.published !== b.published || a.protocol !== b.protocol) return false;
  return isAnyAddress(a.hostIp) || isAnyAddress(b.hostIp) || a.hostIp === b.hostIp;
}

/** Indexes used ports by number, so that a lookup takes no longer when thousands of ports are in use. */
export class PortClaims<Claim extends HostPortBinding> {
  readonly #byNumber = new Map<number, Claim[]>();

  constructor(claims: Iterable<Claim> = []) {
    for (const claim of claims) this.add(claim);
  }

  add(claim: Claim): void {
    const claims = this.#byNumber.get(claim.published);
    if (claims === undefined) this.#byNumber.set(claim.published, [claim]);
    else claims.push(claim);
  }

  /** Returns the claims that conflict with the requested port, in the order in which they were added. */
  ownersOf(requested: HostPortBinding): readonly Claim[] {
    return this.#byNumber.get(requested.published)?.filter((usedPort) => bindingsConflict(usedPort, requested)) ?? [];
  }
}

/**
 * Returns the first free port in the specification's range, trying `preferred` ports first. If none is free, returns
 * all bindings that conflict with the last port of the range.
 */
export function firstFreePort<Binding extends HostPortBinding>(
  spec: PortSpec,
  claims: Pick<PortClaims<Binding>, "ownersOf">,
  preferred: readonly number[] = [],
): PublishedPort | { readonly conflicts: readonly Binding[] } {
  const { target, protocol, hostIp } = spec;
  const { from, to } = spec.published;
  const address = hostIp === undefined ? {} : { hostIp };
  const portAt = (published: number): PublishedPort => ({ published, target, protocol, ...address });
  const ownersAt = (published: number): readonly Binding[] => claims.ownersOf(portAt(published));
  const isFree = (published: number): boolean => ownersAt(published).length === 0;
  const freePreferred = preferred.find(isFree);
  if (freePreferred !== undefined) return portAt(freePreferred);
  for (let published = from; published <= to; published++) if (isFree(published)) return portAt(published);
  return { conflicts: ownersAt(to) };
}
