// Builds the API's views of what protects a piece of data, and of a volume's backups.

import type { ProtectionView, VolumeBackupView } from "#contract/volumes/backups.ts";
import { LEFT_OUT } from "#core/backups/cluster/left-out.ts";
import { intendedConsistencyOf } from "#core/backups/consistency.ts";
import { hasProtectedBackups, holdsOf, lastBackupWarnings } from "#core/backups/holds.ts";
import { missingBackupCause } from "#core/backups/presence.ts";
import { backupOnOwnNode } from "#core/backups/protection/own-node.ts";
import { type KnownBackup, type Protection, volumeProtectionOf } from "#core/backups/protection/protection.ts";
import { backupSettingsErrors } from "#core/backups/settings-errors.ts";
import { newerBackupWarning, repositoryOf, restoredBackupOf } from "#core/backups/volume-backups.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { failureRemedy, obstacleRemedy, warningRemedy } from "#core/commands/backups/backup-remedies.ts";
import { lacksRecoveryPassword } from "#core/commands/backups/backup-secrets.ts";
import { describeBackupFailure } from "#core/commands/backups/earlier-backups-advice.ts";
import { repositoryCheckFailure } from "#core/commands/backups/repository-checks.ts";
import type { Volume } from "#core/model/records.ts";
import type { BackupRun, VolumeBackup } from "#core/model/volumes/volume-backup.ts";
import type { State } from "#core/model/world.ts";
import { toIsoTime } from "../base/view-helpers.ts";

export function protectionView({ state, data, plans, last, newest, failures }: Protection): ProtectionView {
  return {
    state,
    plans: plans.map(({ cron, nextAtMs, ...place }) => ({
      ...place,
      ...optionalField("cron", cron),
      ...(nextAtMs !== undefined && { nextAt: toIsoTime(nextAtMs) }),
    })),
    ...(last && { last: knownBackupView(last) }),
    ...(newest && newest !== last && { newerLive: knownBackupView(newest) }),
    failures: failures.map(({ atMs, isOvertaken: _isOvertaken, ...rest }) => ({
      ...rest,
      ...(atMs !== undefined && { at: toIsoTime(atMs) }),
    })),
    ...(data.leftOut && { leftOut: LEFT_OUT[data.leftOut].reason }),
  };
}

function knownBackupView(backup: KnownBackup): NonNullable<ProtectionView["last"]> {
  const { repository, isOfCluster, snapshot, atMs, bytes, consistency, liveDatabase } = backup;
  return {
    repository,
    ...optionalField("isOfCluster", isOfCluster),
    snapshot,
    at: toIsoTime(atMs),
    ...optionalField("bytes", bytes),
    ...optionalField("consistency", consistency),
    ...optionalField("liveDatabase", liveDatabase),
  };
}

/**
 * Builds the view of a volume's backups. Returns undefined if the volume has neither backups nor a backup
 * configuration. Also returns undefined for a `perReplica` volume, which is only a definition: each replica of the
 * service gets its own volume.
 */
export function volumeBackupView(
  state: State,
  volume: Volume,
  protection = volumeProtectionOf(state, volume),
): VolumeBackupView | undefined {
  const record = state.volumeBackup.get(volume.id);
  // The cluster's backup has a volume with a device as a folder of its host.
  const newest = protection.data.kind === "volume" ? protection.newest : undefined;
  if (volume.perReplica === true || (record ?? volume.backup ?? newest) === undefined) return undefined;
  const isOvertaken = protection.failures.some((failure) => failure.isOvertaken);
  const { nextRuns: dueTimes, run, lastFailures: failuresByKind = {} } = record ?? {};
  const failures = Object.entries(failuresByKind).map(([kind, failure]) => {
    const cause = optionalField("cause", failure.cause);
    return {
      kind: kind as BackupRun["kind"],
      at: toIsoTime(failure.atMs),
      message: describeBackupFailure(state, volume, failure),
      ...cause,
      ...(kind === "backup" && isOvertaken && { isOvertaken }),
      ...optionalField("remedy", failureRemedy(state, volume, failure)),
    };
  });
  const obstacles = [...backupSettingsErrors(state, volume), repositoryCheckFailure(state, volume) ?? []].flat();
  const repository = repositoryOf(volume, record);
  const { newerBackup } = record ?? {};
  const warnings = [
    ...(newerBackup && newerBackup.repository !== repository ? [newerBackupWarning(volume.name, newerBackup)] : []),
    ...(repository === undefined || record === undefined ? [] : lastBackupWarnings(volume.name, record)),
  ];
  return {
    ...optionalField("repository", repository),
    ...lastBackupFields(newest),
    ...(obstacles.length === 0 ? {} : { obstacles }),
    ...(warnings.length === 0 ? {} : { warnings }),
    ...optionalField("remedy", (obstacles.length > 0 ? obstacleRemedy : warningRemedy)(state, volume)),
    ...(holdsOf(record ?? {}).some(({ cause }) => cause === "data_loss") && { hasShrunk: true as const }),
    ...(hasProtectedBackups(state, volume) && { hasProtectedBackups: true as const }),
    ...(record && ownBackupFields(state, record, newest)),
    ...optionalField("intendedConsistency", intendedConsistencyOf(volume.backup)),
    ...(protection.state === "on_own_node" && optionalField("onOwnNode", backupOnOwnNode(state, volume))),
    ...optionalField("cron", volume.backup?.schedule?.cron),
    ...(dueTimes?.backup?.atMs === undefined ? {} : { nextAt: toIsoTime(dueTimes.backup.atMs) }),
    ...(run === undefined ? {} : { run: runView(run) }),
    ...(failures.length === 0 ? {} : { failures }),
  };
}

function ownBackupFields(state: State, record: VolumeBackup, newest: KnownBackup | undefined): VolumeBackupView {
  const { lastVerification, usedSettings } = record;
  const [cause, restored] = [missingBackupCause(state, record), restoredBackupOf(record)];
  const verification = cause === undefined || newest?.isOfCluster === true ? lastVerification : undefined;
  return {
    ...(cause && { missing: { cause, repository: usedSettings?.repository ?? "" } }),
    ...(restored && {
      restoredFrom: { repository: restored.repository, snapshot: restored.snapshot, at: toIsoTime(restored.atMs) },
    }),
    ...(cause === undefined && lacksRecoveryPassword(record) && { lacksRecoveryPassword: true as const }),
    ...(verification && { verifiedAt: toIsoTime(verification.atMs) }),
    ...optionalField("startedServices", verification?.startedServices),
  };
}

function lastBackupFields(backup: KnownBackup | undefined): VolumeBackupView {
  if (backup === undefined) return {};
  const { at, repository: _repository, liveDatabase: _liveDatabase, ...rest } = knownBackupView(backup);
  return {
    lastAt: at,
    ...rest,
    ...optionalField("pauseMs", backup.pauseMs && Math.round(backup.pauseMs)),
    ...optionalField("isOfEarlierData", backup.isOfEarlierData),
  };
}

function runView({
  id,
  kind,
  requestedAtMs,
  wasReportedOverdue,
  message,
}: BackupRun): NonNullable<VolumeBackupView["run"]> {
  return {
    id,
    kind,
    since: toIsoTime(requestedAtMs),
    ...optionalField("isOverdue", wasReportedOverdue),
    ...optionalField("message", message),
  };
}
