// Decides which backups the retention policy must not remove. A new backup may replace an old backup only if the volume
// has used the same data since the old backup. After `davit volume promote`, a restore or any other switch to different
// data, some writes may exist only in the earlier backups. No command has to ask for this protection: each backup
// records its origin (where its data came from), and the earlier backups are kept whenever the origin differs or is
// lost. Pure.

import { deepEqual } from "../../model/canonical.ts";
import type { NodeId, VolumeId } from "../../model/ids.ts";
import type { Change } from "../../model/records.ts";
import type { DataOrigin, KeptBackups, Snapshot, VolumeBackup } from "../../model/volume-backup.ts";
import type { State } from "../../model/world.ts";

/** Identifies the data that a backup on this node would read now. */
export function dataOriginOf(state: State, id: VolumeId, nodeId: NodeId): DataOrigin {
  const generation = state.volumePin.get(id)?.lineage?.generation;
  return generation === undefined ? { nodeId } : { nodeId, generation };
}

/**
 * Whether the data on this node has been in use without a break since the last backup. Backups of davit 0.2.0 have no
 * origin, and their volumes have no generation (an ID that changes when a volume switches to other data).
 */
export function hasSameOriginAsLastBackup(state: State, id: VolumeId, nodeId: NodeId): boolean {
  const { lastBackup } = state.volumeBackup.get(id) ?? {};
  return lastBackup !== undefined && deepEqual(lastBackup.origin ?? { nodeId }, dataOriginOf(state, id, nodeId));
}

/**
 * Returns the changes that let a volume's backups continue although its origin changes. Call it only if the data keeps
 * every write that it had on the node `from`.
 */
export function updateLastBackupOrigin(
  state: State,
  id: VolumeId,
  from: NodeId,
  origin: DataOrigin,
): readonly Change[] {
  const record = state.volumeBackup.get(id);
  if (record?.lastBackup === undefined || !hasSameOriginAsLastBackup(state, id, from)) return [];
  const { isNotedOnNode: _isNoted, ...lastBackup } = record.lastBackup;
  return [{ op: "put", kind: "volumeBackup", record: { ...record, lastBackup: { ...lastBackup, origin } } }];
}

/**
 * Returns the backups that the next backup must not remove. `snapshots` lists the repository's complete snapshots, and
 * is undefined if the last backup had the same data and repository. `--force` ends a protection only if an earlier
 * backup has recorded it (`keptBackups`) and told the user. It does not prevent a new protection, because users also
 * pass that flag for other reasons.
 */
export function backupsToKeep(
  { lastBackup, keptBackups, run }: VolumeBackup,
  isSameData: boolean,
  snapshots: readonly Snapshot[] | undefined,
): KeptBackups | undefined {
  const newest = snapshots?.at(-1);
  if (snapshots === undefined || (isSameData && newest?.id === lastBackup?.snapshot))
    return run?.isForced === true ? undefined : keptBackups;
  return newest && { snapshot: newest.id, untilMs: newest.atMs };
}

export function keptBackupsNote(volume: string, { snapshot }: KeptBackups): string {
  return `backup ${snapshot} and older ones may have data that the volume lacks, so the setting 'keep' does not delete them. To let it delete them, force one more backup: davit volume backup ${volume} --force`;
}
