// Tells whether a volume has backups that only davit's own safeguards protect from its retention policy. davit 0.2.0 has
// none of these safeguards, so its next backups would remove them. Pure.

import { backupFailureCauseOf, ownsRepository } from "./volume-backups.ts";
import type { Volume } from "../model/records.ts";
import type { State } from "../model/world.ts";
import { hasSameOriginAsLastBackup } from "./kept-backups.ts";
import { nodesWith, pinOf } from "../facts/copies.ts";

/** Backups that are kept only because davit 0.2.0 made them do not count: it would have removed them anyway. */
export function hasProtectedBackups(state: State, { id, backup }: Volume): boolean {
  const record = state.volumeBackup.get(id);
  if (record === undefined || Object.keys(backup?.keep ?? {}).length === 0) return false;
  const { lastBackup, keptBackups, lastBackupBeforeDataLoss, isRetentionUnconfirmed, lastFailures } = record;
  if ((lastBackupBeforeDataLoss ?? isRetentionUnconfirmed) !== undefined) return true;
  if (keptBackups !== undefined && keptBackups.isOnlyForOldVersion !== true) return true;
  if (lastFailures?.backup !== undefined && backupFailureCauseOf(lastFailures.backup) === "refused") return true;
  // The check may have found the backups of an earlier volume.
  if (lastBackup === undefined) return record.repositoryCheck?.failure !== undefined;
  const nodeIds = nodesWith(pinOf(state, id), "current");
  return (
    !ownsRepository(record, record.usedSettings?.repository ?? "") ||
    !nodeIds.some((nodeId) => hasSameOriginAsLastBackup(state, id, nodeId))
  );
}
