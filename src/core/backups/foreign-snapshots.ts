// Finds the snapshots that somebody else has written to a repository, such as a second cluster with the same
// Compose file. restic cannot tell them from davit's own, so a retention policy would let each side remove the
// backups of the other. Pure.

import type { Snapshot } from "../model/volumes/volume-backup.ts";
import { isSameSnapshot } from "./volume-backups.ts";

/** A snapshot has the time of its start, by its node's clock. So a new one may sort before some that were seen earlier. */
const MAX_SEEN_SNAPSHOTS = 20;

/**
 * Returns the newest backup of another writer since the last one that this writer has accepted. `backups` are sorted
 * oldest first. A volume knows its own by their IDs, and a cluster by a tag of its indexes.
 */
export function newestForeignBackup<Backup>(
  backups: readonly Backup[],
  isOwn: (backup: Backup) => boolean,
  isAccepted: (backup: Backup) => boolean = isOwn,
): Backup | undefined {
  return backups.slice(backups.findLastIndex(isAccepted) + 1).findLast((backup) => !isOwn(backup));
}

export type KnownSnapshots = {
  /** The volume's latest own snapshots, and the newest that the repository had at the last backup. */
  readonly ids: readonly string[];
  /** The time of the last backup. */
  readonly lastAtMs: number | undefined;
  /** Snapshots up to this time are already protected. */
  readonly keepsAllUntilMs: number | undefined;
};

/** Returns the newest snapshot that has appeared since the last backup, and is not the volume's own. */
export function newestForeignSnapshot(
  snapshots: readonly Snapshot[],
  { ids, lastAtMs = -Infinity, keepsAllUntilMs = -Infinity }: KnownSnapshots,
): Snapshot | undefined {
  const isKnown = ({ id, originalId = id }: Snapshot): boolean =>
    ids.some((known) => isSameSnapshot(id, known) || isSameSnapshot(originalId, known));
  const sinceMs = Math.max(
    keepsAllUntilMs,
    Math.min(lastAtMs, snapshots.slice(-MAX_SEEN_SNAPSHOTS).find(isKnown)?.atMs ?? Infinity),
  );
  const complete = snapshots.filter(({ isIncomplete }) => isIncomplete !== true);
  return newestForeignBackup(complete, isKnown, ({ atMs }) => atMs <= sinceMs);
}

/** Returns the IDs that the next backup needs for `newestForeignSnapshot`. */
export function seenSnapshotIds(snapshots: readonly Snapshot[]): readonly string[] {
  return snapshots.slice(-MAX_SEEN_SNAPSHOTS).map(({ id }) => id);
}

export function foreignSnapshotWarning({ id }: Snapshot): string {
  return `old backups are not removed, because the repository has a new backup, ${id}, that this volume did not make. If another cluster backs up there, give one of them another repository`;
}
