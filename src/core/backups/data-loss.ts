// Decides whether a backup shows that most of its data has vanished. A volume's own backups and those of the whole
// cluster then both keep the one before it. Pure.

import { minUnchangedFilesOf } from "../model/volumes/data-history.ts";
import type { SnapshotResult, VolumeBackup } from "../model/volumes/volume-backup.ts";

/** Only a volume's own backups know more than the size. */
export type BackupMeasures = Pick<SnapshotResult, "bytes" | "unchangedFiles" | "earlierSnapshots">;
type Previous = Pick<
  NonNullable<VolumeBackup["lastBackup"]>,
  "snapshot" | "bytes" | "files" | "isRewritten" | "isNotedOnNode"
>;

/**
 * Whether the data seems to have been emptied and written again, or its disk has gone back to a state in which the node
 * does not know the previous backup. The size alone does not show a loss, because a database creates large files when it
 * starts on an empty volume. If the previous backup also found nearly all files rewritten, they are not counted.
 */
export function suggestsDataLoss(
  previous: Previous,
  { bytes, unchangedFiles = Infinity, earlierSnapshots }: BackupMeasures,
  isSameData = true,
): boolean {
  const hasGoneBack =
    isSameData && previous.isNotedOnNode === true && earlierSnapshots?.includes(previous.snapshot) === false;
  const isRewritten = previous.isRewritten !== true && unchangedFiles < minUnchangedFilesOf(previous.files ?? 0);
  return hasGoneBack || isRewritten || bytes < previous.bytes / 2;
}
