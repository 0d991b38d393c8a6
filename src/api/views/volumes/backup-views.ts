// Builds the API's view of a volume's backups.

import type { VolumeBackupView } from "#contract/volumes/backups.ts";
import { savedVolumeOf } from "#core/backups/cluster/entries.ts";
import { intendedConsistencyOf } from "#core/backups/consistency.ts";
import { hasProtectedBackups, holdsOf, lastBackupWarnings } from "#core/backups/holds.ts";
import { hasSameOriginAsLastBackup } from "#core/backups/kept-backups.ts";
import { missingBackupCause } from "#core/backups/presence.ts";
import { backupOnOwnNode, restoredBackupOf } from "#core/backups/protection.ts";
import { backupSettingsErrors } from "#core/backups/settings-errors.ts";
import { newerBackupWarning, type PreviousBackup, repositoryOf } from "#core/backups/volume-backups.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { failureRemedy, obstacleRemedy, warningRemedy } from "#core/commands/backups/backup-remedies.ts";
import { lacksRecoveryPassword } from "#core/commands/backups/backup-secrets.ts";
import { describeBackupFailure } from "#core/commands/backups/earlier-backups-advice.ts";
import { repositoryCheckFailure } from "#core/commands/backups/repository-checks.ts";
import { nodesWith, pinOf } from "#core/facts/volumes/copies.ts";
import type { Volume } from "#core/model/records.ts";
import type { BackupRun, VolumeBackup } from "#core/model/volumes/volume-backup.ts";
import type { State } from "#core/model/world.ts";
import { toIsoTime } from "../base/view-helpers.ts";

/**
 * Builds the view of a volume's backups. Returns undefined if the volume has neither backups nor a backup
 * configuration. Also returns undefined for a `perReplica` volume, which is only a definition: each replica of the
 * service gets its own volume.
 */
export function volumeBackupView(state: State, volume: Volume): VolumeBackupView | undefined {
  const own = ownBackupView(state, volume);
  const saved = savedVolumeOf(state, volume.name);
  if (saved?.snapshot === undefined || (own?.lastAt ?? "") >= toIsoTime(saved.atMs)) return own;
  const { isOfEarlierData: _isEarlier, pauseMs: _pauseMs, ...rest } = own ?? {};
  const { generation } = pinOf(state, volume.id).lineage ?? {};
  const isOfEarlierData = generation !== undefined && generation !== (saved.generation ?? generation);
  return {
    ...rest,
    ...lastBackupFields({ ...saved, snapshot: saved.snapshot }),
    isOfCluster: true,
    ...(isOfEarlierData && { isOfEarlierData }),
  };
}

function ownBackupView(state: State, volume: Volume): VolumeBackupView | undefined {
  const record = state.volumeBackup.get(volume.id);
  if (volume.perReplica === true || (record === undefined && volume.backup === undefined)) return undefined;
  const { lastBackup, nextRuns: dueTimes, run, lastFailures: failuresByKind = {} } = record ?? {};
  const failures = Object.entries(failuresByKind).map(([kind, failure]) => {
    const cause = optionalField("cause", failure.cause);
    return {
      kind: kind as BackupRun["kind"],
      at: toIsoTime(failure.atMs),
      message: describeBackupFailure(state, volume, failure),
      ...cause,
      ...optionalField("remedy", failureRemedy(state, volume, failure)),
    };
  });
  const obstacles = [...backupSettingsErrors(state, volume), repositoryCheckFailure(state, volume) ?? []].flat();
  const nodeIds = nodesWith(pinOf(state, volume.id), "current");
  const isOfCurrentData = nodeIds.some((nodeId) => hasSameOriginAsLastBackup(state, volume.id, nodeId));
  const repository = repositoryOf(volume, record);
  const { newerBackup } = record ?? {};
  const warnings = [
    ...(newerBackup && newerBackup.repository !== repository ? [newerBackupWarning(volume.name, newerBackup)] : []),
    ...(repository === undefined || record === undefined ? [] : lastBackupWarnings(volume.name, record)),
  ];
  return {
    ...optionalField("repository", repository),
    ...(lastBackup === undefined || isOfCurrentData ? {} : { isOfEarlierData: true as const }),
    ...(obstacles.length === 0 ? {} : { obstacles }),
    ...(warnings.length === 0 ? {} : { warnings }),
    ...optionalField("remedy", (obstacles.length > 0 ? obstacleRemedy : warningRemedy)(state, volume)),
    ...(holdsOf(record ?? {}).some(({ cause }) => cause === "data_loss") && { hasShrunk: true as const }),
    ...(hasProtectedBackups(state, volume) && { hasProtectedBackups: true as const }),
    ...(record && existingBackupFields(state, record, repository)),
    ...optionalField("intendedConsistency", intendedConsistencyOf(volume.backup)),
    ...optionalField("onOwnNode", backupOnOwnNode(state, volume)),
    ...optionalField("cron", volume.backup?.schedule?.cron),
    ...(dueTimes?.backup?.atMs === undefined ? {} : { nextAt: toIsoTime(dueTimes.backup.atMs) }),
    ...(run === undefined ? {} : { run: runView(run) }),
    ...(failures.length === 0 ? {} : { failures }),
  };
}

/** Describes the last backup only while there is reason to believe that it exists. */
function existingBackupFields(state: State, record: VolumeBackup, repository: string | undefined): VolumeBackupView {
  const { lastBackup, newerBackup, lastVerification, usedSettings } = record;
  const cause = missingBackupCause(state, record);
  if (cause !== undefined) {
    const { absence } = lastBackup ?? {};
    const left = cause === "snapshot_gone" && absence?.kind === cause ? absence.newestLeft : undefined;
    return { missing: { cause, repository: usedSettings?.repository ?? "" }, ...lastBackupFields(left) };
  }
  const restored = restoredBackupOf(record);
  return {
    ...(restored && {
      restoredFrom: { repository: restored.repository, snapshot: restored.snapshot, at: toIsoTime(restored.atMs) },
    }),
    ...lastBackupFields(newerBackup?.repository === repository ? (newerBackup ?? lastBackup) : lastBackup),
    ...(lacksRecoveryPassword(record) && { lacksRecoveryPassword: true as const }),
    ...(lastVerification && { verifiedAt: toIsoTime(lastVerification.atMs) }),
    ...optionalField("startedServices", lastVerification?.startedServices),
  };
}

type KnownBackup = Pick<PreviousBackup, "atMs" | "snapshot" | "consistency" | "pauseMs"> & { readonly bytes?: number };

/** The size is not known of a backup that a restored coordinator has only heard of from a node. */
function lastBackupFields(backup: KnownBackup | undefined): VolumeBackupView {
  if (backup === undefined) return {};
  return {
    lastAt: toIsoTime(backup.atMs),
    snapshot: backup.snapshot,
    ...optionalField("bytes", backup.bytes),
    ...optionalField("consistency", backup.consistency),
    ...optionalField("pauseMs", backup.pauseMs && Math.round(backup.pauseMs)),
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
