// Finds the reasons why a volume's backups cannot work, as far as the cluster's state shows them. Deployments, `volume
// ls` and `davit status` report them before the first scheduled backup fails. Pure.

import { dataNodesOf } from "../facts/volumes/copies.ts";
import { uncopyableReason } from "../facts/volumes/volume-transfers.ts";
import type { Volume } from "../model/records.ts";
import { parseRepository } from "../model/volumes/backup-repository.ts";
import type { State } from "../model/world.ts";
import { sftpNodeOf } from "./repository-nodes.ts";

/** Folders that are in memory on every Linux host. Removable disks are mounted below /run/media. */
const VOLATILE_PATH_PATTERN = /^\/(run(?!\/(media|mount)\/)|var\/run|dev|proc|sys)(\/|$)/;

/** Returns the reasons, each with its remedy. Empty if nothing is known that prevents the backups. */
export function backupSettingsErrors(state: State, volume: Volume): readonly string[] {
  const { backup } = volume;
  if (backup === undefined) return [];
  const missingSecrets = missingBackupSecrets(state, volume).map(
    (name) => `the secret ${name} does not exist: create it with \`davit secret create ${name}\``,
  );
  const uncopyable = uncopyableReason(volume);
  const nodeCount = dataNodesOf(state.volumePin.get(volume.id)).length;
  return [
    ...(uncopyable === undefined ? [] : [`davit cannot copy the data, because ${uncopyable}: remove x-davit.backup`]),
    ...repositoryErrors(state, volume.name, backup),
    ...removedRepositoryNote(state, volume),
    ...missingSecrets,
    ...(backup.schedule !== undefined && nodeCount > 1
      ? [`it has separate data on each of ${nodeCount} nodes: use x-davit.per_replica instead of a global service`]
      : []),
  ];
}

export function missingBackupSecrets(state: State, { backup }: Volume): readonly string[] {
  const existing = new Set([...state.secret.values()].map(({ name }) => name));
  const needed = new Set([backup?.password, backup?.sshKey, ...Object.values(backup?.secretEnv ?? {})]);
  return [...needed].filter((name) => name !== undefined).filter((name) => !existing.has(name));
}

/** Warns if the volume's backups are on a removed node, because the user may be about to wipe that host. */
function removedRepositoryNote(state: State, { id, backup }: Volume): readonly string[] {
  const used = state.volumeBackup.get(id)?.usedSettings?.repository;
  const repository = used !== undefined && used === backup?.repository ? parseRepository(used) : undefined;
  if (repository?.kind !== "node" || [...state.node.values()].some(({ name }) => name === repository.node)) return [];
  return [`the existing backups are only in ${repository.path} on the host that was ${repository.node}`];
}

function repositoryErrors(
  state: State,
  volumeName: string,
  { repository: text, sshKey }: NonNullable<Volume["backup"]>,
): readonly string[] {
  const repository = parseRepository(text);
  if (repository === undefined || repository.kind === "s3") return [];
  if (repository.kind === "sftp") {
    if (sshKey === undefined) return ["an SFTP server needs a key: name its secret in x-davit.backup.ssh_key"];
    if (sftpNodeOf(state, repository) === undefined) return [];
  }
  const remedy = "change x-davit.backup.repository";
  if (repository.kind === "node" && ![...state.node.values()].some(({ name }) => name === repository.node))
    return [`there is no node ${repository.node}: add it, or ${remedy}`];
  if (VOLATILE_PATH_PATTERN.test(repository.path))
    return [`${repository.path} is in memory, so a reboot deletes the backups: ${remedy}`];
  return `${repository.path}/`.includes(`/docker/volumes/${volumeName}/`)
    ? [`${repository.path} is inside the volume, so the backups are lost with it: ${remedy}`]
    : [];
}
