// Lists what keeps the retention policy (`keep`) from removing a volume's old backups. The policy removes only snapshots
// that are newer than every hold. Backups, warnings and `davit upgrade --back` all read this list. Pure.

import { nodesWith, pinOf } from "../facts/volumes/copies.ts";
import type { Volume } from "../model/records.ts";
import type { VolumeBackup } from "../model/volumes/volume-backup.ts";
import type { State } from "../model/world.ts";
import { hasSameOriginAsLastBackup } from "./kept-backups.ts";
import { ownsRepository } from "./volume-backups.ts";

/** Snapshots up to `untilMs` stay. A forced backup ends each hold that an earlier backup has recorded. */
export type BackupHold = { readonly untilMs: number } & (
  | { readonly cause: "earlier_data" | "made_by_old_version" }
  /** `snapshot` is the last backup with the data. A restore ends this hold too. */
  | { readonly cause: "data_loss"; readonly snapshot: string }
  /** The coordinator was restored. A deployment ends this hold too. */
  | { readonly cause: "unconfirmed" }
  /** Only the end of the restore ends this hold. */
  | { readonly cause: "restore" }
);

export type StoredHolds = {
  readonly [Field in "keptBackups" | "lastBackupBeforeDataLoss" | "isRetentionUnconfirmed"]?:
    | VolumeBackup[Field]
    | undefined;
};

export function holdsOf({
  keptBackups,
  lastBackupBeforeDataLoss: loss,
  isRetentionUnconfirmed,
}: StoredHolds): readonly BackupHold[] {
  const cause = keptBackups?.isOnlyForOldVersion === true ? "made_by_old_version" : "earlier_data";
  const holds: readonly (BackupHold | undefined)[] = [
    keptBackups && { cause, untilMs: keptBackups.untilMs },
    loss && { cause: "data_loss", untilMs: Infinity, snapshot: loss.snapshot },
    isRetentionUnconfirmed && { cause: "unconfirmed", untilMs: Infinity },
  ];
  return holds.filter((hold) => hold !== undefined);
}

/** After a failed restore, the user has this long to remove the cause and try again. */
const RESTORE_RETRY_MS = 86_400_000;

/** Returns a hold if a restore needs the volume's backups, also one into another volume, or one that has just failed. */
export function restoreHoldsOf({ volumeBackup }: State, volume: Volume, nowMs: number): readonly BackupHold[] {
  const failedAtMs = volumeBackup.get(volume.id)?.lastFailures?.restore?.atMs ?? -Infinity;
  const isPending = volumeBackup
    .values()
    .some(({ id, run }) => run?.kind === "restore" && (id === volume.id || run.source?.volume === volume.name));
  return isPending || nowMs - failedAtMs < RESTORE_RETRY_MS ? [{ cause: "restore", untilMs: Infinity }] : [];
}

/** Returns the holds that the last backup has warned of, and that have not ended since. */
export function reportedHoldsOf(record: VolumeBackup): readonly BackupHold[] {
  return holdsOf(record).filter(({ cause }) => record.lastBackup?.retentionPauses?.some((pause) => pause === cause));
}

export function lastBackupWarnings(volume: string, record: VolumeBackup): readonly string[] {
  const holdWarnings = reportedHoldsOf(record).map((hold) =>
    hold.cause === "data_loss"
      ? `old backups are not removed, because after backup ${hold.snapshot} most of the volume's data was deleted or rewritten, or its disk went back to an earlier state. If data is missing, look for a newer copy in \`davit volume ls\`, or run \`davit volume restore ${volume} --snapshot ${hold.snapshot}\`. If the data is right, run \`davit volume backup ${volume} --force\``
      : `old backups are not removed, because the coordinator was restored and may have an outdated keep. Deploy the stack again, or run \`davit volume backup ${volume} --force\``,
  );
  return [...(record.lastBackup?.warnings ?? []), ...holdWarnings];
}

/**
 * Whether backups are held, or would be by the next backup. Backups without a recorded origin do not count.
 */
export function hasProtectedBackups(state: State, { id, backup }: Volume): boolean {
  const record = state.volumeBackup.get(id);
  if (record === undefined || Object.keys(backup?.keep ?? {}).length === 0) return false;
  if (holdsOf(record).some(({ cause }) => cause !== "made_by_old_version")) return true;
  const { lastBackup, lastFailures } = record;
  if (lastFailures?.backup?.cause === "refused") return true;
  // The check may have found the backups of an earlier volume.
  if (lastBackup === undefined) return record.repositoryCheck?.failure !== undefined;
  const nodeIds = nodesWith(pinOf(state, id), "current");
  return (
    !ownsRepository(record, record.usedSettings?.repository ?? "") ||
    !nodeIds.some((nodeId) => hasSameOriginAsLastBackup(state, id, nodeId))
  );
}
