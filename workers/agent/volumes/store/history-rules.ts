// Contains the rules for a volume's history. The history records where the data came from, and its role: primary (the
// current data), replica (a standby copy) or stale (outdated). A history's `lineage` names the data's generation and
// the generations that it supersedes. New data is first written to a temporary (staging) volume, and an activation then
// makes it the volume's data. These rules also decide whether an activation may replace or delete the existing data.
// Pure.

import { DavitError } from "#core/base/errors.ts";
import {
  type DataHistory,
  includesGeneration,
  isBeforeGeneration,
  isNewGeneration,
  type Lineage,
  mayUseData,
  minUnchangedFilesOf,
  nextLineage,
} from "#core/model/volumes/data-history.ts";
import type { ActivateRequest, AssignRoleRequest } from "#core/protocol/volume-store-calls.ts";
import type { DataComparison } from "./compare-folders.ts";
import type { VolumeData } from "./history-files.ts";
import type { DataFolder } from "./volume-disk.ts";

/**
 * davit keeps the previous replica when a volume loses most of its data. Without a limit, a volume that is emptied
 * regularly, such as that of a message queue, would fill the disk with kept replicas.
 */
const MAX_KEPT_REPLICAS = 5;

/**
 * Returns the history after the coordinator has assigned a role, or the same object if nothing changes. Requests can
 * arrive late, so a history never goes back to an earlier generation. Throws `conflict` if tasks may not use the data.
 */
export function historyWithRole(
  history: DataHistory | undefined,
  { volume, assignment }: AssignRoleRequest,
  newId: string,
): DataHistory {
  switch (assignment.role) {
    case "primary":
      if (assignment.hadGeneration === true && isBeforeGeneration(history, assignment.lineage))
        throw goneBackError(volume);
      return primaryHistory(history, volume, assignment.lineage, newId);
    case "replica":
      return history ?? { volume, ...assignment };
    case "stale": {
      const { lineage } = assignment.supersededBy;
      if (history === undefined)
        return {
          volume,
          dataId: newId,
          lineage: nextLineage(lineage.supersedes[0] ?? lineage.generation),
          ...assignment,
        };
      const { generation } = history.lineage;
      const isSuperseded =
        history.role === "primary" ? lineage.supersedes.includes(generation) : includesGeneration(lineage, generation);
      return isSuperseded && history.role !== "stale" ? { ...history, ...assignment } : history;
    }
  }
}

function primaryHistory(
  history: DataHistory | undefined,
  volume: string,
  assignedLineage: Lineage | undefined,
  newId: string,
): DataHistory {
  if (history === undefined)
    return { volume, dataId: newId, lineage: assignedLineage ?? nextLineage(newId), role: "primary" };
  // If the history names another volume, this is that volume's old data, which was kept under a new name. Users may
  // mount it, and its history does not change.
  if (history.volume !== volume) return history;
  if (!mayUseData(history, assignedLineage)) throw supersededError(volume, history);
  const { supersededBy, isDeleted = false, hadFiles: _hadFiles, ...rest } = history;
  if (!isNewGeneration(history, assignedLineage)) {
    if (isDeleted) throw deletedError(volume);
    return history;
  }
  return {
    ...rest,
    dataId: history.role === "stale" || isDeleted ? newId : history.dataId,
    lineage: nextLineage(assignedLineage.generation, assignedLineage, history.lineage, supersededBy?.lineage),
    role: "primary",
  };
}

function goneBackError(volume: string): DavitError {
  return new DavitError(
    "conflict",
    `volume ${volume} on this node has gone back to an earlier state, as after the restore of a disk's snapshot`,
    { hint: `see its copies with \`davit volume ls\`, and choose one with \`davit volume use ${volume} --node NODE\`` },
  );
}

function deletedError(volume: string): DavitError {
  return new DavitError(
    "conflict",
    `the data of volume ${volume} on this node was deleted by an import or a restore with --delete-previous that has not finished`,
    { hint: "`davit status` shows how to get the data back" },
  );
}

export function noDataFolderError(volume: string): DavitError {
  return new DavitError(
    "conflict",
    `volume ${volume} has no data folder on this node. If an import, a restore or a move was interrupted, \`davit volume ls\` lists the old data as ${volume}.replaced-ID`,
    { hint: "bring that data back with `davit volume use`, or see the other ways in `davit status`" },
  );
}

export function recreatedError(volume: string): DavitError {
  return new DavitError(
    "conflict",
    `volume ${volume} was deleted on this node, and Docker has created another volume with that name`,
    { hint: "`davit status` shows how to get the data back" },
  );
}

/** A history names its directory. So an empty one without it has taken the place of the data, as if a disk is missing. */
export function isOtherEmptyFolder({ folder, history }: VolumeData): boolean {
  return history === undefined && folder.isEmpty;
}

export function emptiedError(volume: string): DavitError {
  return new DavitError("conflict", `volume ${volume} on this node is empty, and no longer the same directory`, {
    hint: "mount its disk. `davit status` shows the other ways to get the data back",
  });
}

export function unmountedError(volume: string, mountPoint: string): DavitError {
  return new DavitError(
    "conflict",
    `volume ${volume} on this node has lost its disk: nothing is mounted at ${mountPoint}`,
    {
      hint: "mount its disk. `davit status` shows the other ways to get the data back",
    },
  );
}

function supersededError(volume: string, { role, supersededBy }: DataHistory): DavitError {
  const successor =
    supersededBy?.node === undefined ? "" : `, and the data on ${supersededBy.node} has taken its place`;
  const description = role === "replica" ? "only a second copy" : `old data${successor}`;
  return new DavitError("conflict", `volume ${volume} on this node is ${description}`, {
    hint: `see its copies with \`davit volume ls\`, and choose one with \`davit volume use ${volume} --node NODE\``,
  });
}

/**
 * Whether the data is gone although its Docker volume still exists. Either `--delete-previous` has deleted the data, or
 * somebody has emptied a replica by hand.
 */
export function isDataGone({ folder, history }: VolumeData): boolean {
  return history?.isDeleted === true || (history?.role === "replica" && history.hadFiles === true && folder.isEmpty);
}

/** Returns the history that the new data in `folder` has once it is active. */
export function activatedHistory(
  { volume, content, operationId }: ActivateRequest,
  folder: DataFolder,
  nowMs: number,
): DataHistory {
  if (content.kind === "new")
    return { volume, dataId: operationId, lineage: content.lineage, role: "primary", usedAtMs: nowMs };
  if (content.kind === "unfinished")
    return { volume: content.volume, dataId: operationId, lineage: nextLineage(operationId), role: "stale" };
  const { dataId, lineage, copyCount, lastStarts, stacks } = content.source;
  return {
    volume,
    dataId,
    lineage,
    ...(copyCount === undefined ? {} : { copyCount }),
    ...(lastStarts && { lastStarts }),
    ...(stacks && { stacks }),
    ...(folder.isEmpty ? {} : { hadFiles: true }),
    role: "replica",
    usedAtMs: content.copiedAtMs,
  };
}

/**
 * Throws `conflict` if the activation must not touch the data that the volume has on this node. If that data has no
 * history, `existingData` says what the coordinator knows about it.
 */
export function checkReplaceable({ folder, history }: VolumeData, request: ActivateRequest): void {
  const { volume, content, existingData } = request;
  if (history === undefined && existingData === "unknown" && !folder.isEmpty)
    throw new DavitError("conflict", `there is data in a volume ${volume} already, which is not from this cluster`, {
      hint: `to use that data: \`davit volume use ${volume} --node NODE\`. Otherwise copy it elsewhere, and remove the Docker volume`,
    });
  if (content.kind !== "copy" || history?.role !== "primary") return;
  if (!content.source.lineage.supersedes.includes(history.lineage.generation))
    throw new DavitError("conflict", `volume ${volume} has data here that may be newer than the data to be copied`, {
      hint: "see `davit volume ls`",
    });
}

/**
 * Whether an activation may delete the existing data. Empty data may always be deleted. An earlier replica of the same
 * data may be deleted too, unless the staged data is empty.
 */
export function mayDeleteExistingData(
  { folder, history }: VolumeData,
  { content, existingData }: ActivateRequest,
  isStagingEmpty: boolean,
): boolean {
  if (folder.isEmpty) return true;
  if (content.kind !== "copy" || isStagingEmpty) return false;
  if (history === undefined) return existingData === "replica";
  const { dataId, lineage } = content.source;
  return (
    history.role === "replica" && history.dataId === dataId && includesGeneration(lineage, history.lineage.generation)
  );
}

/**
 * Whether a sync replaces an old copy of the same data, as after a move to the replica's node. That copy is kept in any
 * case. But it has served as the replica until now, so users must hear if the next one lacks most of its data.
 */
export function isSyncOntoOldCopy({ history }: VolumeData, { content, mayBeUnchanged }: ActivateRequest): boolean {
  if (mayBeUnchanged !== true || content.kind !== "copy") return false;
  return history?.role === "stale" && history.dataId === content.source.dataId;
}

/**
 * Whether the source of a copy lacks writes that the existing replica has, although no command has changed the source's
 * data. In that case the source's disk was reset to an earlier state, or somebody has replaced its data folder.
 */
export function isSourceBehindReplica({ history }: VolumeData, { content }: ActivateRequest): boolean {
  if (content.kind !== "copy" || history?.role !== "replica") return false;
  const { dataId, lineage, copyCount = Infinity } = content.source;
  return history.dataId === dataId
    ? copyCount <= (history.copyCount ?? 0)
    : lineage.generation === history.lineage.generation;
}

/**
 * Whether a replica must be kept because the next copy lacks most of its data, or because somebody has changed it since
 * its sync. `keptSizes` has the size of each replica of the volume that the node already keeps for these reasons. Kept
 * replicas of less than half this replica's size do not count towards `MAX_KEPT_REPLICAS`.
 */
export function mustKeepReplica(
  comparison: DataComparison & { readonly isChanged: boolean },
  keptSizes: readonly number[],
): boolean {
  const { files, bytes, removedFiles, removedBytes, unchangedFiles, isChanged } = comparison;
  const isRewritten = unchangedFiles < minUnchangedFilesOf(files);
  const wouldLoseMostData = removedFiles > files / 2 || removedBytes > bytes / 2 || isRewritten;
  // What was written to the replica itself has never been anywhere else, so no limit applies to it.
  const limit = isChanged ? Infinity : MAX_KEPT_REPLICAS;
  return (wouldLoseMostData || isChanged) && keptSizes.filter((size) => size >= bytes / 2).length < limit;
}

/** Returns the history of replaced data that is kept. */
export function replacedHistory({ folder, history }: VolumeData, successor: DataHistory, newId: string): DataHistory {
  const { volume, lineage } = successor;
  const { isDeleted: _isDeleted, ...previous }: Omit<DataHistory, "role"> = history ?? {
    volume,
    dataId: newId,
    lineage: nextLineage(newId),
    usedAtMs: folder.modifiedAtMs,
  };
  return { ...previous, role: "stale", supersededBy: { lineage } };
}
