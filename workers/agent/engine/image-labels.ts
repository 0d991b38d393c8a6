// Prevents an image from setting davit's labels. A container inherits its image's labels, and the agent acts on labels
// that start with `davit.`. With `davit.ports`, for example, an image could make the tasks of other stacks wait for a
// port. Docker cannot remove an inherited label, so the agent overwrites the label with an empty value. When the agent
// reads labels, it ignores empty `davit.` labels.

import type { Labels } from "#core/model/services/service-spec.ts";

const PREFIX = "davit.";

/** Returns an empty value for each of the names that is reserved for davit. */
export function blankedLabels(names: readonly string[]): Labels {
  return Object.fromEntries(names.filter((name) => name.startsWith(PREFIX)).map((name) => [name, ""]));
}

export function withoutBlankedLabels(labels: Labels): Labels {
  return Object.fromEntries(Object.entries(labels).filter(([name, value]) => value !== "" || !name.startsWith(PREFIX)));
}
