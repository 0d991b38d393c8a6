// Finds the variables that the services of a loaded Compose file use, and those whose absence empties a value. Pure.

import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import type { Environment } from "./tree/interpolate.ts";
import { type ComposeNode, get, mapAt, type MapNode, type ScalarNode, withoutEntry } from "./tree/node.ts";

export function usedVariables(merged: MapNode, services: readonly ServiceSpec[]): ReadonlySet<string> {
  return new Set([
    ...scalarsOf(merged).flatMap(({ origin }) => Object.keys(origin?.variables ?? {})),
    ...services.flatMap(({ template }) => Object.keys(template.container.env)),
  ]);
}

/** Returns the variables that are not set, so that the service would lose a value or a part of one. */
export function emptiedVariables(
  merged: MapNode,
  values: Environment,
  {
    deployed,
    next,
    isBuilt,
  }: { readonly deployed: ServiceSpec; readonly next: ServiceSpec; readonly isBuilt: boolean },
): readonly string[] {
  const service = mapAt(mapAt(merged, "services"), next.name.slice(`${next.stack}_`.length));
  if (service === undefined) return [];
  const shared = ["configs", "secrets", "volumes", "networks"].flatMap(
    (key) => (get(service, key) && get(merged, key)) ?? [],
  );
  const interpolated = [isBuilt ? service : withoutEntry(service, "build"), ...shared]
    .flatMap(scalarsOf)
    .flatMap(variablesWithoutDefault);
  // A name without a value in `environment`, and an optional `env_file`, leave a variable out without a warning.
  const isPassedOn = (name: string): boolean =>
    service.entries.has("env_file") || hasName(get(service, "environment"), name);
  const dropped = Object.keys(deployed.template.container.env).filter(
    (name) => !Object.hasOwn(next.template.container.env, name) && isPassedOn(name),
  );
  return [
    ...interpolated.filter((name) => !Object.hasOwn(values, name)),
    ...dropped.filter((name) => values[name] !== ""),
  ];
}

function hasName(environment: ComposeNode | undefined, name: string): boolean {
  if (environment?.kind === "map") return environment.entries.has(name);
  return environment !== undefined && scalarsOf(environment).some(({ text }) => text === name);
}

/** An empty default, as in `${TOKEN:-}`, counts as none. */
function variablesWithoutDefault({ text, origin }: ScalarNode): readonly string[] {
  if (origin === undefined) return [];
  return /^(\w+=)?$/.test(text) ? Object.keys(origin.variables) : origin.missing;
}

function scalarsOf(node: ComposeNode): readonly ScalarNode[] {
  if (node.kind === "scalar") return [node];
  return (node.kind === "list" ? node.items : [...node.entries.values()].map((entry) => entry.node)).flatMap(scalarsOf);
}
