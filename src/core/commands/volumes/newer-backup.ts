// Protects a volume's last backup when the volume continues from older data. That backup may then be the only place with
// the later writes, and the backups of the older data would otherwise push it out. Pure.

import type { VolumeId } from "../../model/ids.ts";
import type { Change } from "../../model/records.ts";
import type { State } from "../../model/world.ts";

/** Pauses the retention policy if the last backup ended after `dataAtMs`, the time of the data that is used from now on. */
export function protectNewerBackup(state: State, id: VolumeId, dataAtMs: number): readonly Change[] {
  const record = state.volumeBackup.get(id);
  if (record?.lastBackup === undefined || record.lastBackup.atMs <= dataAtMs) return [];
  if (record.lastBackupBeforeDataLoss !== undefined) return [];
  const { snapshot, bytes } = record.lastBackup;
  return [{ op: "put", kind: "volumeBackup", record: { ...record, lastBackupBeforeDataLoss: { snapshot, bytes } } }];
}
