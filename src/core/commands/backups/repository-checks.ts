// Decides when a volume's backup repository is checked, and records the result. The check detects wrong credentials,
// and backups that belong to an earlier volume. Users then learn of these problems soon after a deployment, and not
// only at the first scheduled backup. Pure.

import { putBackupRecord } from "../../backups/ownership.ts";
import {
  absenceAfterError,
  absenceIn,
  type ListingAttempt,
  type ListingResult,
  RECHECK_INTERVAL_MS,
} from "../../backups/presence.ts";
import { backupSettingsErrors } from "../../backups/settings-errors.ts";
import {
  isRepositoryMissing,
  NO_REPOSITORY_PATTERN,
  backupRecordOf,
  ownsRepository,
} from "../../backups/volume-backups.ts";
import { deepEqual } from "../../base/canonical.ts";
import { dataNodesOf } from "../../facts/volumes/copies.ts";
import type { Volume } from "../../model/records.ts";
import type { VolumeBackup } from "../../model/volumes/volume-backup.ts";
import type { State } from "../../model/world.ts";
import { findSecretByName } from "../access/secret-values.ts";
import { eventOf, outcomeOf, unchanged, type Update } from "../base/command.ts";
import { repositoryAccess } from "./backup-secrets.ts";
import { describeBackupFailure } from "./earlier-backups-advice.ts";

/**
 * Returns a key that changes whenever an input of the check changes. Returns undefined if the volume has no backup
 * settings, or if it is only the template for the volumes of a service's replicas (`perReplica`).
 */
export function repositoryCheckKey(state: State, volume: Volume): string | undefined {
  if (volume.backup === undefined || volume.perReplica === true) return undefined;
  const { repository, password, sshKey, secretEnv = {} } = repositoryAccess(volume);
  const secrets = [password, sshKey, ...Object.values(secretEnv)].map((name) => {
    const secret = name === undefined ? undefined : findSecretByName(state, name);
    return secret && [secret.id, secret.index];
  });
  const isRepositoryOwned = ownsRepository(backupRecordOf(state, volume.id), repository);
  // After a move or a promotion, the new node may lack the mounted share, or a firewall may block it.
  const [nodeId] = dataNodesOf(state.volumePin.get(volume.id));
  return JSON.stringify([repository, Object.keys(secretEnv), secrets, isRepositoryOwned, nodeId]);
}

/**
 * True if the repository should be checked now. No check is needed while a backup or restore is pending, or after a
 * backup has failed, because those reveal the same problems.
 */
export function isRepositoryCheckDue(state: State, volume: Volume, nowMs: number): boolean {
  const key = repositoryCheckKey(state, volume);
  const { repositoryCheck: check, run, lastFailures } = backupRecordOf(state, volume.id);
  if (key === undefined || run !== undefined || lastFailures?.backup !== undefined) return false;
  const isCurrent =
    check?.settingsKey === key && (check.failure === undefined || Math.abs(nowMs - check.atMs) < RECHECK_INTERVAL_MS);
  return !isCurrent && backupSettingsErrors(state, volume).length === 0;
}

/**
 * Returns the failure that the check found with the current settings, if any. The next backup would fail for the same
 * reason.
 */
export function repositoryCheckFailure(state: State, volume: Volume): string | undefined {
  const { repositoryCheck: check, lastFailures } = backupRecordOf(state, volume.id);
  if (check?.failure === undefined || lastFailures?.backup !== undefined) return undefined;
  return check.settingsKey === repositoryCheckKey(state, volume)
    ? describeBackupFailure(state, volume, { ...check, message: check.failure })
    : undefined;
}

/**
 * Returns the message for a failure to list the repository's backups. Returns undefined if the error only means that
 * the first backup has not created the repository yet.
 */
export function listingFailure({ usedSettings }: VolumeBackup, repository: string, reason: string): string | undefined {
  if (usedSettings?.repository !== repository && NO_REPOSITORY_PATTERN.test(reason)) return undefined;
  const advice =
    repository.startsWith("/") && NO_REPOSITORY_PATTERN.test(reason)
      ? `. Mount that folder on the volume's node. If the backups are on a node that the volume has left, set the repository to NODE:${repository}`
      : "";
  return `${repository} cannot be read: ${reason}${advice}`;
}

/** Stores the result of a check, unless a backup or restore has begun since the check started. */
export function recordRepositoryCheck(
  recordAtStart: VolumeBackup,
  check: NonNullable<VolumeBackup["repositoryCheck"]>,
): Update {
  return (state) => {
    const [volume, record] = [state.volume.get(recordAtStart.id), backupRecordOf(state, recordAtStart.id)];
    const hasOperationBegun = record.run !== undefined || record.lastBackup?.atMs !== recordAtStart.lastBackup?.atMs;
    if (volume === undefined || hasOperationBegun || repositoryCheckKey(state, volume) !== check.settingsKey)
      return unchanged(undefined);
    const changes = [putBackupRecord({ ...record, repositoryCheck: check })];
    if (check.failure === undefined || repositoryCheckFailure(state, volume) !== undefined)
      return outcomeOf(undefined, changes);
    const reason = describeBackupFailure(state, volume, { ...check, message: check.failure });
    const event = eventOf("volume.backup_blocked", volume, `volume ${volume.name} cannot be backed up: ${reason}`);
    return outcomeOf(undefined, changes, [event]);
  };
}

/** Stores what a listing of the last backup's repository has shown, unless a new backup may have outdated it. */
export function recordListing(
  recordAtStart: VolumeBackup,
  { atMs, repositoryNodeId }: ListingAttempt,
  result: ListingResult,
): Update {
  return (state) => {
    const record = state.volumeBackup.get(recordAtStart.id);
    if (record?.lastBackup === undefined || record.lastBackup.atMs !== recordAtStart.lastBackup?.atMs)
      return unchanged(undefined);
    if (record.run?.kind === "backup") return unchanged(undefined);
    const { absence: before, ...rest } = record.lastBackup;
    const absence =
      "error" in result ? absenceAfterError(before, result.error, atMs) : absenceIn(result.snapshots, record, rest);
    const wasRead = !("error" in result) || isRepositoryMissing(result.error);
    const lastBackup = {
      ...rest,
      ...(absence && { absence }),
      ...(wasRead && repositoryNodeId && { repositoryNodeId }),
    };
    if (deepEqual(lastBackup, record.lastBackup)) return unchanged(undefined);
    return outcomeOf(undefined, [putBackupRecord({ ...record, lastBackup })]);
  };
}
