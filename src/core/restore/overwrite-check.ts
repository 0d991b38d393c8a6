// Decides whether a restore may overwrite the data in a directory without `--force`. Pure.

import { DavitError } from "../base/errors.ts";
import type { EpochHistory } from "../model/nodes/lease.ts";
import type { State } from "../model/world.ts";

/**
 * The coordinator's data, from a directory or a backup. Each start of the coordinator begins a new epoch. The epoch
 * history is ordered oldest first.
 */
export type ClusterData = { readonly state: State; readonly epochHistory: EpochHistory; readonly revision: number };

const FORCE_HINT = "to replace the existing data, use --force: davit keeps the old files beside the new ones";

/**
 * Returns the error that refuses the restore, or undefined if nothing would be lost. Nothing is lost if the existing
 * cluster is empty. Nothing is lost either if the existing data is from the backup's cluster and is not newer.
 */
export function overwriteError(dataDir: string, existing: ClusterData, backup: ClusterData): DavitError | undefined {
  if (isEmptyCluster(existing.state)) return undefined;
  const [existingId] = existing.state.cluster.keys();
  const [backupId] = backup.state.cluster.keys();
  if (existingId !== backupId)
    return new DavitError(
      "conflict",
      `cannot restore: ${dataDir} has the data of another cluster, with ${formatNodeCount(existing)}`,
      {
        hint: `choose an empty --data-dir, or ${FORCE_HINT}`,
      },
    );
  const isNewer =
    (existing.epochHistory.at(-1)?.epoch ?? 0) > (backup.epochHistory.at(-1)?.epoch ?? 0) ||
    existing.revision > backup.revision;
  if (!isNewer) return undefined;
  return new DavitError("out_of_sequence", `cannot restore: the data in ${dataDir} is newer than the backup`, {
    hint: `start the coordinator with the existing data, or ${FORCE_HINT}`,
  });
}

export function isEmptyCluster({ cluster, node, service, volume }: State): boolean {
  return cluster.size === 0 || (node.size === 0 && service.size === 0 && volume.size === 0);
}

function formatNodeCount({ state }: ClusterData): string {
  return state.node.size === 1 ? "1 node" : `${state.node.size} nodes`;
}
