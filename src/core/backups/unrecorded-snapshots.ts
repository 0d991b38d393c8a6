// Finds the snapshots that the record of a volume's last backup does not cover: those of failed backups, and those whose
// result a killed coordinator has missed. One of them may be the only one with data that the volume has lost since. Pure.

import type { Snapshot } from "../model/volume-backup.ts";
import { isSameSnapshot, type PreviousBackup } from "./volume-backups.ts";

/**
 * Returns the snapshot up to which the repository has been checked. That is the last backup's, unless the repository
 * could not be listed after it.
 */
export function lastReviewedId({
  snapshot,
  seenSnapshots = [snapshot],
}: Pick<PreviousBackup, "snapshot" | "seenSnapshots">): string | undefined {
  return seenSnapshots.find((id) => isSameSnapshot(id, snapshot)) ?? seenSnapshots.at(-1);
}

/** Returns the snapshots after the given one that are not protected yet. `snapshots` has the oldest first. */
export function snapshotsSince(
  snapshots: readonly Snapshot[],
  reviewedId: string | undefined,
  keepsAllUntilMs = -Infinity,
): readonly Snapshot[] {
  const index = snapshots.findIndex(({ id }) => reviewedId !== undefined && isSameSnapshot(id, reviewedId));
  return snapshots.slice(index + 1).filter(({ atMs }) => atMs > keepsAllUntilMs);
}

/**
 * Returns the newest snapshot that is more than twice as large as the new one, or whose size is unknown. The failed
 * backup of another volume with this name counts at any size, because the new snapshot may have none of its data.
 */
export function newestSnapshotToProtect(
  snapshots: readonly Snapshot[],
  created: { readonly snapshot: string; readonly bytes: number },
): Snapshot | undefined {
  const own = snapshots.find(({ id }) => isSameSnapshot(id, created.snapshot));
  const isLarger = ({ bytes = Infinity }: Snapshot): boolean => bytes > 2 * (own?.bytes ?? created.bytes);
  const isOfOtherVolume = ({ isIncomplete, volumeId }: Snapshot): boolean =>
    isIncomplete === true && volumeId !== undefined && volumeId !== own?.volumeId;
  return snapshots.findLast((other) => other !== own && (isLarger(other) || isOfOtherVolume(other)));
}

export function largerSnapshotWarning(volume: string): string {
  return `old backups are not removed, because a backup that failed or was interrupted may have much more data than this one. If data is missing, compare the sizes in davit volume snapshots ${volume}, and restore one with --snapshot`;
}
