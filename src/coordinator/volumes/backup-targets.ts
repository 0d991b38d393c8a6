// Collects what restic needs to open the backups of a volume: their place, their secrets, and what davit knows of them.

import { sftpNodeOf } from "#core/backups/repository-nodes.ts";
import { backupRecordOf, failurePeriodOf } from "#core/backups/volume-backups.ts";
import { backupSecrets, checkKeysAreNotEmpty, repositoryAccess } from "#core/commands/backups/backup-secrets.ts";
import { type BackupReadiness, outdatedNodeOf } from "#core/commands/backups/due-backups.ts";
import { hasConfinedWriter } from "#core/facts/access/confined-stacks.ts";
import { volumesUsingSecret } from "#core/facts/access/secret-users.ts";
import { type BackupSource, type FailedBackups, PASSWORD_SECRET } from "#core/model/volumes/volume-backup.ts";
import { type State, volumeByName } from "#core/model/world.ts";
import type { BackupTarget } from "./clients/repository-client.ts";

export type ReadyBackup = Extract<BackupReadiness, { kind: "proceed" }>;
/** `repositoryAsWritten` is the repository's address as the user wrote it, before parsing. */
export type Target = BackupTarget & { readonly repositoryAsWritten: string };
export type SecretStore = { readonly state: State; readonly decrypt: (encrypted: string) => string };

/** Returns the target for a volume's own backups. */
export function volumeTargetOf(store: SecretStore, { volume, ...location }: ReadyBackup): Target {
  const { state } = store;
  const record = backupRecordOf(state, volume.id);
  const access = repositoryAccess(volume);
  const last = record.newerBackup ?? (record.lastBackup && { ...record.usedSettings, ...record.lastBackup });
  const otherRepository = last?.repository === access.repository ? undefined : last?.repository;
  const lastBackup = last && {
    ...record.lastBackup,
    ...(record.newerBackup && { mayBeOutdated: true as const }),
    snapshot: last.snapshot,
    atMs: last.atMs,
    otherRepository,
  };
  const target = sourceTargetOf(store, { ...access, volume: volume.name }, location, volume.id);
  checkKeysAreNotEmpty(state, volume, target.secrets);
  // A volume's own repository is trusted unless its stack has a confined token. One from `--from` may be anybody's.
  const isUntrusted = target.isUntrusted === true && hasConfinedWriter(state, volume.stack);
  return { ...target, lastBackup, isUntrusted };
}

/** `volumeId` names the working directory on the node. */
export function sourceTargetOf(
  { state, decrypt }: SecretStore,
  source: BackupSource,
  location: Omit<ReadyBackup, "volume">,
  volumeId: string,
): Target {
  const { node, repository, repositoryNode } = location;
  return {
    node,
    volumeId,
    sourceVolumeName: source.volume,
    repository,
    repositoryAsWritten: source.repository,
    repositoryNode,
    sftpNode: sftpNodeOf(state, repository),
    failedBackups: failedBackupsOf(state, source.volume),
    hasOldAgent: outdatedNodeOf(state, location) !== undefined,
    isUntrusted: source.password !== PASSWORD_SECRET && (repository.kind === "s3" || repository.kind === "sftp"),
    isPasswordInUse: volumesUsingSecret(state, source.password).length > 0,
    secrets: backupSecrets(state, { name: source.volume, backup: source }, decrypt),
  };
}

function failedBackupsOf(state: State, name: string): FailedBackups {
  const volume = volumeByName(state, name);
  if (volume === undefined) return { untaggedSnapshotIds: [] };
  const record = backupRecordOf(state, volume.id);
  const { lastBackup, inheritedSnapshot, untaggedSnapshotIds = [] } = record;
  return {
    volumeId: volume.id,
    lastCompleteSnapshotId: inheritedSnapshot ?? lastBackup?.snapshot,
    span: failurePeriodOf(record, volume.createdAtMs),
    untaggedSnapshotIds,
  };
}
