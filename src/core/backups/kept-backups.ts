// Decides which backups the retention policy must not remove. A new backup may replace an old backup only if the volume
// has used the same data since the old backup. After `davit volume promote`, a restore or any other switch to different
// data, some writes may exist only in the earlier backups. No command has to ask for this protection: each backup
// records its origin (where its data came from), and the earlier backups are kept whenever the origin differs or is
// lost. Pure.

import { deepEqual } from "../base/canonical.ts";
import type { NodeId, VolumeId } from "../base/ids.ts";
import type { Change } from "../model/records.ts";
import type { DataOrigin, KeptBackups, Snapshot, VolumeBackup } from "../model/volumes/volume-backup.ts";
import type { State } from "../model/world.ts";
import { isSameSnapshot } from "./volume-backups.ts";

/** Identifies the data that a backup on this node would read now. */
export function dataOriginOf(state: State, id: VolumeId, nodeId: NodeId): DataOrigin {
  const generation = state.volumePin.get(id)?.lineage?.generation;
  return generation === undefined ? { nodeId } : { nodeId, generation };
}

/**
 * Whether the data on this node has been in use without a break since the last backup. The oldest backups have no
 * origin, and their volumes have no generation (an ID that changes when a volume switches to other data).
 */
export function hasSameOriginAsLastBackup(state: State, id: VolumeId, nodeId: NodeId): boolean {
  const { lastBackup } = state.volumeBackup.get(id) ?? {};
  return lastBackup !== undefined && deepEqual(lastBackup.origin ?? { nodeId }, dataOriginOf(state, id, nodeId));
}

/**
 * Whether a new backup may push out the last one. A backup without a recorded origin may have data that the volume
 * lacks, because no restore, promotion or `volume forget` of its time was recorded.
 */
export function continuesLastBackup(state: State, id: VolumeId, nodeId: NodeId): boolean {
  const { origin, isOriginAssumed } = state.volumeBackup.get(id)?.lastBackup ?? {};
  return origin !== undefined && isOriginAssumed !== true && hasSameOriginAsLastBackup(state, id, nodeId);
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
  const assumed = lastBackup.origin === undefined && { isOriginAssumed: true as const };
  return [
    { op: "put", kind: "volumeBackup", record: { ...record, lastBackup: { ...lastBackup, ...assumed, origin } } },
  ];
}

/**
 * Returns the backups that the next backup must not remove. `snapshots` lists the repository's snapshots, and
 * is undefined if the last backup had the same data and repository. `--force` ends a protection only if an earlier
 * backup has recorded it (`keptBackups`) and told the user. It does not prevent a new protection, because users also
 * pass that flag for other reasons. `seemsSameData` also holds if only an unrecorded step could have changed it.
 */
export function backupsToKeep(
  { id: ownId, lastBackup, keptBackups, run }: VolumeBackup,
  { isSameData, seemsSameData }: { readonly isSameData: boolean; readonly seemsSameData: boolean },
  snapshots: readonly Snapshot[] | undefined,
): KeptBackups | undefined {
  const newest = snapshots?.at(-1);
  if (snapshots === undefined || (isSameData && newest?.id === lastBackup?.snapshot))
    return run?.isForced === true ? undefined : keptBackups;
  if (newest === undefined) return undefined;
  const lastIndex = snapshots.findIndex(
    ({ id }) => lastBackup !== undefined && isSameSnapshot(id, lastBackup.snapshot),
  );
  const unrecorded = snapshots.slice(lastIndex + 1);
  const kept = keptUpTo(
    newest,
    unrecorded.some(({ volumeId }) => volumeId !== ownId) || keptBackups?.mayBeForeign === true,
  );
  const hasOtherReason =
    unrecorded.length > 0 || (keptBackups !== undefined && keptBackups.isOnlyForOldVersion !== true);
  return seemsSameData && kept.mayBeForeign !== true && !hasOtherReason ? { ...kept, isOnlyForOldVersion: true } : kept;
}

export function keptUpTo({ id, atMs, isIncomplete }: Snapshot, mayBeForeign: boolean): KeptBackups {
  return { snapshot: id, untilMs: atMs, ...(isIncomplete && { isIncomplete }), ...(mayBeForeign && { mayBeForeign }) };
}

export function keptBackupsNote(volume: string, { snapshot, isIncomplete, mayBeForeign }: KeptBackups): string {
  const condition =
    mayBeForeign === true
      ? "If no other cluster needs them, you can let it delete them with"
      : "To let it delete them, force";
  const backups =
    isIncomplete === true
      ? `an incomplete backup and older ones (see \`davit volume snapshots ${volume}\`)`
      : `backup ${snapshot} and older ones`;
  return `${backups} may have data that the volume lacks, so the setting 'keep' does not delete them. ${condition} one more backup: \`davit volume backup ${volume} --force\``;
}
