// Reads `links`. A link sets the start order and gives the target an alias that only the linking service can resolve.
// Also warns about conflicts in `container_name`, which is an alias for all services. Pure.

import type { ServiceLink } from "../../core/model/service-spec.ts";
import { get, type MapNode } from "../tree/node.ts";
import type { Reader } from "./reader.ts";

/** The links of each service, by service key. In a link, `service` is the key of the target and `name` is its alias. */
export type Links = ReadonlyMap<string, readonly ServiceLink[]>;
type Services = readonly (readonly [string, MapNode])[];

/** `active` holds the services that the selected profiles enable; `all` holds every service in the file. */
export function readLinks(reader: Reader, active: Services, all: ReadonlySet<string>): Links {
  checkContainerNames(reader, active, all);
  return new Map(
    active.map(([key, service]) => {
      const path = `services.${key}.links`;
      const node = get(service, "links");
      const links = new Map<string, ServiceLink>();
      for (const text of reader.texts(node, path)) {
        const [target = "", alias = ""] = text.split(":");
        const name = alias === "" ? target : alias;
        if (all.has(target)) links.set(name, { name, service: target });
        else if (node !== undefined)
          reader.problem(node.at, path, `there is no service '${target}'${reader.near(target, all)}`);
      }
      return [key, [...links.values()]];
    }),
  );
}

/**
 * Returns the dependencies that links add, by service key. `edges` holds those from `depends_on`. Circular links set no
 * start order, whereas Docker Compose rejects the file.
 */
export function linkDependencies(
  reader: Reader,
  active: Services,
  links: Links,
  edges: ReadonlyMap<string, readonly string[]>,
): ReadonlyMap<string, readonly string[]> {
  const linked = new Map(
    active.map(([key]) => {
      const existing = new Set(edges.get(key));
      const targets = new Set((links.get(key) ?? []).map(({ service }) => service));
      return [key, [...targets].filter((name) => edges.has(name) && !existing.has(name))];
    }),
  );
  const allEdges = new Map([...edges].map(([key, list]) => [key, [...list, ...(linked.get(key) ?? [])]]));
  const circular = new Set(
    [...linked].flatMap(([key, list]) => (list.length > 0 && isInCycle(allEdges, key) ? [key] : [])),
  );
  for (const [key, service] of active)
    if (circular.has(key))
      reader.warning(
        service.entries.get("links")?.keyAt ?? service.at,
        `services.${key}.links`,
        "are circular, so they set no start order",
      );
  return new Map([...linked].map(([key, list]) => [key, circular.has(key) ? [] : list]));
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

/**
 * Docker Compose rejects duplicate container names. In davit they are only DNS names, so a duplicate gives a warning.
 */
function checkContainerNames(reader: Reader, active: Services, all: ReadonlySet<string>): void {
  const owners = new Map<string, string>();
  for (const [key, service] of active) {
    const node = get(service, "container_name");
    const name = node?.kind === "scalar" ? node.text : "";
    if (node === undefined || name === "" || name === key) continue;
    const owner = owners.get(name);
    const path = `services.${key}.container_name`;
    if (all.has(name))
      reader.warning(node.at, path, `'${name}' is also the name of another service, and resolves to that service`);
    else if (owner !== undefined)
      reader.warning(node.at, path, `'${name}' is also the name of ${owner}, and resolves to both`);
    else owners.set(name, key);
  }
}
