// Tells what a rewritten version record means for the assignments of its tasks. A rollout rewrites the record at each of
// its stages, and most of those concern no node. Pure.

import type { ServiceVersion } from "../model/records.ts";

/** `proven`: the version has worked, and nothing else has changed. */
export type VersionChange = "none" | "proven" | "other";

/** Fields are compared by identity, because a rewritten record shares the values that stay. */
export function versionChangeOf(before: ServiceVersion | undefined, after: ServiceVersion | undefined): VersionChange {
  if (before === after) return "none";
  if (before === undefined || after === undefined) return "other";
  const fields = Object.keys({ ...before, ...after }) as readonly (keyof ServiceVersion)[];
  const changed = fields.filter((field) => field !== "outcome" && before[field] !== after[field]);
  if (changed.length === 0) return "none";
  return changed.length === 1 && after.stable && !before.stable ? "proven" : "other";
}
