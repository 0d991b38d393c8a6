// Reads the marks that say in the repository which backups from before updates are complete. A rebuilt cluster has no
// record of those that were made after its index, and could not tell them from the remains of a failed run. Pure.

import { KEPT_MS } from "../../facts/cluster/update-backups.ts";
import type { ListedSnapshot } from "../../model/cluster/cluster-backup.ts";
import { newestIndex, tagOf, UPDATE_LABEL, valuesOf } from "./repository.ts";

export function updateMarkTags(writerId: string, snapshots: readonly string[]): readonly string[] {
  return [tagOf("cluster", writerId), ...snapshots.map((id) => tagOf("needs", id))];
}

/** Returns the IDs that each mark names, unless an interrupted removal has left only some of them. */
export function snapshotsByUpdateMark(listing: readonly ListedSnapshot[]): readonly (readonly string[])[] {
  const existing = new Set(listing.map(({ id }) => id));
  return listing
    .filter(({ label }) => label === UPDATE_LABEL)
    .map((mark) => valuesOf(mark, "needs"))
    .filter((ids) => ids.every((id) => existing.has(id)));
}

/**
 * Returns the marks of the cluster before a rebuild, with their snapshots, while they are less than a week older than
 * the newest index. This cluster's own marks can go with the next run, whose index has the records.
 */
export function inheritedSnapshots(listing: readonly ListedSnapshot[], writerId: string): readonly string[] {
  const nowMs = newestIndex(listing)?.atMs ?? 0;
  return listing
    .filter(({ label, atMs }) => label === UPDATE_LABEL && nowMs - atMs < KEPT_MS)
    .filter((mark) => !valuesOf(mark, "cluster").includes(writerId))
    .flatMap((mark) => [mark.id, ...valuesOf(mark, "needs")]);
}
