// Chooses the address to store when a host joins the cluster and the user entered that host as localhost. A loopback
// address works only on that host. Other nodes would connect to themselves, and so would a coordinator that is restored
// on another machine.

import type { HostFacts } from "./facts.ts";
import { DAVIT_INTERFACES } from "./leftovers.ts";
import type { StepOutcome } from "./steps.ts";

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
      "the host has no address that other nodes can reach; set one later with davit node update --address";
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

function firstExternalAddress(networks: HostFacts["networks"]): string | undefined {
  const isExternal = (link: string): boolean => !DAVIT_INTERFACES.has(link) && !/^(lo$|docker|br-|virbr)/.test(link);
  return networks.find(({ interfaceName }) => isExternal(interfaceName))?.cidr.split("/")[0];
}
