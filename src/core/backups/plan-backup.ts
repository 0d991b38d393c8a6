// Makes the decisions of one backup, in three steps between the calls to nodes: `beginBackup` before the repository is
// read, `planBackup` once it is listed, and `settleBackup` when the new snapshot exists. Pure.

import type { NodeId } from "../base/ids.ts";
import type { Volume } from "../model/records.ts";
import type { BackupRun, DataOrigin, RetentionPause, Snapshot, VolumeBackup } from "../model/volumes/volume-backup.ts";
import type { State } from "../model/world.ts";
import { type BackupMeasures, suggestsDataLoss } from "./data-loss.ts";
import { holdsOf, restoreHoldsOf, type StoredHolds } from "./holds.ts";
import {
  backupsToKeep,
  continuesLastBackup,
  dataOriginOf,
  hasSameOriginAsLastBackup,
  keptBackupsNote,
  keptUpTo,
} from "./kept-backups.ts";
import { isLossReported } from "./presence.ts";
import { backupRecordOf, ownsRepository, type PreviousBackup } from "./volume-backups.ts";

export type BackupStart = {
  readonly volume: Volume;
  readonly record: VolumeBackup;
  readonly origin: DataOrigin;
  readonly isSameData: boolean;
  readonly seemsSameData: boolean;
};

export type BackupPlan = BackupStart & {
  /** The holds that outlast this backup, whatever it finds. */
  readonly holds: StoredHolds;
  /** The backup with which the new one is compared to find a loss of data. */
  readonly previous: PreviousBackup | undefined;
  readonly refuseIfEmpty: boolean;
};

export function beginBackup(state: State, volume: Volume, nodeId: NodeId, run: BackupRun): BackupStart {
  const record = { ...backupRecordOf(state, volume.id), run };
  const seemsSameData =
    hasSameOriginAsLastBackup(state, volume.id, nodeId) &&
    ownsRepository(record, record.usedSettings?.repository ?? "");
  const isSameData = seemsSameData && continuesLastBackup(state, volume.id, nodeId);
  return { volume, record, origin: dataOriginOf(state, volume.id, nodeId), isSameData, seemsSameData };
}

/**
 * Decides whether a backup creates its repository. The one of the last backup may be on a disk that is not mounted, so
 * it is created again only if the user has been told that it is gone, and forces the backup.
 */
export function repositoryCreation(record: VolumeBackup, repository: string): "none" | "if_mounted" | "always" {
  const isUsed = record.usedSettings?.repository === repository;
  if (record.run?.isForced !== true) return isUsed ? "none" : "if_mounted";
  return isUsed && !isLossReported(record) ? "none" : "always";
}

/**
 * `inherited` lists the complete snapshots before the volume's first backup to a repository. `snapshots` is needed unless
 * the last backup had the same data and repository. `--force` accepts only a loss that an earlier backup has reported, so
 * a forced backup is compared too, unless the volume has switched to other data: all earlier backups are then held anyway.
 */
export function planBackup(
  start: BackupStart,
  inherited: readonly Snapshot[] | undefined,
  snapshots: readonly Snapshot[] | undefined,
): BackupPlan {
  const { record, isSameData } = start;
  const { lastBackup, lastBackupBeforeDataLoss, isRetentionUnconfirmed } = record;
  const isForced = record.run?.isForced === true;
  const inheritedBytes = inherited && (inherited.length === 0 ? 0 : (inherited.at(-1)?.bytes ?? Infinity));
  const isCompared = inheritedBytes !== 0 && (isSameData || !isForced);
  return {
    ...start,
    holds: {
      ...(!isForced && { lastBackupBeforeDataLoss, isRetentionUnconfirmed }),
      keptBackups: backupsToKeep(record, start, snapshots),
    },
    previous: isCompared ? previousBackupOf(record, inherited?.at(-1)) : undefined,
    refuseIfEmpty: !isForced && (inheritedBytes ?? lastBackup?.bytes ?? 0) > 0,
  };
}

/** A restored volume has no `lastBackup` yet, so its first backup is compared with the repository's newest. */
function previousBackupOf({ lastBackup }: VolumeBackup, newest: Snapshot | undefined): PreviousBackup | undefined {
  if (newest?.bytes === undefined || newest.id === lastBackup?.snapshot) return lastBackup;
  return { snapshot: newest.id, atMs: newest.atMs, bytes: newest.bytes };
}

/** Returns the holds after a backup, those of them that its result warns of, and its notes about the others. */
export function settleBackup(
  { volume, holds, previous, isSameData }: BackupPlan,
  found: BackupMeasures & { readonly foreignSnapshot?: Snapshot },
): StoredHolds & { readonly retentionPauses: readonly RetentionPause[]; readonly notes: readonly string[] } {
  const hasLostData = previous !== undefined && suggestsDataLoss(previous, found, isSameData);
  const lastBackupBeforeDataLoss = holds.lastBackupBeforeDataLoss ?? (hasLostData ? previous : undefined);
  const keptBackups = found.foreignSnapshot ? keptUpTo(found.foreignSnapshot, true) : holds.keptBackups;
  // Without a policy a loss is only recorded, for a policy that is added later.
  const hasPolicy = Object.keys(volume.backup?.keep ?? {}).length > 0;
  const retentionPauses = [
    ...(lastBackupBeforeDataLoss && previous && hasPolicy ? ["data_loss" as const] : []),
    ...(holds.isRetentionUnconfirmed ? ["unconfirmed" as const] : []),
  ];
  const notes = keptBackups && hasPolicy ? [keptBackupsNote(volume.name, keptBackups)] : [];
  return { ...holds, keptBackups, lastBackupBeforeDataLoss, retentionPauses, notes };
}

/** Returns the time up to which all snapshots stay after a backup. A restore may have been requested meanwhile. */
export function heldUntilMs(state: State, plan: BackupPlan, found: BackupMeasures, nowMs: number): number {
  const holds = [...holdsOf(settleBackup(plan, found)), ...restoreHoldsOf(state, plan.volume, nowMs)];
  return Math.max(...holds.map(({ untilMs }) => untilMs));
}
