// Reads the Compose profiles of services. A service with profiles is active only if one of them is selected. Pure.

import type { StackSpec } from "#core/model/services/service-spec.ts";
import { type ComposeNode, get, mapAt, type MapNode } from "./tree/node.ts";
import { nonExtensionEntries } from "./values/reader.ts";

/** The maximum number of services listed in the message when none is active. */
const MAX_LISTED_SERVICES = 3;

/** Returns the profiles of a service that has not been validated yet. */
export function profilesOf(service: ComposeNode): readonly string[] {
  const profiles = service.kind === "map" ? get(service, "profiles") : undefined;
  const items = profiles?.kind === "list" ? profiles.items : [profiles];
  return items.flatMap((item) => (item?.kind === "scalar" ? item.text : []));
}

/** Returns the full names of the file's services that no selected profile activates. A deployment leaves them alone. */
export function inactiveServiceNames(merged: MapNode, { name: stack, services }: StackSpec): readonly string[] {
  return nonExtensionEntries(mapAt(merged, "services"))
    .flatMap(([key, { node }]) => (profilesOf(node).length > 0 ? `${stack}_${key}` : []))
    .filter((name) => !services.some((service) => service.name === name));
}

/** Builds the hint for a file without active services: "web needs --profile dev, db needs --profile dev or test". */
export function describeNeededProfiles(merged: MapNode): string {
  const services = get(merged, "services");
  const hints = nonExtensionEntries(services?.kind === "map" ? services : undefined).map(
    ([name, { node }]) => `${name} needs --profile ${profilesOf(node).join(" or ")}`,
  );
  const omittedCount = hints.length - MAX_LISTED_SERVICES;
  return `${hints.slice(0, MAX_LISTED_SERVICES).join(", ")}${omittedCount > 0 ? `, and ${omittedCount} more` : ""}`;
}
