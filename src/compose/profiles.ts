// Reads the Compose profiles of services. A service with profiles is active only if one of them is selected. Pure.

import { named } from "./spec/reader.ts";
import { type ComposeNode, get, type MapNode } from "./tree/node.ts";

/** The maximum number of services listed in the message when none is active. */
const MAX_NAMED = 3;

/** Returns the profiles of a service that has not been validated yet. */
export function profilesOf(service: ComposeNode): readonly string[] {
  const profiles = service.kind === "map" ? get(service, "profiles") : undefined;
  const items = profiles?.kind === "list" ? profiles.items : [profiles];
  return items.flatMap((item) => (item?.kind === "scalar" ? item.text : []));
}

/** Builds the hint for a file without active services: "web needs --profile dev, db needs --profile dev or test". */
export function neededProfiles(merged: MapNode): string {
  const services = get(merged, "services");
  const all = named(services?.kind === "map" ? services : undefined).map(
    ([name, { node }]) => `${name} needs --profile ${profilesOf(node).join(" or ")}`,
  );
  const rest = all.length - MAX_NAMED;
  return `${all.slice(0, MAX_NAMED).join(", ")}${rest > 0 ? `, and ${rest} more` : ""}`;
}
