// Decides to which backup a rollback of data returns, or that an earlier request has already done the same. Pure.

import { clusterBackupOf, snapshotsOf } from "../../backups/cluster/entries.ts";
import { isSameSnapshot } from "../../backups/volume-backups.ts";
import { DavitError } from "../../base/errors.ts";
import { formatUtcMinute } from "../../base/format-time.ts";
import { dataRollbackOf, isUnfinished, rollingBackError } from "../../facts/cluster/data-rollbacks.ts";
import type { History } from "../../facts/cluster/deployments.ts";
import { backupToReturnTo, type PlacedBackup, updateBackupsOf } from "../../facts/cluster/update-backups.ts";
import { hasNewerVolumeAgain, hasReturnedData } from "../../facts/stacks/returned-data.ts";
import { plainPath } from "../../facts/volumes/local-data.ts";
import type { ClusterBackup, StackEntry } from "../../model/cluster/cluster-backup.ts";
import type { DataRollback } from "../../model/cluster/data-rollback.ts";
import type { State } from "../../model/world.ts";

export type BackupWish = {
  readonly stack: string;
  readonly include: readonly string[];
  /** Chooses the backup from before an update that has this snapshot. */
  readonly snapshot?: string | undefined;
};

export type ChosenBackup = PlacedBackup & {
  readonly entry: StackEntry;
  readonly setting: ClusterBackup;
  readonly warnings: readonly string[];
};

export function refusal(stack: string, reason: string, hint?: string): DavitError {
  const otherWays = `\`davit stack rollback ${stack}\` returns only the code, and \`davit stack snapshots ${stack}\` lists the backups that \`davit stack restore\` can take`;
  return new DavitError("conflict", `cannot roll back the data of ${stack}: ${reason}`, { hint: hint ?? otherWays });
}

/** Returns the rollback that is doing all that the user wishes, or whose result still stands. */
export function findSameRollback(state: State, history: History, wish: BackupWish): DataRollback | undefined {
  const earlier = dataRollbackOf(state, wish.stack);
  if (earlier === undefined) return undefined;
  const isSame = earlier.restore === undefined && !asksForMore(history, wish, earlier);
  if (!isSame) checkMayFollow(earlier, "cannot begin another rollback");
  const stands =
    earlier.deployment === history.at(-1)?.number &&
    backupToReturnTo(history) === undefined &&
    hasReturnedData(state, earlier);
  return isSame && (isUnfinished(earlier) || stands) ? earlier : undefined;
}

/** A restore whose migration fails never ends by itself, and its data is complete, so another one may take its place. */
export function checkMayFollow(earlier: DataRollback, prefix: string): void {
  const isReplaceable = earlier.restore !== undefined && earlier.stage === "starting";
  if (isUnfinished(earlier) && !isReplaceable) throw rollingBackError(earlier, prefix);
}

function asksForMore(history: History, { include, snapshot }: BackupWish, earlier: DataRollback): boolean {
  return (
    include.some((path) => !earlier.items.some(({ name }) => name === plainPath(path))) ||
    (snapshot !== undefined && findBySnapshot(history, snapshot)?.id !== earlier.backupId)
  );
}

function findBySnapshot(history: History, snapshot: string): PlacedBackup | undefined {
  return updateBackupsOf(history).find(
    ({ entry }) => entry !== undefined && snapshotsOf(entry).some((id) => isSameSnapshot(id, snapshot)),
  );
}

export function chooseBackup(state: State, history: History, wish: BackupWish): ChosenBackup {
  const { stack, snapshot } = wish;
  const setting = clusterBackupOf(state);
  if (setting === undefined) throw refusal(stack, "only a cluster with `davit backup --to` has backups before updates");
  const backup = snapshot === undefined ? usualBackup(state, history, wish) : findBySnapshot(history, snapshot);
  if (backup === undefined) throw refusal(stack, missingBackupReason(setting, history, wish));
  const later = snapshot === undefined ? describeLaterAttempt(history, backup) : undefined;
  if (backup.entry === undefined)
    throw refusal(stack, `it was not backed up before its update of ${formatUtcMinute(backup.atMs)}`, later);
  if (backup.repository !== setting.repository)
    throw refusal(
      stack,
      `the backup from before its update is in ${backup.repository}, which is no longer the cluster's repository`,
    );
  return { ...backup, entry: backup.entry, setting, warnings: later === undefined ? [] : [later] };
}

/** A backup serves again if the newer data is back, or if the last rollback has left out a folder or has failed. */
function usualBackup(state: State, history: History, wish: BackupWish): PlacedBackup | undefined {
  const earlier = dataRollbackOf(state, wish.stack);
  const servesAgain =
    earlier !== undefined &&
    (earlier.stage === "failed" ||
      hasNewerVolumeAgain(state, earlier) ||
      (earlier.deployment === history.at(-1)?.number && asksForMore(history, wish, earlier)));
  return (
    backupToReturnTo(history) ??
    (servesAgain ? updateBackupsOf(history).find(({ id }) => id === earlier.backupId) : undefined)
  );
}

/** davit cannot tell whether an attempt has changed the data, so it leaves the choice of a later backup to the user. */
function describeLaterAttempt(history: History, first: PlacedBackup): string | undefined {
  const later = updateBackupsOf(history).findLast(
    ({ firstId, entry, isUndone, deployment: { outcome, services } }) =>
      firstId === first.id &&
      isUndone !== true &&
      entry !== undefined &&
      (outcome === "succeeded" || services.every((one) => !one.isChanged || one.returnedTo !== undefined)),
  );
  const [snapshot] = later?.entry === undefined || later.id === first.id ? [] : snapshotsOf(later.entry);
  if (later?.entry === undefined || snapshot === undefined) return undefined;
  return `this update was tried more than once. If the earlier attempts did not harm the data, add --snapshot ${snapshot}: that backup is from before a later attempt (${formatUtcMinute(later.entry.atMs)}), and has the writes in between`;
}

function missingBackupReason(setting: ClusterBackup, history: History, { stack, snapshot }: BackupWish): string {
  if (snapshot !== undefined) return `${snapshot} is not part of a backup from before one of its updates`;
  if (updateBackupsOf(history).at(-1)?.isUndone === true) return "its data has gone back since its last update";
  return setting.ofRemovedStacks?.some((one) => one.stack === stack && one.entry !== undefined) === true
    ? "it was removed since its last update, so davit no longer knows its earlier versions. The backups are still there"
    : "it has no backup from before an update. Such a backup stays for a week";
}
