// Looks up what the last backups of the stacks have saved, and decides what the next one saves of each piece of data.
// Pure.

import { formatBytes } from "../../base/format-bytes.ts";
import {
  type ClusterBackup,
  type DataFacts,
  type DataName,
  MAX_FOLDER_BYTES,
  type SavedData,
  type StackEntry,
} from "../../model/cluster/cluster-backup.ts";
import { findCluster, type State } from "../../model/world.ts";
import { suggestsDataLoss } from "../data-loss.ts";
import { type ClusterData, clusterDataOf, isSameData, type Selection } from "./data.ts";

export function clusterBackupOf(state: Pick<State, "cluster">): ClusterBackup | undefined {
  const backup = findCluster(state)?.backup;
  return backup?.isOff === true ? undefined : backup;
}

/** What a user has included or excluded also counts while the cluster has no repository. */
export function selectionOf(state: State): Selection {
  const { included = [], excluded = [] } = findCluster(state)?.backup ?? {};
  return clusterBackupOf(state) ?? { repository: "", included, excluded, stacks: [] };
}

type DatedData = SavedData & Pick<StackEntry, "atMs">;
type Entries = Pick<ClusterBackup, "stacks">;

export function entriesOf({ stacks }: Entries): readonly StackEntry[] {
  return stacks.flatMap(({ entry }) => entry ?? []);
}

/** Data may have changed its stack, so all entries are searched. */
export function findSaved(backup: Entries, data: DataName): DatedData | undefined {
  return savedIn(entriesOf(backup), data).at(-1);
}

function savedIn(entries: readonly StackEntry[], data: DataName): readonly DatedData[] {
  return entries
    .flatMap(({ atMs, data: saved }) => saved.filter((one) => isSameData(one, data)).map((one) => ({ ...one, atMs })))
    .sort((a, b) => a.atMs - b.atMs);
}

/** Returns the backups from before updates that the present repository has. */
export function updateEntriesOf(state: State): readonly StackEntry[] {
  const { repository, ofRemovedStacks = [] } = clusterBackupOf(state) ?? {};
  const backups = [...state.deployment.values()].flatMap((deployment) => deployment.backups ?? []);
  return [...backups.filter((one) => one.repository === repository), ...ofRemovedStacks].flatMap(
    ({ entry }) => entry ?? [],
  );
}

/** Returns what the last nightly backup and those from before updates have saved of the data, oldest first. */
export function savedOf(state: State, data: DataName): readonly DatedData[] {
  const backup = clusterBackupOf(state);
  return backup === undefined ? [] : savedIn([...entriesOf(backup), ...updateEntriesOf(state)], data);
}

/** Growth never drops a folder that has been saved before. */
export function isTooLarge(backup: Entries, data: ClusterData, facts: DataFacts): boolean {
  if (data.kind !== "host_folder" || data.isIncluded === true || findSaved(backup, data) !== undefined) return false;
  return "diskBytes" in facts && facts.diskBytes > MAX_FOLDER_BYTES;
}

/** Like `clusterDataOf`, with the folders that the last run has found too large. */
export function knownDataOf(state: State, backup: Selection): readonly ClusterData[] {
  const large = entriesOf(backup).flatMap(({ largeFolders = [] }) => largeFolders);
  return clusterDataOf(state, backup).map((data) =>
    data.leftOut === undefined && data.isIncluded !== true && large.some((one) => isSameData(one, data))
      ? { ...data, leftOut: "large" }
      : data,
  );
}

/** Returns why data that its node lacks must fail the backup. Docker makes a folder or a volume only at its first use. */
export function missingDataError(
  data: ClusterData,
  previous: SavedData | undefined,
  goneFolder?: string,
): string | undefined {
  if (goneFolder !== undefined)
    return `${goneFolder} on ${data.node} has lost its files, so its last backup stays. Mount its disk, or see \`davit status\``;
  if (data.kind !== "volume" && (previous?.bytes ?? 0) === 0) return undefined;
  return `${data.name} is gone from ${data.node}. Bring it back, or run \`davit backup --exclude ${data.name}\``;
}

/** An emptied volume may be a cache, so it is saved. But its last full backup stays until it has grown again. */
export function heldAfter(previous: SavedData | undefined, bytes: number, isForced: boolean): SavedData["held"] {
  const last = previous?.snapshot === undefined ? undefined : { snapshot: previous.snapshot, bytes: previous.bytes };
  const full = (isForced ? undefined : previous?.held) ?? last;
  return full !== undefined && suggestsDataLoss(full, { bytes }) ? full : undefined;
}

export function heldNote({ name, bytes, held }: SavedData): readonly string[] {
  if (held === undefined) return [];
  return [
    `${name} has shrunk from ${formatBytes(held.bytes)} to ${formatBytes(bytes)}, so its backup ${held.snapshot} stays. If that is right, end this with \`davit backup --force\``,
  ];
}

export function snapshotsOf({ data }: StackEntry): readonly string[] {
  return data.flatMap((one) => [one, one.held, one.lastConsistent].flatMap((kept) => kept?.snapshot ?? []));
}
