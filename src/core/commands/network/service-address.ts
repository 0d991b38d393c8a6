// Allocates virtual addresses for new services. Each gets the next free address after the last one allocated. Pure.

import { DavitError } from "../../base/errors.ts";
import { invariant } from "../../base/invariant.ts";
import { parseCidr } from "../../base/ip-address.ts";
import { returnableServices } from "../../facts/cluster/deployments.ts";
import { quarantineAddress } from "../../facts/stacks/returning-service.ts";
import { nextServiceAddress } from "../../model/network/subnets.ts";
import type { Service } from "../../model/records.ts";
import { isJobMode, type ServiceSpec } from "../../model/services/service-spec.ts";
import { findCluster, type State } from "../../model/world.ts";
import type { ChangeSet } from "../base/change-set.ts";

/**
 * True if a service needs a virtual address. Jobs, services outside davit's network and services with endpoint mode
 * dnsrr have none.
 */
export function needsVirtualAddress({ mode, template, reach }: ServiceSpec): boolean {
  return !isJobMode(mode) && template.container.networkMode === undefined && reach?.endpointMode !== "dnsrr";
}

export function releaseAddress(changeSet: ChangeSet, service: Service): void {
  for (const change of quarantineAddress(service)) changeSet.addChange(change);
}

/** Returns a function that allocates the next free address. That function throws `conflict` if none is left. */
export function createAddressAllocator(state: State): () => string {
  const cluster = findCluster(state);
  const services = [...state.service.values()].filter(({ address }) => address !== undefined);
  const newestService = services.sort((a, b) => a.createdAtMs - b.createdAtMs || (a.id < b.id ? -1 : 1)).at(-1);
  const usedAddresses = new Set([
    // Proxies remember the address of a name, so a service that a rollback brings back needs its own again.
    ...returnableServices(state).flatMap(({ lastRecord }) => lastRecord?.address ?? []),
    ...services.flatMap(({ address }) => address ?? []),
    ...state.quarantinedAddress.keys(),
  ]);
  let lastAddress = newestService?.address;
  return () => {
    invariant(cluster !== undefined, "cannot allocate an address without a cluster record");
    const pool = cluster.addressPool;
    const address = nextServiceAddress(parseCidr(pool), usedAddresses, lastAddress);
    if (address === undefined)
      throw new DavitError("conflict", `cannot create a service: the address pool ${pool} has no free address`, {
        hint: "remove services that are not needed",
      });
    usedAddresses.add(address);
    lastAddress = address;
    return address;
  };
}
