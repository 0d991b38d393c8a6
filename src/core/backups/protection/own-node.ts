// Decides whether a backup would survive the loss of the node that has its data. Pure.

import type { VolumeBackupView } from "#contract/volumes/backups.ts";
import { byName } from "../../base/compare.ts";
import type { NodeId } from "../../base/ids.ts";
import { isNodeAway } from "../../facts/nodes/nodes.ts";
import { isEdgeNode, mainSiteNodes, siteOf } from "../../facts/nodes/sites.ts";
import { dataNodesOf, pinOf } from "../../facts/volumes/copies.ts";
import { isOnNetwork } from "../../facts/volumes/host-folders.ts";
import type { Node, Volume } from "../../model/records.ts";
import { parseRepository } from "../../model/volumes/backup-repository.ts";
import type { VolumeBackup } from "../../model/volumes/volume-backup.ts";
import type { State } from "../../model/world.ts";
import { clusterBackupOf, entriesOf } from "../cluster/entries.ts";
import { missingBackupCause } from "../presence.ts";
import { sftpNodeOf } from "../repository-nodes.ts";
import { backupRecordOf, repositoryOf, restoredBackupOf } from "../volume-backups.ts";

function usedRepositoryOf(record: VolumeBackup): string | undefined {
  return (record.lastBackup === undefined ? restoredBackupOf(record) : record.usedSettings)?.repository;
}

/** Returns the node whose disk has the backups. Unless a node has told, /PATH counts as a share, and NODE:/PATH does not. */
function nodeWithBackups(state: State, record: VolumeBackup): NodeId | undefined {
  const storage = record.lastBackup?.storage;
  if (storage !== undefined) return storage.kind === "disk" ? storage.nodeId : undefined;
  return namedNodeOf(state, usedRepositoryOf(record) ?? "");
}

function namedNodeOf(state: State, text: string): NodeId | undefined {
  const repository = parseRepository(text);
  if (repository?.kind === "node") return state.node.values().find(({ name }) => name === repository.node)?.id;
  return repository && sftpNodeOf(state, repository)?.id;
}

/**
 * Returns the node whose disk has the backups of the whole cluster. A /PATH that two nodes have written is a share,
 * whatever its file system is. The first node writes the index.
 */
export function nodeWithClusterBackups(state: State): NodeId | undefined {
  const backup = clusterBackupOf(state);
  const repository = backup && parseRepository(backup.repository);
  if (backup === undefined || repository === undefined || repository.kind === "s3") return undefined;
  const first = mainSiteNodes(state).toSorted(byName)[0];
  const isOnlyOnFirst =
    repository.kind === "directory" &&
    entriesOf(backup).every(({ data }) => data.every(({ node }) => node === first?.name));
  const id = isOnlyOnFirst ? first?.id : namedNodeOf(state, backup.repository);
  return isOnNetwork(state.nodeStatus.get(id ?? ""), repository.path) ? undefined : id;
}

/** Returns the node whose disk has this repository of the volume, or of the cluster. */
export function nodeWithRepository(
  state: State,
  { repository, isOfCluster }: { readonly repository: string; readonly isOfCluster?: true },
  volume: Volume | undefined,
): NodeId | undefined {
  if (isOfCluster === true || volume === undefined) return nodeWithClusterBackups(state);
  const record = backupRecordOf(state, volume.id);
  return usedRepositoryOf(record) === repository ? nodeWithBackups(state, record) : namedNodeOf(state, repository);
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
