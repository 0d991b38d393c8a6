// Builds the preview that the user confirms before the coordinator is restored from a backup. An `Adoption` holds the
// changes that make the restored state match the tasks that run on the nodes. An epoch identifies one start of a
// coordinator. Pure.

import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { type StateBackupVersion, parseStateBackupName } from "#core/model/cluster/state-backup.ts";
import type { Adoption } from "#core/restore/adopt.ts";
import type { NodePreview, RestorePreview, RestoreRequest } from "#ports/restorer.ts";
import type { LoadedState } from "#ports/store.ts";
import type { NodeQueryResult } from "./query-nodes.ts";

export function previewOf(
  { state, epochHistory, revision }: LoadedState,
  results: readonly NodeQueryResult[],
  { notes }: Adoption,
  { isTakeover }: RestoreRequest,
): RestorePreview {
  const restoredVersion = { epoch: epochHistory.at(-1)?.epoch ?? 0, revision };
  const nodes = results
    .map((result) => nodePreviewOf(result, restoredVersion))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
  const unreachable = nodes.filter(({ taskCount }) => taskCount === undefined).map(({ name }) => name);
  // For `davit takeover`, the user has already confirmed, and the other coordinator's node is expected to be off.
  const nodeNotes = isTakeover === true ? [] : unreachableNotes(unreachable);
  return { clusterId: clusterOf(state).id, revision, nodes, notes: [...notes, ...nodeNotes] };
}

function unreachableNotes(names: readonly string[]): readonly string[] {
  if (names.length === 0) return [];
  return [
    `${names.join(", ")} did not answer: any containers that started there after the backup was made will be stopped when the coordinator connects. To keep them, solve the problem first, then run the command again`,
  ];
}

/**
 * Summarises one node. Includes the node's newest state backup only if it is newer than the restored state.
 */
function nodePreviewOf({ node, report, problem }: NodeQueryResult, restoredVersion: StateBackupVersion): NodePreview {
  const newestBackup = report?.stateBackups
    .filter((name) => isNewer(name, restoredVersion))
    .sort()
    .at(-1);
  return {
    name: node.name,
    host: node.address.host,
    ...(report === undefined ? {} : { taskCount: report.tasks.filter(({ desired }) => desired === "running").length }),
    problem,
    ...(newestBackup === undefined ? {} : { newerBackupName: newestBackup }),
  };
}

function isNewer(name: string, { epoch, revision }: StateBackupVersion): boolean {
  const backup = parseStateBackupName(name);
  return backup !== undefined && (backup.epoch > epoch || (backup.epoch === epoch && backup.revision > revision));
}
