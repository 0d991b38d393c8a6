// Finds the variables that the services of a loaded Compose file use, and those whose absence changes a value. Pure.

import { isServerlessFunction } from "#core/model/functions/function.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import type { Environment } from "./tree/interpolate.ts";
import { type ComposeNode, get, mapAt, type MapNode, type ScalarNode, scalarsOf, withoutEntry } from "./tree/node.ts";

export function usedVariables(merged: MapNode, services: readonly ServiceSpec[]): ReadonlySet<string> {
  return new Set([
    ...scalarsOf(merged).flatMap(({ origin }) => Object.keys(origin?.variables ?? {})),
    ...services.flatMap(({ template }) => Object.keys(template.container.env)),
  ]);
}

/** Returns the variables that services get from their own `env_file`, as SERVICE/NAME, except those in `known`. */
export function envFileVariables(
  merged: MapNode,
  services: readonly ServiceSpec[],
  known: readonly string[],
): readonly string[] {
  return services.flatMap((spec) => {
    const service = mapAt(mapAt(merged, "services"), keyOf(spec));
    const { container } = spec.template;
    // A function also has variables that davit sets.
    if (service?.entries.has("env_file") !== true || isServerlessFunction(container)) return [];
    return Object.keys(container.env)
      .filter(
        (name) => container.env[name] !== "" && !known.includes(name) && !hasName(get(service, "environment"), name),
      )
      .map((name) => `${keyOf(spec)}/${name}`);
  });
}

function keyOf({ name, stack }: ServiceSpec): string {
  return name.slice(`${stack}_`.length);
}

type ServiceUpdate = { readonly deployed: ServiceSpec; readonly next: ServiceSpec; readonly isBuilt: boolean };

/** Without `emptied`, the service would lose a value or a part of one. `changed` also has those with another default. */
export type UnsetVariables = { readonly emptied: readonly string[]; readonly changed: readonly string[] };

export function unsetVariables(merged: MapNode, values: Environment, update: ServiceUpdate): UnsetVariables {
  const { deployed, next, isBuilt } = update;
  const service = mapAt(mapAt(merged, "services"), keyOf(next));
  if (service === undefined) return { emptied: [], changed: [] };
  const shared = ["configs", "secrets", "volumes", "networks"].flatMap(
    (key) => (get(service, key) && get(merged, key)) ?? [],
  );
  const scalars = [isBuilt ? service : withoutEntry(service, "build"), ...shared].flatMap(scalarsOf);
  // A name without a value in `environment`, and an optional `env_file`, leave a variable out without a warning.
  const isPassedOn = (name: string): boolean =>
    service.entries.has("env_file") || hasName(get(service, "environment"), name);
  const dropped = Object.keys(deployed.template.container.env).filter(
    (name) => !Object.hasOwn(next.template.container.env, name) && isPassedOn(name) && values[name] !== "",
  );
  const unchanged = unchangedValues(get(service, "environment"), update);
  const inChangedValues = scalars
    .filter((scalar) => !unchanged.includes(scalar))
    .flatMap(({ origin }) => Object.keys(origin?.variables ?? {}));
  const isUnset = (name: string): boolean => !Object.hasOwn(values, name);
  return {
    emptied: [...scalars.flatMap(variablesWithoutDefault).filter(isUnset), ...dropped],
    changed: [...inChangedValues.filter(isUnset), ...dropped.flatMap((name) => [name, `${keyOf(next)}/${name}`])],
  };
}

/** Returns the entries of `environment` whose values the deployed service has already. */
function unchangedValues(
  environment: ComposeNode | undefined,
  { deployed, next }: ServiceUpdate,
): readonly ComposeNode[] {
  const isSame = (name = ""): boolean => deployed.template.container.env[name] === next.template.container.env[name];
  if (environment?.kind === "map")
    return [...environment.entries].flatMap(([name, { node }]) => (isSame(name) ? node : []));
  return environment === undefined ? [] : scalarsOf(environment).filter(({ text }) => isSame(text.split("=")[0]));
}

function hasName(environment: ComposeNode | undefined, name: string): boolean {
  if (environment?.kind === "map") return environment.entries.has(name);
  return environment !== undefined && scalarsOf(environment).some(({ text }) => text.split("=")[0] === name);
}

/** An empty default, as in `${TOKEN:-}`, counts as none. */
function variablesWithoutDefault({ text, origin }: ScalarNode): readonly string[] {
  if (origin === undefined) return [];
  return /^(\w+=)?$/.test(text) ? Object.keys(origin.variables) : origin.missing;
}
