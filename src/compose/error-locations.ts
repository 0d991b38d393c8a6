// Adds Compose file locations to the coordinator's errors about a stack. The coordinator cannot do this, because it
// receives only the stack's specification. Pure.

import { DavitError, type ErrorDetail } from "#core/base/errors.ts";
import { type ComposeNode, get, type MapNode } from "./tree/node.ts";

const SECTIONS = ["services", "volumes", "networks", "secrets"];

/** Returns only the nodes that `withSourceLocations` reads. The whole tree can take seconds to copy to another thread. */
export function outlineOf(mergedCompose: MapNode): MapNode {
  return keepKeys(mergedCompose, SECTIONS, (section) =>
    keepKeys(section, [...section.entries.keys()], (entry) => keepKeys(entry, ["name"], (name) => name)),
  );
}

function keepKeys(map: MapNode, keys: readonly string[], shorten: (child: MapNode) => MapNode): MapNode {
  const entries = keys.flatMap((key) => {
    const entry = map.entries.get(key);
    if (entry === undefined) return [];
    return [[key, entry.node.kind === "map" ? { ...entry, node: shorten(entry.node) } : entry] as const];
  });
  return { ...map, entries: new Map(entries) };
}

/**
 * Adds file locations to the details of a deploy error. Returns the error unchanged if no detail refers to an entry in
 * the Compose files.
 */
export function withSourceLocations(error: unknown, stack: string, mergedCompose: MapNode): unknown {
  if (!(error instanceof DavitError)) return error;
  const { code, kind, hint } = error;
  const details = error.details.map((detail) => withLocation(detail, stack, mergedCompose));
  if (details.every(({ at }) => at === undefined)) return error;
  const [firstDetail, ...otherDetails] = details;
  // A single problem has the same hint as the error, so do not print it twice.
  const shownDetails = firstDetail !== undefined && otherDetails.length === 0 ? [withoutHint(firstDetail)] : details;
  const count = `${details.length} ${details.length === 1 ? "problem" : "problems"}`;
  // Keep the message of a `forbidden` error, because the details do not say that the user's token is the cause.
  const message = code === "forbidden" ? error.message : `cannot deploy ${stack}: ${count}`;
  return new DavitError(code, message, {
    kind,
    details: shownDetails,
    ...(hint === undefined ? {} : { hint }),
    cause: error,
  });
}

function withoutHint({ hint: _hint, ...detail }: ErrorDetail): ErrorDetail {
  return detail;
}

/** Returns the names that the coordinator may use for an entry of a Compose section. */
function coordinatorNamesOf(section: string, key: string, node: ComposeNode, stack: string): readonly string[] {
  if (section === "services") return [`${stack}_${key}`];
  const explicitName = node.kind === "map" ? get(node, "name") : undefined;
  return [`${stack}_${key}`, key, ...(explicitName?.kind === "scalar" ? [explicitName.text] : [])].map(
    (name) => `${section}.${name}`,
  );
}

/**
 * Adds the file location to one detail. `detail.where` is a full service name, or a name prefixed with "volumes.",
 * "networks." or "secrets.".
 */
function withLocation(detail: ErrorDetail, stack: string, mergedCompose: MapNode): ErrorDetail {
  const { where } = detail;
  if (where === undefined || detail.at !== undefined) return detail;
  for (const section of SECTIONS) {
    const map = get(mergedCompose, section);
    if (map?.kind !== "map") continue;
    for (const [key, { keyAt, node }] of map.entries)
      if (coordinatorNamesOf(section, key, node, stack).includes(where))
        return { ...detail, at: keyAt, where: `${section}.${key}` };
  }
  return detail;
}
