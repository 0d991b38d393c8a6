// Remembers which volumes their owners have removed. A new volume of such a name is meant to start empty, although the
// cluster's repository still has backups of it. Pure.

import { clusterAfter, putCluster } from "../../facts/nodes/nodes.ts";
import type { Command } from "../base/command.ts";

/** Far more than a cluster removes while its repository keeps their backups. */
const MAX_DELETED_NAMES = 2_000;

export function recordDeletedVolumes<Result>(command: Command<Result>): Command<Result> {
  return (state, context) => {
    const outcome = command(state, context);
    const names = outcome.changes.flatMap((change) => {
      const volume = change.op === "delete" && change.kind === "volume" ? state.volume.get(change.id) : undefined;
      return volume === undefined || (volume.expiresAtMs ?? volume.originalName) !== undefined ? [] : volume.name;
    });
    const cluster = names.length === 0 ? undefined : clusterAfter(state, outcome.changes);
    if (cluster?.backup === undefined) return outcome;
    const others = cluster.deletedVolumeNames?.filter((name) => !names.includes(name)) ?? [];
    const deletedVolumeNames = [...others, ...names].slice(-MAX_DELETED_NAMES);
    return { ...outcome, changes: [...outcome.changes, putCluster({ ...cluster, deletedVolumeNames })] };
  };
}
