// Puts into words whether a backup shows one moment, for lists and for the question before a restore. Pure.

import type { SnapshotView, VolumeBackupView } from "#contract/volumes/backups.ts";
import type { BackupSpec } from "../model/services/service-spec.ts";

const LABELS = { moment: "one moment", live: "live files", before: "prepared by 'before'" } as const;

export function consistencyLabel({ consistency }: Pick<SnapshotView, "consistency">): string {
  return consistency === undefined ? "not known" : LABELS[consistency];
}

/** Returns undefined if the settings ask for backups of one moment. */
export function intendedConsistencyOf(backup: BackupSpec | undefined): VolumeBackupView["intendedConsistency"] {
  if (backup?.before !== undefined) return "before";
  return backup?.pause === false ? "live" : undefined;
}

/**
 * Says why the files of `chosen` may not fit together. Earlier releases did not record that `before` had run, so their
 * backups of a volume with that command get no warning. `snapshots` are all that the repository has.
 */
export function consistencyWarning(
  { id, consistency, isBeforeSkipped }: SnapshotView,
  snapshots: readonly SnapshotView[],
  backup: VolumeBackupView | undefined,
): string | undefined {
  if (consistency === "live")
    return `the backup ${id} is not crash-consistent: its files were read while programs could write, so a database in it may be damaged`;
  const usesBefore = backup?.intendedConsistency === "before" || snapshots.some((one) => one.consistency === "before");
  if (consistency !== undefined || isBeforeSkipped === true || usesBefore) return undefined;
  return `the backup ${id} is not known to be crash-consistent. That matters for the files of a running database, but not for a dump`;
}

/** `snapshots` are sorted oldest first. */
export function newestOfOneMoment(snapshots: readonly SnapshotView[]): SnapshotView | undefined {
  return snapshots.findLast(({ consistency, isIncomplete }) => consistency === "moment" && isIncomplete !== true);
}
