// Finds out from the current specifications how services use each other: by `depends_on`, or by naming a service as a
// host in a link, a variable or a command. Names in files and images are not seen. Pure.

import type { Dependency, ServiceSpec } from "../../model/services/service-spec.ts";
import { type State, versionKey } from "../../model/world.ts";

export type ServiceUse = Dependency["condition"] | "host";

/** Finds `db` in `postgres://db`, `user@db` and `db:5432`. */
const HOST_IN_ADDRESS = /(?<=\/\/|@)[\w-]{1,63}|(?<![\w-])[\w-]{1,63}(?=:\d)/g;
const HOST_VARIABLE = /host|addr|server|upstream|backend/i;

/** Returns the uses of each service, by its full name. */
export function serviceUses(state: State): ReadonlyMap<string, ReadonlySet<ServiceUse>> {
  const uses = new Map<string, Set<ServiceUse>>();
  const add = (name: string, use: ServiceUse): void => void uses.set(name, (uses.get(name) ?? new Set()).add(use));
  for (const { id, version } of state.service.values()) {
    const spec = state.serviceVersion.get(versionKey(id, version))?.spec;
    if (spec === undefined) continue;
    for (const { service, condition } of spec.dependsOn ?? []) add(service, condition);
    for (const name of namedHosts(spec)) add(name, "host");
  }
  return uses;
}

/** Returns the full names of the services that this one may use. */
export function usedServiceNames(spec: ServiceSpec): readonly string[] {
  return [...(spec.dependsOn ?? []).map(({ service }) => service), ...namedHosts(spec)];
}

function namedHosts(spec: ServiceSpec): readonly string[] {
  const { stack, links = [] } = spec;
  const hosts = hostsNamedBy(spec);
  const inStack = stack === undefined ? [] : hosts.map((host) => `${stack}_${host}`);
  return [...links.map(({ service }) => service), ...hosts, ...inStack];
}

/** Returns the words of its variables and commands that look like host names. */
export function hostsNamedBy({ template: { container } }: ServiceSpec): readonly string[] {
  const { env, entrypoint = [], command = [] } = container;
  return [
    ...[...Object.values(env), ...entrypoint, ...command].flatMap((text) => text.match(HOST_IN_ADDRESS) ?? []),
    ...Object.entries(env).flatMap(([name, value]) => (HOST_VARIABLE.test(name) ? value : [])),
  ];
}
