// Decides which backup a restore takes, and puts into words whether a backup shows one moment. Pure.

import type { SnapshotView, VolumeBackupView } from "#contract/volumes/backups.ts";
import type { BackupSpec } from "../model/services/service-spec.ts";
import type { BackupSoundness } from "../model/volumes/volume-backup.ts";

type Candidate = {
  readonly consistency?: BackupSoundness["consistency"] | undefined;
  readonly liveDatabase?: string | undefined;
  readonly isIncomplete?: true;
};

/**
 * Chooses the backup for a restore that names none: the newest complete one. If that has read a running database live,
 * the last crash-consistent one goes first. Plain files are sound in a live backup, so an older one would only lose
 * writes. `backups` are sorted oldest first.
 */
export function preferCrashConsistent<Backup extends Candidate>(
  backups: readonly Backup[],
): { readonly chosen: Backup | undefined; readonly newerLive?: Backup } {
  const complete = backups.filter(({ isIncomplete }) => isIncomplete !== true);
  const [newest, consistent] = [complete.at(-1), complete.findLast(({ consistency }) => consistency === "moment")];
  return newest?.liveDatabase === undefined || consistent === undefined
    ? { chosen: newest }
    : { chosen: consistent, newerLive: newest };
}

/** Returns the fields that a new backup records about a running database that it has read live. */
export function liveDatabaseFields(
  liveDatabase: string | undefined,
  previous:
    | (BackupSoundness & { readonly snapshot?: string; readonly atMs: number; readonly bytes: number })
    | undefined,
): BackupSoundness {
  if (liveDatabase === undefined) return {};
  const lastConsistent =
    previous?.consistency === "moment" && previous.snapshot !== undefined
      ? { snapshot: previous.snapshot, atMs: previous.atMs, bytes: previous.bytes }
      : previous?.lastConsistent;
  return { liveDatabase, ...(lastConsistent && { lastConsistent }) };
}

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
