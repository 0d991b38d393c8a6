// Decides which volumes should have a backup, and whether a backup would survive the loss of its volume's node. Pure.

import type { VolumeBackupView } from "#contract/volumes/backups.ts";
import { byName } from "../base/compare.ts";
import type { NodeId } from "../base/ids.ts";
import { isNodeAway } from "../facts/nodes/nodes.ts";
import { isEdgeNode, siteOf } from "../facts/nodes/sites.ts";
import { specOf } from "../facts/services/current-version.ts";
import { dataNodesOf, isGlobalService, pinOf } from "../facts/volumes/copies.ts";
import { localDataOf } from "../facts/volumes/local-data.ts";
import { declaredVolumeName } from "../facts/volumes/per-replica-volumes.ts";
import { expiresWithPreview } from "../facts/volumes/preview-volumes.ts";
import { isConfiguration } from "../facts/volumes/sent-files.ts";
import { uncopyableReason } from "../facts/volumes/volume-transfers.ts";
import type { Node, Service, Volume } from "../model/records.ts";
import { parseRepository } from "../model/volumes/backup-repository.ts";
import type { BackupNote, VolumeBackup } from "../model/volumes/volume-backup.ts";
import type { State } from "../model/world.ts";
import { missingBackupCause } from "./presence.ts";
import { sftpNodeOf } from "./repository-nodes.ts";
import { backupRecordOf, ownsRepository, repositoryOf } from "./volume-backups.ts";

/** Whether one of `services` writes lasting data to the volume, and davit could back that up. */
export function deservesBackup(state: State, volume: Volume, services: readonly Service[]): boolean {
  if (uncopyableReason(volume) !== undefined || expiresWithPreview(volume)) return false;
  if (dataNodesOf(pinOf(state, volume.id)).length === 0 || isConfiguration(state, volume)) return false;
  const names = [volume.name, declaredVolumeName(volume)];
  return services
    .filter((service) => !isGlobalService(service))
    .flatMap((service) => localDataOf(specOf(state, service).template.container))
    .some(({ source }) => names.includes(source));
}

/** Returns the backup from which the volume's data came, unless it has a later one or that data was given up. */
export function restoredBackupOf(record: VolumeBackup): BackupNote | undefined {
  const { lastBackup, newerBackup, restoredBackup } = record;
  if ((lastBackup ?? newerBackup) !== undefined || restoredBackup === undefined) return undefined;
  return ownsRepository(record, restoredBackup.repository) ? restoredBackup : undefined;
}

function usedRepositoryOf(record: VolumeBackup): string | undefined {
  return (record.lastBackup === undefined ? restoredBackupOf(record) : record.usedSettings)?.repository;
}

/** Returns the node whose disk has the backups. Unless a node has told, /PATH counts as a share, and NODE:/PATH does not. */
export function nodeWithBackups(state: State, record: VolumeBackup): NodeId | undefined {
  const storage = record.lastBackup?.storage;
  if (storage !== undefined) return storage.kind === "disk" ? storage.nodeId : undefined;
  const repository = parseRepository(usedRepositoryOf(record) ?? "");
  if (repository?.kind === "node") return state.node.values().find(({ name }) => name === repository.node)?.id;
  return repository && sftpNodeOf(state, repository)?.id;
}

/** Returns undefined also if nothing can be done: the node is away, or no other node could hold the backups. */
export function backupOnOwnNode(state: State, volume: Volume): VolumeBackupView["onOwnNode"] {
  const record = backupRecordOf(state, volume.id);
  const [node, repository] = [state.node.get(nodeWithBackups(state, record) ?? ""), usedRepositoryOf(record)];
  if (node === undefined || repository === undefined || isNodeAway(state, node.id)) return undefined;
  if (dataNodesOf(pinOf(state, volume.id)).join() !== node.id) return undefined;
  if (repositoryOf(volume, record) === undefined || missingBackupCause(state, record) !== undefined) return undefined;
  const other = otherNodeForBackups(state, node);
  return other && { node: node.name, repository, otherNode: other.name, isDeclared: volume.backup !== undefined };
}

/** An edge node is no place for the data of another site. */
function otherNodeForBackups(state: State, own: Node): Node | undefined {
  const others = [...state.node.values()]
    .filter(({ id, confirmedDeadAtMs }) => id !== own.id && confirmedDeadAtMs === undefined)
    .filter((node) => !isEdgeNode(node) || siteOf(node) === siteOf(own))
    .sort(byName);
  return others.find(({ id, availability }) => availability !== "drain" && !isNodeAway(state, id)) ?? others[0];
}
