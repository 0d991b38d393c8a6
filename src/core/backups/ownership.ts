// Tracks which backup repositories a volume owns. A volume owns a repository if the backups there are earlier states of
// its data. A new volume must not be backed up to a repository that already has backups under its name. Otherwise the
// new volume's snapshot would become the newest one. The retention policy would then remove the backups that the user
// may be about to restore. Pure.

import type { VolumeId } from "../base/ids.ts";
import type { Change } from "../model/records.ts";
import type { Snapshot, VolumeBackup } from "../model/volumes/volume-backup.ts";
import type { VolumeTransfer } from "../model/volumes/volume-transfer.ts";
import type { State } from "../model/world.ts";
import { updateLastBackupOrigin } from "./kept-backups.ts";
import { ownedRepositoriesOf, ownsRepository } from "./volume-backups.ts";

/** Returns the ID of the last backup, unless the user has abandoned the data that it was made from. */
function lastOwnSnapshot(record: VolumeBackup): string | undefined {
  return record.usedSettings !== undefined && ownsRepository(record, record.usedSettings.repository)
    ? record.lastBackup?.snapshot
    : undefined;
}

export function withOwnedRepository(record: VolumeBackup, repository: string): VolumeBackup {
  if (ownsRepository(record, repository)) return record;
  return { ...record, ownedRepositories: [...ownedRepositoriesOf(record), repository] };
}

/**
 * Returns an error message if the repository has "foreign" backups, which come from an earlier volume with the same
 * name. A new backup must then wait for the user's decision. `snapshots` lists the complete snapshots in the
 * repository.
 */
export function checkForeignBackups(
  record: VolumeBackup,
  { volume, repository }: { readonly volume: string; readonly repository: string },
  snapshots: readonly Snapshot[],
): string | undefined {
  const newest = snapshots.at(-1);
  if (newest === undefined || record.run?.isForced === true || ownsRepository(record, repository)) return undefined;
  // The user has moved the volume's own backups to this repository.
  if (snapshots.some(({ id }) => id === lastOwnSnapshot(record))) return undefined;
  const backupCountText = `${snapshots.length} ${snapshots.length === 1 ? "backup" : "backups"}`;
  return `the volume is new to davit, but ${repository} has ${backupCountText} of an earlier volume named ${volume}, which new backups could displace. If the volume lacks that data: \`davit volume restore ${volume} --from ${repository}\`. If it has the right data, as after a restore of the coordinator: \`davit volume backup ${volume} --force\``;
}

/**
 * Returns the changes after which the volume owns no repository. Call it when the volume's data is replaced with empty
 * or older data.
 */
export function releaseBackupRepositories(state: State, id: VolumeId): readonly Change[] {
  const record = state.volumeBackup.get(id);
  return record === undefined ? [] : [putBackupRecord({ ...record, ownedRepositories: [] })];
}

/**
 * Returns the changes to the backup records after a transfer of volume data has completed. A move is a transfer with a
 * source node, `from`. If the transfer restored one of the volume's backups, the volume now owns that
 * backup's repository. Such a restore also clears the warning about lost data, because the retention policy does not
 * remove the backups that were made before a restore. Nor does it remove the earlier backups of the moved volumes in
 * `behindBackupIds`, which may lack writes of their last backup.
 */
export function backupChangesAfterTransfer(
  state: State,
  { id, volumeIds, from, to }: VolumeTransfer,
  behindBackupIds: readonly VolumeId[],
): readonly Change[] {
  return volumeIds.flatMap((volumeId) => {
    if (behindBackupIds.includes(volumeId)) return [];
    if (from !== undefined) return updateLastBackupOrigin(state, volumeId, from, { nodeId: to, generation: id });
    const { stagedRestore, ...record } = state.volumeBackup.get(volumeId) ?? { id: volumeId };
    const { lastBackupBeforeDataLoss: _beforeLoss, ...rest } = record;
    const restored = { ...rest, ...(stagedRestore?.backup && { restoredBackup: stagedRestore.backup }) };
    return stagedRestore?.transferId === id
      ? [putBackupRecord(withOwnedRepository(withoutRefusal(restored), stagedRestore.repository))]
      : clearBackupRefusal(state, volumeId);
  });
}

/**
 * Returns the changes that clear the stored error of a refused backup. Call it when the volume's data has been
 * replaced. The error message tells the user to restore a backup, and a restore would now overwrite the new data.
 */
export function clearBackupRefusal(state: State, id: VolumeId): readonly Change[] {
  const record = state.volumeBackup.get(id);
  return record === undefined || withoutRefusal(record) === record ? [] : [putBackupRecord(withoutRefusal(record))];
}

function withoutRefusal(record: VolumeBackup): VolumeBackup {
  const { lastFailures: { backup, ...others } = {}, ...rest } = record;
  if (backup?.cause !== "refused") return record;
  return Object.keys(others).length === 0 ? rest : { ...rest, lastFailures: others };
}

export function putBackupRecord(record: VolumeBackup): Change {
  return { op: "put", kind: "volumeBackup", record };
}
