// Collects what restic needs to open the backups of a volume: their place, their secrets, and what davit knows of them.

import { createHash } from "node:crypto";
import { recoveryPassword } from "#auth/recovery-key.ts";
import { sftpNodeOf } from "#core/backups/repository-nodes.ts";
import { backupRecordOf, failurePeriodOf } from "#core/backups/volume-backups.ts";
import { DavitError } from "#core/base/errors.ts";
import { invariant } from "#core/base/invariant.ts";
import { backupSecrets, checkKeysAreNotEmpty, repositoryAccess } from "#core/commands/backups/backup-secrets.ts";
import type { BackupReadiness } from "#core/commands/backups/due-backups.ts";
import { hasConfinedWriter } from "#core/facts/access/confined-stacks.ts";
import { volumesUsingSecret } from "#core/facts/access/secret-users.ts";
import { CLUSTER_FOLDER, type RepositorySettings } from "#core/model/cluster/cluster-backup.ts";
import type { Node } from "#core/model/records.ts";
import { parseRepository } from "#core/model/volumes/backup-repository.ts";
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
    isUntrusted: source.password !== PASSWORD_SECRET && (repository.kind === "s3" || repository.kind === "sftp"),
    isPasswordInUse: volumesUsingSecret(state, source.password).length > 0,
    secrets: backupSecrets(state, { name: source.volume, backup: source }, decrypt),
  };
}

export type ClusterKeys = Pick<SecretStore, "decrypt"> & { readonly recoveryKey: string };

/** Returns the target for the snapshots with this label in the repository of the whole cluster. */
export function clusterTargetOf(
  { state, decrypt, recoveryKey }: SecretStore & ClusterKeys,
  settings: RepositorySettings,
  node: Node,
  label: string,
): Target {
  const repository = parseRepository(settings.repository);
  invariant(repository !== undefined, "the repository was checked when it was set");
  if (node.edge !== undefined)
    throw new DavitError(
      "conflict",
      `${node.name} is an edge node, which never gets the login for the cluster's backups`,
    );
  const repositoryNode = clusterRepositoryNode(state, settings);
  if (repository.kind === "node" && repositoryNode === undefined)
    throw new DavitError("conflict", `there is no node ${repository.node}, where the backups are`);
  const login = Object.entries(settings.login).map(([variable, value]) => [variable, decrypt(value)]);
  return {
    node,
    volumeId: `cluster-${createHash("sha256").update(label).digest("hex").slice(0, 16)}`,
    sourceVolumeName: label,
    folder: CLUSTER_FOLDER,
    repository,
    repositoryAsWritten: settings.repository,
    repositoryNode,
    sftpNode: sftpNodeOf(state, repository),
    secrets: { ...Object.fromEntries(login), RESTIC_PASSWORD: btoa(recoveryPassword(recoveryKey, CLUSTER_FOLDER)) },
  };
}

/** Returns the node that holds the cluster's backups, if they are on a node. */
export function clusterRepositoryNode(state: State, settings: RepositorySettings): Node | undefined {
  const repository = parseRepository(settings.repository);
  return repository?.kind === "node" ? state.node.values().find(({ name }) => name === repository.node) : undefined;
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
