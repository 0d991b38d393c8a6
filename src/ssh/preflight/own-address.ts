// Finds the addresses at which other hosts may reach a host, where the one that the user has entered does not serve. A
// loopback address works only on that host: other nodes would connect to themselves, and so would a restored
// coordinator. A public address may be open only to the user's own machine.

import { isPrivateIpv4, overlaps } from "#core/base/ip-address.ts";
import type { SshAddress } from "#core/model/records.ts";
import { DAVIT_INTERFACES } from "../base/paths.ts";
import type { StepOutcome } from "../base/steps.ts";
import type { HostFacts } from "./facts.ts";

/** `host` is for SSH. `meshHost` is set if other nodes need a different address. */
export type ChosenAddress = { readonly host: string; readonly meshHost?: string };

export async function chooseOwnAddress(
  loopbackHost: string,
  facts: HostFacts,
  isSameSshServerAt: (host: string) => Promise<boolean>,
): Promise<StepOutcome<ChosenAddress>> {
  const address = ownAddressOf(facts);
  if (address === undefined) {
    const message =
      "the host has no address that other nodes can reach; set one later with `davit node update --address`";
    return { value: { host: loopbackHost }, message };
  }
  if (await isSameSshServerAt(address))
    return {
      value: { host: address },
      message: `davit uses the host's own address ${address} instead of ${loopbackHost}`,
    };
  return {
    value: { host: loopbackHost, meshHost: address },
    message: `other nodes reach the host at ${address}. SSH does not answer there, so the coordinator uses ${loopbackHost}`,
  };
}

/** Returns the address at which the hosts of the same network reach this one. IPv4 comes first. */
export function ownAddressOf(facts: HostFacts): string | undefined {
  return (
    facts.defaultRouteAddress || (firstExternalAddress(facts.networks) ?? firstExternalAddress(facts.ipv6Networks))
  );
}

/**
 * Returns where other hosts of a private network may reach this host's SSH server. `loginPort` may be a forwarded port.
 * A VPN is left out, so that the cluster does not depend on it unasked, and so is an address that moves between hosts,
 * which follows the first one of its network.
 */
export function privateAddressesOf({ addresses, sshd }: HostFacts, loginPort: number): readonly SshAddress[] {
  const ports = (sshd["port"] ?? []).map(Number);
  const port = ports.includes(loginPort) ? loginPort : (ports[0] ?? loginPort);
  return addresses
    .filter(({ interfaceName }) => isExternal(interfaceName) && !/^(wg|tun|tap|zt|tailscale)/.test(interfaceName))
    .filter(({ cidr }, index, all) => !all.slice(0, index).some((earlier) => overlaps(earlier.cidr, cidr)))
    .map(({ cidr }) => ({ host: cidr.split("/")[0] ?? "", port }))
    .filter(({ host }) => isPrivateIpv4(host));
}

function firstExternalAddress(networks: HostFacts["networks"]): string | undefined {
  return networks.find(({ interfaceName }) => isExternal(interfaceName))?.cidr.split("/")[0];
}

function isExternal(link: string): boolean {
  return !DAVIT_INTERFACES.has(link) && !/^(lo$|docker|br-|virbr|lx[cd]br|incusbr|podman|cni)/.test(link);
}
