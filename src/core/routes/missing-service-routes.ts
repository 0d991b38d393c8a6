// Keeps the DNS names of the services that a restore of the coordinator has lost. Without them, a caller would get the
// address of another stack's service with the same name or alias. Pure.

import { itemsMissingAfterRestore } from "../facts/cluster/missing-items.ts";
import type { ServiceRoutes } from "../model/network/routes.ts";
import type { State } from "../model/world.ts";

/** Returns a section with the same names, which resolve to no address. */
export function withNamesOnly(section: ServiceRoutes): ServiceRoutes {
  const { kind, serviceId, name, stack, isConfined, shortName, balance, networks, names } = section;
  const optional = {
    ...(stack !== undefined && { stack }),
    ...(isConfined && { isConfined }),
    ...(names && { names }),
  };
  return { kind, serviceId, name, shortName, balance, networks, ...optional, ports: [], namedPorts: [], endpoints: [] };
}

export function buildMissingServiceSections(state: State): readonly ServiceRoutes[] {
  const sections = itemsMissingAfterRestore(state).flatMap((item) =>
    item.kind === "service" ? (item.dnsSection ?? []) : [],
  );
  if (sections.length === 0) return [];
  const existingNames = new Set(state.service.values().map(({ name }) => name));
  return sections.filter(({ name, serviceId }) => !existingNames.has(name) && !state.service.has(serviceId));
}
