// Reads the listing of the cluster's repository. An index is a snapshot with the coordinator's state. Its tags name the
// snapshots that it needs, and only those count as backups. So the listing alone says what may be removed, even to a
// coordinator that has forgotten its runs. Pure.

import type { ListedSnapshot } from "../../model/cluster/cluster-backup.ts";
import type { Cluster } from "../../model/records.ts";
import { newestForeignBackup } from "../foreign-snapshots.ts";
import { recentBackups } from "../recent-backups.ts";

/** No volume can have these names, which are the labels of the other snapshots. */
export const INDEX_LABEL = "_index";
export const IMAGE_LABEL = "_image";
/** Says that the backup before an update is complete. Its tags name the snapshots, as those of an index do. */
export const UPDATE_LABEL = "_update";

const DAY_MS = 86_400_000;
/** A run after a mistake must not displace the last one before it. */
const KEEP_ALL_MS = 2 * DAY_MS;
/** The last index of each of so many periods stays. Periods without one do not count, so a long break removes nothing. */
const PERIODS = [
  { count: 7, lengthMs: DAY_MS },
  { count: 4, lengthMs: 7 * DAY_MS },
  { count: 6, lengthMs: 30 * DAY_MS },
] as const;

type TagName = "cluster" | "run" | "needs";

export function tagOf(name: TagName, value: string): string {
  return `davit-${name}/${value}`;
}

export function valuesOf({ tags }: ListedSnapshot, name: TagName): readonly string[] {
  const prefix = tagOf(name, "");
  return tags.filter((tag) => tag.startsWith(prefix)).map((tag) => tag.slice(prefix.length));
}

/** Returns the ID that tells this cluster's indexes from those of a cluster with the same keys. */
export function writerIdOf({ id, origin }: Pick<Cluster, "id" | "origin">): string {
  return origin?.id ?? id;
}

/**
 * Returns the indexes, oldest first. The order is that of their numbers, because the clock of the node that has
 * written one may have been wrong.
 */
function indexesIn(listing: readonly ListedSnapshot[]): readonly ListedSnapshot[] {
  return listing.filter(({ label }) => label === INDEX_LABEL).sort((a, b) => numberOf(a) - numberOf(b));
}

/** The tag of a run is NUMBER/ID. */
function numberOf(index: ListedSnapshot | undefined): number {
  return Number.parseInt((index && valuesOf(index, "run")[0]) ?? "0", 10);
}

export function newestIndex(listing: readonly ListedSnapshot[]): ListedSnapshot | undefined {
  return indexesIn(listing).at(-1);
}

export function indexTags(
  listing: readonly ListedSnapshot[],
  {
    writerId,
    runId,
    snapshots,
  }: { readonly writerId: string; readonly runId: string; readonly snapshots: readonly string[] },
): readonly string[] {
  const run = tagOf("run", `${numberOf(newestIndex(listing)) + 1}/${runId}`);
  return [tagOf("cluster", writerId), run, ...[...new Set(snapshots)].map((id) => tagOf("needs", id))];
}

/** Whether the newest index is that of another cluster, apart from the one from which this cluster was rebuilt. */
export function hasOtherWriter(listing: readonly ListedSnapshot[], cluster: Pick<Cluster, "id" | "origin">): boolean {
  const isOwn = (index: ListedSnapshot): boolean =>
    valuesOf(index, "cluster").includes(writerIdOf(cluster)) ||
    valuesOf(index, "run").some((run) => run.split("/")[1] === cluster.origin?.runId);
  return newestForeignBackup(indexesIn(listing), isOwn) !== undefined;
}

/** Returns the IDs that each index names, oldest first. */
export function snapshotsByIndex(listing: readonly ListedSnapshot[]): readonly (readonly string[])[] {
  return indexesIn(listing).map((index) => valuesOf(index, "needs"));
}

/** Returns the IDs of the snapshots that an index names, or the mark of a backup before an update. */
export function neededSnapshots(listing: readonly ListedSnapshot[]): ReadonlySet<string> {
  return new Set(listing.flatMap((one) => valuesOf(one, "needs")));
}

/** Returns the indexes that have expired, and all other snapshots that no remaining index names, except for `others`. */
export function expiredSnapshots(
  listing: readonly ListedSnapshot[],
  others: readonly string[] = [],
): readonly string[] {
  const indexes = indexesIn(listing);
  const newest = indexes.at(-1);
  if (newest === undefined) return [];
  const ofPeriods = PERIODS.flatMap(({ count, lengthMs }) =>
    [...Map.groupBy(indexes, ({ atMs }) => Math.floor(atMs / lengthMs)).values()]
      .slice(-count)
      .flatMap((same) => same.slice(-1)),
  );
  const latest = indexes.filter(({ atMs }) => Math.abs(newest.atMs - atMs) < KEEP_ALL_MS);
  const kept = [...ofPeriods, ...latest, ...recentBackups(indexes, newest.id)];
  const spared = new Set([...kept.map(({ id }) => id), ...neededSnapshots(kept), ...others]);
  return listing.filter(({ id }) => !spared.has(id)).map(({ id }) => id);
}
