// Reads `links`. A link sets the start order and gives the target an alias that only the linking service can resolve.
// Also warns about conflicts in `container_name`, an alias that every service can resolve. Pure.

import type { ServiceLink } from "#core/model/services/service-spec.ts";
import { get, type MapNode } from "../tree/node.ts";
import type { ComposeReader } from "../values/reader.ts";

/** The links of each service, by service key. In a link, `service` is the key of the target and `name` is its alias. */
export type Links = ReadonlyMap<string, readonly ServiceLink[]>;
type Services = readonly (readonly [string, MapNode])[];

/**
 * Reads the links of each active service. `activeServices` are enabled by the selected profiles; `allServices` are all
 * services in the file.
 */
export function readLinks(reader: ComposeReader, activeServices: Services, allServices: ReadonlySet<string>): Links {
  checkContainerNames(reader, activeServices, allServices);
  return new Map(
    activeServices.map(([key, service]) => {
      const path = `services.${key}.links`;
      const node = get(service, "links");
      const links = new Map<string, ServiceLink>();
      for (const text of reader.textList(node, path)) {
        const [target = "", alias = ""] = text.split(":");
        const name = alias === "" ? target : alias;
        if (allServices.has(target)) links.set(name, { name, service: target });
        else if (node !== undefined)
          reader.reportProblem(
            node.at,
            path,
            `there is no service '${target}'${reader.didYouMean(target, allServices)}`,
          );
      }
      return [key, [...links.values()]];
    }),
  );
}

/**
 * Returns the dependencies that links add, by service key. Circular links add no dependencies and only cause a
 * warning. (Docker Compose rejects them.)
 */
export function linkDependencies(
  reader: ComposeReader,
  activeServices: Services,
  links: Links,
  dependsOn: ReadonlyMap<string, readonly string[]>,
): ReadonlyMap<string, readonly string[]> {
  const newDependencies = new Map(
    activeServices.map(([key]) => {
      const existingDependencies = new Set(dependsOn.get(key));
      const targets = new Set((links.get(key) ?? []).map(({ service }) => service));
      return [key, [...targets].filter((name) => dependsOn.has(name) && !existingDependencies.has(name))];
    }),
  );
  const allEdges = new Map([...dependsOn].map(([key, list]) => [key, [...list, ...(newDependencies.get(key) ?? [])]]));
  const servicesInCycle = new Set(
    [...newDependencies].flatMap(([key, list]) => (list.length > 0 && isInCycle(allEdges, key) ? [key] : [])),
  );
  for (const [key, service] of activeServices)
    if (servicesInCycle.has(key))
      reader.reportWarning(
        service.entries.get("links")?.keyAt ?? service.at,
        `services.${key}.links`,
        "are circular, so they set no start order",
      );
  return new Map([...newDependencies].map(([key, list]) => [key, servicesInCycle.has(key) ? [] : list]));
}

/** Checks whether the graph has a path from `start` back to `start`. */
export function isInCycle(edges: ReadonlyMap<string, readonly string[]>, start: string): boolean {
  const seen = new Set<string>();
  const pending = [...(edges.get(start) ?? [])];
  for (let next = pending.pop(); next !== undefined; next = pending.pop()) {
    if (next === start) return true;
    if (seen.has(next)) continue;
    seen.add(next);
    pending.push(...(edges.get(next) ?? []));
  }
  return false;
}

/** Warns about duplicate container names. Docker Compose rejects them, but in davit they are only DNS names. */
function checkContainerNames(reader: ComposeReader, activeServices: Services, allServices: ReadonlySet<string>): void {
  const owners = new Map<string, string>();
  for (const [key, service] of activeServices) {
    const node = get(service, "container_name");
    const name = node?.kind === "scalar" ? node.text : "";
    if (node === undefined || name === "" || name === key) continue;
    const owner = owners.get(name);
    const path = `services.${key}.container_name`;
    if (allServices.has(name))
      reader.reportWarning(
        node.at,
        path,
        `'${name}' is also the name of another service, and resolves to that service`,
      );
    else if (owner !== undefined)
      reader.reportWarning(node.at, path, `'${name}' is also the name of ${owner}, and resolves to both`);
    else owners.set(name, key);
  }
}
